package lesson

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq"
)

// Lesson describes a lesson. Start runs it.
type Lesson struct {
	ID         string `json:"id"`
	Title      string `json:"title"`
	About      string `json:"about"`
	Conclusion string `json:"conclusion"` // for after the last step
	Chart      string `json:"chart"`      // "sent" or "lag"

	columns []string // of the steps' figures
	cluster pocketmq.ClusterConfig
	// prepare starts the consumers, and returns the steps.
	prepare func(context.Context, *Run) ([]step, error)
}

// All returns the lessons in their suggested order.
func All() []Lesson {
	return []Lesson{strategies(), hang(), slowBroker(), nameServers(), failover(), duplicates()}
}

type step struct {
	title, watch, button string
	do                   func(context.Context) (outcome, error)
}

// outcome is what a step has measured.
type outcome struct {
	text    string
	figures []int // one per column, or none
}

func report(format string, args ...any) outcome { return outcome{text: fmt.Sprintf(format, args...)} }

func (o outcome) with(figures ...int) outcome { return outcome{o.text, figures} }

// brokerGroups returns groups without slaves.
func brokerGroups(names ...string) (groups []pocketmq.BrokerGroup) {
	for _, name := range names {
		groups = append(groups, pocketmq.BrokerGroup{Name: name})
	}
	return groups
}

// some returns a number with its noun.
func some(n int, noun string) string {
	switch n {
	case 0:
		return "no " + noun
	case 1:
		return "1 " + noun
	}
	return fmt.Sprint(n, " ", noun, "s")
}

// list joins words for a sentence.
func list(words []string) string {
	last := len(words) - 1
	if last < 1 {
		return strings.Join(words, "")
	}
	return strings.Join(words[:last], ", ") + " and " + words[last]
}

// duration writes d as the page does.
func duration(d time.Duration) string {
	if d < time.Millisecond {
		return "less than 1 ms"
	}
	if d < time.Second {
		return fmt.Sprint(d.Milliseconds(), " ms")
	}
	return fmt.Sprint(d.Round(100*time.Millisecond).Seconds(), " s")
}
