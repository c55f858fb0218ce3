package sentence

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/ha"
	"github.com/pocketmq/pocketmq/internal/text/i18n"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/message"
)

// listed is the number of names after which a list only counts the rest.
const listed = 6

// say formats a sentence. It shortens long texts and errors, and rounds durations.
func say(format string, args ...any) i18n.Text {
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
	return i18n.T(format, args...)
}

// sayIf returns the formatted text, or "" unless ok.
func sayIf(ok bool, format string, args ...any) i18n.Text {
	if !ok {
		return i18n.Text{}
	}
	return say(format, args...)
}

func role(id int64) i18n.Text { return cmp.Or(sayIf(id == 0, "the master"), say("a slave")) }

// list joins names, such as "a, b and c".
func list(names []string) i18n.Text {
	var items []i18n.Text
	for i, name := range names {
		if i == listed-1 && len(names) > listed {
			return i18n.List(append(items, say("%d more", len(names)-i)))
		}
		items = append(items, i18n.Verbatim(truncate.To(name, 300)))
	}
	return i18n.List(items)
}

// queues names queues of one topic, such as "queues broker-a:0 and broker-b:1".
func queues(qs ...message.Queue) i18n.Text {
	names := make([]string, len(qs))
	for i, q := range qs {
		names[i] = fmt.Sprintf("%s:%d", q.BrokerName, q.QueueID)
		if q.QueueID < 0 {
			names[i] = q.BrokerName + ":*" // popped
		}
	}
	return cmp.Or(sayIf(len(qs) == 1, "queue %s", list(names)), say("queues %s", list(names)))
}

// change describes the difference of two assignments, such as "took queue a:0 and released queue a:1".
func change(before, after []message.Queue) i18n.Text {
	only := func(in, notIn []message.Queue) []message.Queue {
		return slices.DeleteFunc(slices.Clone(in), func(q message.Queue) bool { return slices.Contains(notIn, q) })
	}
	took, released := only(after, before), only(before, after)
	return cmp.Or(sayIf(len(took) > 0 && len(released) > 0, "took %s and released %s", queues(took...), queues(released...)),
		sayIf(len(took) > 0, "took %s", queues(took...)), sayIf(len(released) > 0, "released %s", queues(released...)), say("kept its queues"))
}

// because turns the Reason of an event into a clause that follows "because".
func because(reason string) i18n.Text {
	return cmp.Or(map[string]i18n.Text{
		"silent":                say("its heartbeats stopped"),
		"connection closed":     say("its connection closed"),
		"address reused":        say("another broker registered its address"),
		"broker stopped":        say("that broker stopped"),
		"unregistered":          say("it shut down"),
		"start":                 say("it started"),
		"subscriptions changed": say("its subscriptions changed"),
		"members changed":       say("the group's members changed"),
		"route changed":         say("the topic's route changed"),
		"periodic":              say("a periodic check found a change"),
		"retry":                 say("an earlier rebalance had to be repeated"),
		"age":                   say("of their age"),
		"size":                  say("the log exceeded its size limit"),
		"space":                 say("the disk is nearly full"),
		"expiry":                say("their lite topic expired"),
	}[reason], i18n.Verbatim(reason))
}

// linkCause describes why a connection or a request failed, after a colon. It also looks for
// the texts of the operating system, because the causes that a peer reports are only text.
func linkCause(err error) i18n.Text {
	if err == nil {
		return i18n.Text{}
	}
	for _, c := range []struct {
		plain i18n.Text
		kind  error
		signs []string
	}{
		{say("it is no longer the master"), pocketmq.ErrNotMaster, nil},
		{say("the connection was refused"), nil, []string{"connection refused", "actively refused"}},
		{say("the other side did not respond in time"), ha.ErrSilent, []string{"i/o timeout", "deadline exceeded"}},
		{say("the connection was closed"), nil, []string{"EOF", "connection reset", "broken pipe", "closed pipe",
			"closed network connection", "forcibly closed"}},
	} {
		if errors.Is(err, c.kind) || slices.ContainsFunc(c.signs, func(sign string) bool { return strings.Contains(err.Error(), sign) }) {
			return say(": %s", c.plain)
		}
	}
	return say(": %s", err)
}

// movedBecause is because for queues that moved between two consumers.
func movedBecause(reason, from, to string) i18n.Text {
	return cmp.Or(sayIf(reason == "joined", "%s joined", to), sayIf(reason == "left", "%s left", from),
		sayIf(reason == "subscriptions changed", "%s subscribed", to), because(reason))
}

// discardedBecause is because for a transaction.
func discardedBecause(reason string) i18n.Text {
	return cmp.Or(sayIf(reason == "checks", "its producer left every check undecided"),
		sayIf(reason == "age", "no producer came to decide it"), because(reason))
}

// chaos describes an injected fault. The English is the event's own text, which has more detail.
func chaos(e pocketmq.ChaosInjected) i18n.Text {
	t := say("Chaos chose message %d of topic %s for %s.", e.Number, e.Topic, cmp.Or(map[string]i18n.Text{
		"duplicate":     say("a second delivery, with the same message ID and another offset"),
		"busy":          say("a refusal by a busy broker"),
		"lost-response": say("a lost response, after which a repeated send stores it again"),
		"slow-queue":    say("a delay of its queue"),
		"rebalance":     say("a rebalance while it is in flight"),
		"early-check":   say("a check before its local transaction has a result"),
		"disconnect":    say("a broken connection during its send"),
		"restart":       say("a restart of the broker during its send"),
	}[e.Kind], i18n.Verbatim(e.Kind)))
	t.English = "Chaos: " + e.Text
	return t
}
