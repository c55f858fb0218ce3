package format

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/message"
)

// None disables a limit, as in the library's configs.
const None = -1

const Day = 24 * time.Hour

// ExpandHome replaces a leading ~, which shells leave in -dir=~/x and files always do.
func ExpandHome(path string) string {
	if path != "~" && (len(path) < 2 || path[0] != '~' || !os.IsPathSeparator(path[1])) {
		return path
	}
	home, err := os.UserHomeDir()
	if err != nil {
		return path
	}
	return filepath.Join(home, path[1:])
}

// SplitList splits at semicolons and commas, and drops spaces and empty entries. A list
// without entries has one that is empty, for its parser to refuse.
func SplitList(text string) []string {
	var list []string
	for entry := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ';' || r == ',' }) {
		if entry = strings.TrimSpace(entry); entry != "" {
			list = append(list, entry)
		}
	}
	if list == nil {
		return []string{""}
	}
	return list
}

// OneOf returns the index of text in choices, ignoring case.
func OneOf(text string, choices ...string) (int, error) {
	i := slices.IndexFunc(choices, func(c string) bool { return strings.EqualFold(c, strings.TrimSpace(text)) })
	if i < 0 && len(choices) == 1 {
		return 0, errors.New("want " + choices[0])
	}
	if i < 0 {
		last := len(choices) - 1
		return 0, fmt.Errorf("want %s or %s", strings.Join(choices[:last], ", "), choices[last])
	}
	return i, nil
}

func ParseBool(text string) (bool, error) {
	i, err := OneOf(text, "true", "false")
	return i == 0, err
}

func IsNone(text string) bool {
	_, err := OneOf(text, "-1", "none", "never", "off", "unlimited")
	return err == nil
}

// ParseDuration reads a positive duration such as 100ms, 1h30m or 3d. A plain number
// counts in unit, and is refused if that is 0.
func ParseDuration(text string, unit time.Duration) (time.Duration, error) {
	text = strings.ToLower(strings.TrimSpace(text))
	if days, ok := strings.CutSuffix(text, "d"); ok && days != "" && strings.Trim(days, "0123456789") == "" {
		text, unit = days, Day
	}
	d, err := time.ParseDuration(text)
	if n, bad := strconv.ParseInt(text, 10, 64); bad == nil && unit > 0 && n > 0 && n <= math.MaxInt64/int64(unit) {
		d, err = time.Duration(n)*unit, nil
	}
	if err != nil || d <= 0 {
		number := map[time.Duration]string{time.Millisecond: "number of milliseconds, or a ", time.Second: "number of seconds, or a ",
			time.Hour: "number of hours, or a "}[unit]
		return 0, fmt.Errorf("want a positive %sduration such as 500ms, 10s, 2h or 3d", number)
	}
	return d, nil
}

// FormatDuration is the inverse of ParseDuration.
func FormatDuration(d, unit time.Duration) string {
	if unit > 0 && d%unit == 0 {
		return strconv.FormatInt(int64(d/unit), 10)
	}
	for i, u := range []time.Duration{Day, time.Hour, time.Minute, time.Second} {
		if d%u == 0 {
			return fmt.Sprintf("%d%c", d/u, "dhms"[i])
		}
	}
	return d.String()
}

// ParseLevels reads delay levels, separated by spaces, commas or semicolons.
func ParseLevels(text string) ([]time.Duration, error) {
	var levels []time.Duration
	for field := range strings.FieldsFuncSeq(text, func(r rune) bool { return unicode.IsSpace(r) || r == ',' || r == ';' }) {
		d, err := ParseDuration(field, 0)
		if err == nil && d%time.Millisecond != 0 {
			err = errors.New("want whole milliseconds")
		}
		if err != nil {
			return nil, fmt.Errorf("level %d is %q: %w", len(levels)+1, field, err)
		}
		levels = append(levels, d)
	}
	if levels == nil {
		return nil, errors.New(`want at least one level, such as "1s 5s 10s"`)
	}
	return levels, nil
}

// ParseSize reads a positive number of bytes. The suffixes K, M, G and T are powers of
// 1024, also as KB or KiB.
func ParseSize(text string) (int64, error) {
	text = strings.ToUpper(strings.TrimSpace(text))
	number := strings.TrimRight(text, " KMGTIB")
	shift, known := 0, false
	for i, prefix := range []string{"", "K", "M", "G", "T"} {
		if unit := strings.TrimSpace(text[len(number):]); unit == prefix || unit == prefix+"B" || i > 0 && unit == prefix+"IB" {
			shift, known = 10*i, true
		}
	}
	n, err := strconv.ParseInt(number, 10, 64)
	if !known || err != nil || n <= 0 || n > math.MaxInt64>>shift {
		return 0, errors.New("want a positive whole number of bytes, or a size such as 512K, 64MiB or 2G")
	}
	return n << shift, nil
}

func ParsePort(text string) (uint16, error) {
	port, err := strconv.ParseUint(strings.TrimSpace(text), 10, 16)
	if err != nil {
		return 0, fmt.Errorf("port %q: want 0 to 65535 (0 picks a free port)", text)
	}
	return uint16(port), nil
}

// ParseAddr reads HOST:PORT. An empty host means all interfaces.
func ParseAddr(ctx context.Context, text string) (addr netip.AddrPort, err error) {
	host, portText, err := net.SplitHostPort(strings.TrimSpace(text))
	if err != nil {
		return addr, errors.New("want HOST:PORT, such as 127.0.0.1:9876")
	}
	port, err := ParsePort(portText)
	if err != nil {
		return addr, err
	}
	ip := netip.IPv4Unspecified()
	if host != "" {
		if ip, err = ParseHost(ctx, host); err != nil {
			return addr, err
		}
	}
	return netip.AddrPortFrom(ip, port), nil
}

