package proxy

import (
	"log/slog"

	"github.com/pocketmq/pocketmq/internal/rocketmq/apache"
)

// Tolerates reports whether to serve a request that Apache's proxy would not. If so, it warns once
// per topic or group.
func (s *Session) Tolerates(m apache.Mistake, subject string, details ...slog.Attr) bool {
	if s.proxy.cfg.Policy.RefuseMistakes {
		return false
	}
	s.proxy.warnings.Warn(m, subject, details...)
	return true
}

func missingTopic() apache.Mistake {
	return apache.Mistake{Name: "missing-topic", Of: "topic", Text: "a gRPC client uses a topic that does not exist",
		Advice: "Apache RocketMQ's proxy creates none, so the client fails with 40402: create the topic first, with its message type"}
}

func missingGroup() apache.Mistake {
	return apache.Mistake{Name: "missing-group", Of: "group", Text: "a gRPC consumer uses a group that does not exist",
		Advice: "Apache RocketMQ's proxy in local mode refuses the consumer's start: create the group first"}
}

func unboundGroup() apache.Mistake {
	return apache.Mistake{Name: "unbound-group", Of: "group", Text: "a lite consumer uses a group that is not bound to its parent topic",
		Advice: "Apache RocketMQ's proxy refuses the consumer's start: create the group with the attribute lite.bind.topic"}
}

func wrongType() apache.Mistake {
	return apache.Mistake{Name: "message-type", Of: "topic", Text: "a gRPC producer uses a message type that its topic does not have",
		Advice: "Apache RocketMQ's proxy refuses that with 40014: use one topic per message type, and create it with that type"}
}

func undeclaredTopic() apache.Mistake {
	return apache.Mistake{Name: "undeclared-topic", Of: "topic", Text: "a gRPC producer sends a transaction to a topic that its settings omit",
		Advice: "Apache RocketMQ's proxy passes it no checks, so an undecided message is lost: name the topic when you build the producer"}
}

func lostStream() apache.Mistake {
	return apache.Mistake{Name: "lost-stream", Of: "topic",
		Text:   "a producer of the Go gRPC SDK has lost its stream, and gets no transaction checks for up to 5 minutes",
		Advice: "The same holds at Apache RocketMQ: start another producer of the topic, which gets the checks at once"}
}

// ShortInvisible is a receive below ApacheMinInvisible.
func ShortInvisible() apache.Mistake {
	return apache.Mistake{Name: "short-invisible-time", Of: "group", Text: "a gRPC consumer receives with an invisible time under 10 s",
		Advice: "Apache RocketMQ's proxy refuses that with 40011: use at least 10 s"}
}

// ShortPoll is a receive whose deadline is nearer than ApacheMinWait.
func ShortPoll() apache.Mistake {
	return apache.Mistake{Name: "short-poll", Of: "group", Text: "a gRPC consumer receives with a deadline under 5 s",
		Advice: "Apache RocketMQ's proxy refuses that with 40018: set an await duration of at least 5 s"}
}

// FarDelivery is a delivery time beyond ApacheMaxDelay.
func FarDelivery() apache.Mistake {
	return apache.Mistake{Name: "far-delivery-time", Of: "topic", Text: "a gRPC producer sets a delivery time more than 24 h ahead",
		Advice: "Apache RocketMQ's proxy refuses that with 40012: use a nearer time, or raise maxDelayTimeMills there"}
}
