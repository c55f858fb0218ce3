package lesson

import (
	"context"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/text/i18n"
)

// Lesson describes a lesson. Start runs it.
type Lesson struct {
	ID         string    `json:"id"`
	Title      i18n.Text `json:"title"`
	About      i18n.Text `json:"about"`
	Conclusion i18n.Text `json:"conclusion"` // for after the last step
	Chart      string    `json:"chart"`      // "sent" or "lag"

	columns []i18n.Text // of the steps' figures
	cluster pocketmq.ClusterConfig
	// prepare starts the consumers, and returns the steps.
	prepare func(context.Context, *Run) ([]step, error)
	// replaceEvent reports whether it has reworded or omitted an event. It may be nil.
	replaceEvent func(*Run, pocketmq.Event) bool
}

// All returns the lessons in their suggested order.
func All() []Lesson {
	return []Lesson{strategies(), twoOwners(), hang(), slowBroker(), nameServers(), failover(), duplicates()}
}

// In returns the lesson with its description in a language.
func (l Lesson) In(c i18n.Catalog) Lesson {
	l.Title, l.About, l.Conclusion = l.Title.Translated(c), l.About.Translated(c), l.Conclusion.Translated(c)
	return l
}

func say(format string, args ...any) i18n.Text { return i18n.T(format, args...) }

type step struct {
	title, watch, button i18n.Text
	do                   func(context.Context) (outcome, error)
}

// outcome is what a step has measured.
type outcome struct {
	text    i18n.Text
	figures []int // one per column, or none
}

func report(format string, args ...any) outcome { return outcome{text: say(format, args...)} }

func (o outcome) with(figures ...int) outcome { return outcome{o.text, figures} }

// brokerGroups returns groups without slaves.
func brokerGroups(names ...string) (groups []pocketmq.BrokerGroup) {
	for _, name := range names {
		groups = append(groups, pocketmq.BrokerGroup{Name: name})
	}
	return groups
}

// some is i18n.Count, with "no" for 0.
func some(n int, format string) i18n.Text {
	t := i18n.Count(n, format)
	if n == 0 {
		t.English = "no" + strings.TrimSuffix(t.English[1:], "s")
	}
	return t
}

// duration writes d as the page does.
func duration(d time.Duration) i18n.Text {
	if d < time.Millisecond {
		return say("less than 1 ms")
	}
	if d < time.Second {
		return say("%d ms", d.Milliseconds())
	}
	return say("%v s", d.Round(100*time.Millisecond).Seconds())
}