// ParseHost reads an IP address, or looks a name up.
func ParseHost(ctx context.Context, host string) (netip.Addr, error) {
	host = strings.TrimSpace(host)
	if ip, err := netip.ParseAddr(host); err == nil {
		return ip.Unmap(), nil
	}
	if names := HostNamesOf(ctx); names != nil {
		return names.addr(host)
	}
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return netip.Addr{}, fmt.Errorf("%w; use an IP address", err)
	}
	for i, ip := range ips {
		ips[i] = ip.Unmap()
	}
	if i := slices.IndexFunc(ips, netip.Addr.Is4); i >= 0 { // RocketMQ's clients support IPv4 best
		return ips[i], nil
	}
	return ips[0], nil
}

// ParseNameServers reads a list of addresses to dial. Host names are not looked up.
func ParseNameServers(text string) ([]string, error) {
	list := SplitList(text)
	for _, addr := range list {
		host, portText, err := net.SplitHostPort(addr)
		if port, _ := ParsePort(portText); err != nil || port == 0 || host == "" || strings.ContainsAny(addr, " /@") {
			return nil, errors.New("want HOST:PORT, or several separated by semicolons, such as 127.0.0.1:9876")
		}
	}
	return list, nil
}

// CheckName checks the name of a topic, cluster or broker group.
func CheckName(name, example string) error {
	if message.ValidateTopic(name) != nil {
		return fmt.Errorf("name %q: want up to %d of the characters a-z A-Z 0-9 _ - %% |, such as %s", name, message.MaxTopicLength, example)
	}
	return nil
}

// DefaultQueues is the queue count of a topic that is created without one.
const DefaultQueues = 8

// ParseTopics adds a list of NAME[:QUEUES] to topics.
func ParseTopics(text string, topics map[string]int) error {
	for _, entry := range SplitList(text) {
		name, count, hasCount := strings.Cut(entry, ":")
		name = strings.TrimSpace(name)
		if err := CheckName(name, "orders:8"); err != nil {
			return err
		}
		n, err := strconv.ParseUint(strings.TrimSpace(count), 10, 16)
		switch {
		case !hasCount:
			n = DefaultQueues
		case err != nil || n == 0:
			return fmt.Errorf("want NAME:QUEUES with 1 to 65535 queues, such as %s:8", name)
		}
		if topics[name] > 0 {
			return fmt.Errorf("duplicate topic %s: list each topic once", name)
		}
		topics[name] = int(n)
	}
	return nil
}

// PositiveFlag parses a flag's value into v.
func PositiveFlag(v *int) func(string) error {
	return func(text string) error { return ParsePositive(strings.TrimSpace(text), v) }
}

// ParsePositive parses a number of at least 1 into v.
func ParsePositive(text string, v *int) error {
	n, err := strconv.ParseInt(text, 10, 32)
	*v = int(n)
	if err != nil || n <= 0 {
		return errors.New("want a positive whole number")
	}
	return nil
}

// ParseTime reads a time, in the local zone if it has none. A duration counts from now, into
// the past if sign is -1 and into the future if it is +1.
func ParseTime(text string, sign time.Duration) (time.Time, error) {
	text = strings.TrimSpace(text)
	if strings.EqualFold(text, "now") {
		return time.Now(), nil
	}
	if ms, err := strconv.ParseInt(text, 10, 64); err == nil && len(text) == len("1767225600000") && ms > 0 {
		return time.UnixMilli(ms), nil
	}
	age := text
	if sign < 0 {
		age = strings.TrimSuffix(strings.TrimPrefix(text, "-"), " ago")
	}
	if d, err := ParseDuration(age, 0); err == nil {
		return time.Now().Add(sign * d), nil
	}
	text = strings.NewReplacer("T", " ", "#", " ", "/", "-").Replace(text) // mqadmin writes 2026-01-31#14:30:00
	for _, layout := range []string{"2006-01-02 15:04:05Z07:00", time.DateTime, "2006-01-02 15:04", "2006-01-02 15", time.DateOnly} {
		if t, err := time.ParseInLocation(layout, text, time.Local); err == nil {
			return t, nil
		}
	}
	return time.Time{}, errors.New(`want a time such as "2026-01-31 14:30", 2026-01-31T14:30:00Z, 1769869800000 or 10m`)
}

func ParseTopicRetention(text string) (time.Duration, error) {
	if _, err := OneOf(text, "broker"); err == nil {
		return pocketmq.RetentionOfBroker, nil
	}
	if IsNone(text) {
		return None, nil
	}
	d, err := ParseDuration(text, 0)
	if err == nil && d < time.Second {
		err = errors.New("must be at least 1s, never or broker")
	}
	return d, err
}

// ParseMaxAge parses a pocketmq.TopicConfig.MaxAge.
func ParseMaxAge(text string) (time.Duration, error) {
	d, err := ParseTopicRetention(text)
	if err != nil || d == pocketmq.RetentionOfBroker {
		return 0, errors.New("want a time of at least 1s, or never")
	}
	return d, nil
}

func FormatTopicRetention(d time.Duration) string {
	switch d {
	case 0, pocketmq.RetentionOfBroker:
		return "broker"
	case None:
		return "never"
	}
	return FormatDuration(d, 0)
}

func Loopback() netip.Addr { return netip.AddrFrom4([4]byte{127, 0, 0, 1}) }
