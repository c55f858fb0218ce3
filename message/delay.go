package message

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

// ParseDelayLevels parses a list of delay levels such as "1s 5s 10s 1m 2h". Each is an
// integer with the unit s, m, h or d, and the first is level 1. Single spaces separate
// them, and trailing spaces are ignored. On error it also returns the levels before the
// invalid one. Java: ScheduleMessageService.parseDelayLevel.
//
// Differs: a level over 292 years is an error, because it exceeds time.Duration.
func ParseDelayLevels(text string) ([]time.Duration, error) {
	var levels []time.Duration
	for i, field := range strings.Split(strings.TrimRight(text, " "), " ") {
		d, err := parseDelay(field)
		if err != nil {
			return levels, fmt.Errorf("delay level %d in %.150q: %w", i+1, text, err)
		}
		levels = append(levels, d)
	}
	return levels, nil
}

func parseDelay(field string) (time.Duration, error) {
	if field == "" {
		return 0, fmt.Errorf("%.150q is empty; use a duration such as 10s", field)
	}
	var unit time.Duration
	switch field[len(field)-1] {
	case 's':
		unit = time.Second
	case 'm':
		unit = time.Minute
	case 'h':
		unit = time.Hour
	case 'd':
		unit = 24 * time.Hour
	default:
		return 0, fmt.Errorf("%.150q must end with the unit s, m, h or d", field)
	}
	n, err := strconv.ParseInt(field[:len(field)-1], 10, 64)
	if err != nil {
		return 0, fmt.Errorf("%.150q must be an integer with the unit s, m, h or d", field)
	}
	if n > math.MaxInt64/int64(unit) || n < math.MinInt64/int64(unit) {
		return 0, fmt.Errorf("%.150q is over 292 years", field)
	}
	return time.Duration(n) * unit, nil
}

// LevelDelay returns the delay of a level, counted from 1, or one second if the level is
// out of range. Java: ScheduleMessageService.computeDeliverTimestamp.
func LevelDelay(levels []time.Duration, level int) time.Duration {
	if level < 1 || level > len(levels) {
		return time.Second
	}
	return levels[level-1]
}
