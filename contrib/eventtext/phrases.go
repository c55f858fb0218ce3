package eventtext

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/ha"
	"github.com/pocketmq/pocketmq/internal/truncate"
	"github.com/pocketmq/pocketmq/message"
)

// listed is the number of names after which a list only counts the rest.
const listed = 6

// say formats a sentence. It shortens long texts and errors, and rounds durations.
func say(format string, args ...any) string {
	for i, arg := range args {
		switch v := arg.(type) {
		case error:
			args[i] = truncate.To(strings.TrimPrefix(strings.TrimSuffix(v.Error(), "."), "ha: "), 300)
		case string:
			args[i] = truncate.To(v, 600)
		case time.Duration:
			unit := time.Millisecond
			if v >= time.Second {
				unit = 100 * time.Millisecond
			}
			args[i] = v.Round(unit)
		}
	}
	return fmt.Sprintf(format, args...)
}

// sayIf returns the formatted text, or "" unless ok.
func sayIf(ok bool, format string, args ...any) string {
	if !ok {
		return ""
	}
	return say(format, args...)
}

func role(id int64) string { return cmp.Or(sayIf(id == 0, "the master"), "a slave") }

// count returns a number with its noun, such as "1 queue" or "2 queues".
func count[N int | int64](n N, noun string) string {
	return fmt.Sprintf("%d %s%s", n, noun, sayIf(n != 1, "s"))
}

// list joins names, such as "a, b and c".
func list(names []string) string {
	if len(names) > listed {
		names = append(slices.Clone(names[:listed-1]), fmt.Sprintf("%d more", len(names)-listed+1))
	}
	if len(names) < 2 {
		return strings.Join(names, "")
	}
	return strings.Join(names[:len(names)-1], ", ") + " and " + names[len(names)-1]
}

// queues names queues of one topic, such as "queues broker-a:0 and broker-b:1".
func queues(qs ...message.Queue) string {
	names := make([]string, len(qs))
	for i, q := range qs {
		if names[i] = fmt.Sprintf("%s:%d", q.BrokerName, q.QueueID); q.QueueID < 0 {
			names[i] = q.BrokerName + ":*" // popped
		}
	}
	return "queue" + sayIf(len(qs) != 1, "s") + " " + list(names)
}

// change describes the difference of two assignments, such as "took queue a:0 and released queue a:1".
func change(before, after []message.Queue) string {
	only := func(in, notIn []message.Queue) []message.Queue {
		return slices.DeleteFunc(slices.Clone(in), func(q message.Queue) bool { return slices.Contains(notIn, q) })
	}
	took, released := only(after, before), only(before, after)
	return cmp.Or(sayIf(len(took) > 0, "took %s", queues(took...))+sayIf(len(took) > 0 && len(released) > 0, " and ")+
		sayIf(len(released) > 0, "released %s", queues(released...)), "kept its queues")
}

// because turns the Reason of an event into a clause that follows "because".
func because(reason string) string {
	return cmp.Or(map[string]string{
		"silent":                "its heartbeats stopped",
		"connection closed":     "its connection closed",
		"address reused":        "another broker registered its address",
		"broker stopped":        "that broker stopped",
		"unregistered":          "it shut down",
		"start":                 "it started",
		"subscriptions changed": "its subscriptions changed",
		"members changed":       "the group's members changed",
		"route changed":         "the topic's route changed",
		"periodic":              "a periodic check found a change",
		"retry":                 "an earlier rebalance had to be repeated",
		"age":                   "of their age",
		"size":                  "the log exceeded its size limit",
		"space":                 "the disk is nearly full",
	}[reason], reason)
}

// linkCause describes why a connection or a request failed, after a colon. It also looks for
// the texts of the operating system, because the causes that a peer reports are only text.
func linkCause(err error) string {
	if err == nil {
		return ""
	}
	for _, c := range []struct {
		plain string
		kind  error
		signs []string
	}{
		{"it is no longer the master", pocketmq.ErrNotMaster, nil},
		{"the connection was refused", nil, []string{"connection refused", "actively refused"}},
		{"the other side did not respond in time", ha.ErrSilent, []string{"i/o timeout", "deadline exceeded"}},
		{"the connection was closed", nil, []string{"EOF", "connection reset", "broken pipe", "closed pipe", "closed network connection", "forcibly closed"}},
	} {
		if errors.Is(err, c.kind) || slices.ContainsFunc(c.signs, func(sign string) bool { return strings.Contains(err.Error(), sign) }) {
			return ": " + c.plain
		}
	}
	return say(": %v", err)
}

// movedBecause is because for queues that moved between two consumers.
func movedBecause(reason, from, to string) string {
	return cmp.Or(sayIf(reason == "joined", "%s joined", to), sayIf(reason == "left", "%s left", from),
		sayIf(reason == "subscriptions changed", "%s subscribed", to), because(reason))
}

// discardedBecause is because for a transaction.
func discardedBecause(reason string) string {
	return cmp.Or(sayIf(reason == "checks", "its producer left every check undecided"),
		sayIf(reason == "age", "no producer came to decide it"), because(reason))
}
