package apache

// Mistake is something that works here and fails at Apache RocketMQ, or that makes a test unreliable.
type Mistake struct {
	Name   string // stable, such as "sql-filter"
	Of     string // what makes it: "group" or "topic"
	Text   string // the message of the log
	Advice string // its effect, and the fix
}

// skipsMessages reports whether consumers may miss messages here too.
func (m Mistake) skipsMessages() bool {
	return m == DifferentSubscriptions() || m == TagHashes() || m == UnreadQueue(false) || m == NoLiteTopic()
}

// isAboutFeature reports whether a log message is that of a feature that one of Keys enables.
func isAboutFeature(text string) bool {
	return text == SQLFilter().Text || text == Recall().Text || text == LightQueue().Text || text == MixedType().Text
}

// The mistakes that a broker notices.

func DifferentSubscriptions() Mistake {
	return Mistake{"different-subscriptions", "group", "consumers of this group subscribe differently; messages may be skipped",
		"Apache RocketMQ filters all of them by the newest subscription, and refuses pulls of its other topics: " +
			"give all the same subscriptions, or use another group"}
}

func DuplicateClientID() Mistake {
	return Mistake{"duplicate-client-id", "group", "two consumers have one client ID and read the same queues: give them different instance names",
		"At Apache RocketMQ the other queues get no consumer"}
}

func RecreatedTopic() Mistake {
	return Mistake{"recreated-topic", "topic", "a topic was deleted and created again while a consumer group subscribed to it",
		"At Apache RocketMQ its consumers can skip the first new messages: stop them first, and start them from the first offset"}
}

func TagHashes() Mistake {
	return Mistake{"tag-hashes", "group", "a consumer's subscription lacks the hash of a tag; messages may be skipped",
		"Apache RocketMQ skips the messages with that tag: subscribe to * or to tags. With the official Go client use only ASCII tags"}
}

// UnreadQueue is the same mistake whether or not the broker has raised the read queues.
func UnreadQueue(raised bool) Mistake {
	text := "a message was sent to a queue that consumers do not read"
	if raised {
		text = "read queues raised, because a message was sent to a queue that consumers did not read"
	}
	return Mistake{"unread-queue", "topic", text,
		"At Apache RocketMQ no consumer gets that message: give the topic as many read queues as write queues"}
}

func LateDecision() Mistake {
	return Mistake{"late-transaction", "topic", "a transaction was decided after its CHECK_IMMUNITY_TIME_IN_SECONDS",
		"Apache RocketMQ ignores the decision and waits for a check: set a longer time"}
}

func SQLFilter() Mistake {
	return Mistake{"sql-filter", "group", "a consumer uses an SQL filter",
		"A default Apache RocketMQ refuses it: filter by tags, or set enablePropertyFilter=true there and here"}
}

func Recall() Mistake {
	return Mistake{"recall", "topic", "a producer recalls a message",
		"A default Apache RocketMQ refuses that: set recallMessageEnable=true there and here"}
}

func LightQueue() Mistake {
	return Mistake{"light-queue", "topic", "a message names light queues or a lite topic",
		"A default Apache RocketMQ ignores them: set enableLmq=true and enableMultiDispatch=true there and here"}
}

func NoLiteTopic() Mistake {
	return Mistake{"no-lite-topic", "topic", "a message has no lite topic, so the groups that read lite topics never get it", "Give each message one"}
}

func MixedType() Mistake {
	return Mistake{"mixed-type", "topic", "a topic gets the message type MIXED",
		"A default Apache RocketMQ refuses that: use one topic per type, or set enableMixedMessageType=true there and here"}
}

func EmptyReply() Mistake {
	return Mistake{"empty-reply", "topic", "a reply has no body", "Apache RocketMQ refuses it: give the reply a body"}
}

func ReplyWithoutHeartbeat() Mistake {
	return Mistake{"reply-without-heartbeat", "topic", "a requester got a reply before its producer had sent this broker a heartbeat",
		"At Apache RocketMQ the request times out: repeat requests that fail soon after the producer's start"}
}

func LargeProperties() Mistake {
	return Mistake{"large-properties", "topic", "the properties of a message are too large once a broker has added its own",
		"Apache RocketMQ refuses it with code 13: keep them below 32,000 bytes"}
}

func missingField(of, field string) Mistake {
	return Mistake{"missing-field", of, "a request lacks the field " + field, "Apache RocketMQ refuses it with code 1: send the field"}
}

func OldTemplateName() Mistake {
	return Mistake{"old-template", "topic", "a send names the template " + OldTemplate + ", as Java client 4.3.0 does",
		"Apache RocketMQ 5 creates no topic for that client: upgrade it, or create the topic with mqadmin"}
}

func LongGroup() Mistake {
	return Mistake{"long-group", "group", "the name of this consumer group has more than 120 bytes",
		"Apache RocketMQ 5.5 delivers nothing to it, and older clients cannot read its retries: use a shorter name"}
}

// The mistakes of a test.

func LeftoverConsumer() Mistake {
	return Mistake{"leftover-consumer", "group", "a consumer from before the reset still runs, and shares this group with a newer one",
		"It takes some of the messages: stop it at the end of its test, or use another group"}
}

// UnknownFaultName is about a fault's "topic" or "group".
func UnknownFaultName(of string) Mistake {
	return Mistake{"unknown-fault-" + of, of, "a fault had no effect, because its " + of + " does not exist and no request has named it",
		"Check the spelling and the namespace"}
}
