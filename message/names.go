package message

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf16"
)

// Special topics and topic prefixes.
const (
	// AutoCreateTopic is the template for topics that their first send creates.
	AutoCreateTopic = "TBW102"

	RetryPrefix = "%RETRY%" // followed by a consumer group: its retry topic
	DLQPrefix   = "%DLQ%"   // followed by a consumer group: its dead-letter topic

	// SystemTopicPrefix is reserved for system topics.
	// Java: TopicValidator.SYSTEM_TOPIC_PREFIX.
	SystemTopicPrefix = "rmq_sys_"

	// ScheduleTopic holds delayed messages until they are due, one queue per
	// level: level n waits in queue n - 1.
	ScheduleTopic = "SCHEDULE_TOPIC_XXXX"

	// TraceTopic holds the message traces that official clients write.
	// Java: TopicValidator.RMQ_SYS_TRACE_TOPIC.
	TraceTopic = "RMQ_SYS_TRACE_TOPIC"

	// DiscardedTransactionTopic holds transactional messages that were never committed or
	// rolled back.
	DiscardedTransactionTopic = "TRANS_CHECK_MAX_TIME_TOPIC"

	halfTopic         = "RMQ_SYS_TRANS_HALF_TOPIC"
	opHalfTopic       = "RMQ_SYS_TRANS_OP_HALF_TOPIC"
	selfTestTopic     = "SELF_TEST_TOPIC"
	offsetMovedTopic  = "OFFSET_MOVED_EVENT"
	benchmarkTopic    = "BenchmarkTest"
	checkpointTopic   = "CHECKPOINT_TOPIC"
	replyTopicSuffix  = "_REPLY_TOPIC"
	systemGroupPrefix = "CID_RMQ_SYS_"
)

// ToolsGroup is a consumer group that exists on every broker, so tools can read without
// creating one. Java: MixAll.TOOLS_CONSUMER_GROUP.
const ToolsGroup = "TOOLS_CONSUMER"

// Maximum lengths of names, in bytes.
const (
	MaxTopicLength = 127
	MaxGroupLength = 120
	// MaxPrefixedTopicLength is the limit of a %RETRY% or %DLQ% topic.
	MaxPrefixedTopicLength = 255
)

const allowedInNames = "^[%|a-zA-Z0-9_-]+$"

// RetryTopic returns the retry topic of a consumer group. Java: MixAll.getRetryTopic.
func RetryTopic(group string) string { return RetryPrefix + group }

// DLQTopic returns the dead-letter topic of a consumer group. Java: MixAll.getDLQTopic.
func DLQTopic(group string) string { return DLQPrefix + group }

// ReplyTopic returns the topic that routes a cluster's replies.
// Java: MixAll.getReplyTopic.
func ReplyTopic(cluster string) string { return cluster + replyTopicSuffix }

// IsRetryTopic reports whether topic is the retry topic of a consumer group.
func IsRetryTopic(topic string) bool { return strings.HasPrefix(topic, RetryPrefix) }

// IsDLQTopic reports whether topic is the dead-letter topic of a consumer group.
func IsDLQTopic(topic string) bool { return strings.HasPrefix(topic, DLQPrefix) }

// ValidateTopic checks a topic name as a broker does. A name must be non-empty and use
// only the characters % | a-z A-Z 0-9 _ -. Its maximum length is MaxTopicLength, or
// MaxPrefixedTopicLength for a %RETRY% or %DLQ% topic. The error matches ErrIllegalName.
// Java: TopicValidator.validateTopic.
func ValidateTopic(name string) error {
	switch {
	case isBlank(name):
		return invalidName("topic name is empty", "The specified topic is blank.")
	case hasIllegalByte(name):
		return invalidName(illegalByte("topic", name), "The specified topic: %s, contains illegal characters, allowing only %s", name, allowedInNames)
	case IsRetryTopic(name) || IsDLQTopic(name):
		if len(name) > MaxPrefixedTopicLength {
			return invalidName(tooLong("topic", name, MaxPrefixedTopicLength),
				"The specified topic is DLQ or Retry topic: %s, and it's longer than topic max length: %d", name, MaxPrefixedTopicLength)
		}
	case len(name) > MaxTopicLength:
		return invalidName(tooLong("topic", name, MaxTopicLength), "The specified topic: %s, is longer than topic max length: %d", name, MaxTopicLength)
	}
	return nil
}

// ValidateGroup checks a consumer group name as a strict broker does. The rules are those of
// ValidateTopic, with the limit MaxGroupLength. The error matches ErrIllegalName. Outside strict
// mode a broker accepts up to 248 bytes, with a warning.
// Java: TopicValidator.validateGroup.
func ValidateGroup(name string) error {
	switch {
	case isBlank(name):
		return invalidName("group name is empty", "The specified group is blank.")
	case hasIllegalByte(name):
		return invalidName(illegalByte("group", name), "The specified group: %s, contains illegal characters, allowing only %s", name, allowedInNames)
	case len(name) > MaxGroupLength:
		return invalidName(tooLong("group", name, MaxGroupLength), "The specified group: %s, is longer than group max length: %d", name, MaxGroupLength)
	}
	return nil
}

// CheckTopic checks a topic name as a client does. Unlike in ValidateTopic, MaxTopicLength also
// applies to %RETRY% and %DLQ% topics. The error matches ErrIllegalName. Java: Validators.checkTopic.
func CheckTopic(name string) error {
	switch {
	case isBlank(name):
		return invalidName("topic name is empty", "The specified topic is blank")
	case utf16Len(name) > MaxTopicLength:
		return invalidName(tooLong("topic", name, MaxTopicLength), "The specified topic is longer than topic max length %d.", MaxTopicLength)
	case hasIllegalByte(name):
		return invalidName(illegalByte("topic", name), "The specified topic[%s] contains illegal characters, allowing only %s", name, allowedInNames)
	}
	return nil
}

// IsSystemTopic reports whether name is a system topic, which users cannot create, change
// or delete. cluster and broker name the cluster and the broker group; either may be "".
// Java: TopicValidator.isSystemTopic, with the topics that a broker adds at startup.
func IsSystemTopic(name, cluster, broker string) bool {
	switch name {
	case AutoCreateTopic, benchmarkTopic, TraceTopic, checkpointTopic:
		return true
	case "":
		return false
	case cluster, broker:
		return true
	}
	owner, isReply := strings.CutSuffix(name, replyTopicSuffix)
	isClusterReply := isReply && cluster != "" && owner == cluster
	return IsNotSendable(name) || strings.HasPrefix(name, SystemTopicPrefix) || isClusterReply
}

// IsNotSendable reports whether clients are forbidden to send to the topic.
// Java: TopicValidator.isNotAllowedSendTopic.
func IsNotSendable(name string) bool {
	switch name {
	case ScheduleTopic, halfTopic, opHalfTopic, DiscardedTransactionTopic, selfTestTopic, offsetMovedTopic:
		return true
	}
	return false
}

// HoldsCopies reports whether brokers fill topic with messages that were sent to other
// topics: retries, dead letters and pending messages. Such a topic is never compacted, and
// its messages enter no light queue.
func HoldsCopies(topic string) bool {
	return IsRetryTopic(topic) || IsDLQTopic(topic) || IsNotSendable(topic) || strings.HasPrefix(topic, SystemTopicPrefix)
}

// IsSystemGroup reports whether name is a system consumer group, which exists without
// being created. Java: MixAll.isSysConsumerGroup.
func IsSystemGroup(name string) bool { return strings.HasPrefix(name, systemGroupPrefix) }

// CheckNotSystem returns an error if name is a system topic. The error matches
// ErrIllegalName and has RocketMQ's wording. Java: TopicValidator.isSystemTopic(topic,
// response).
func CheckNotSystem(name, cluster, broker string) error {
	if IsSystemTopic(name, cluster, broker) {
		return invalidName(fmt.Sprintf("topic name %q is reserved for a system topic", name), "The topic[%s] is conflict with system topic.", name)
	}
	return nil
}

// nameError has a text for users, and RocketMQ's wording for responses.
type nameError struct {
	refusal
	remark string
}

func (e *nameError) Remark() string { return e.remark }

func invalidName(text, remark string, args ...any) error {
	return &nameError{refusal{text, ErrIllegalName}, fmt.Sprintf(remark, args...)}
}

func illegalByte(kind, name string) string {
	return fmt.Sprintf("%s name %.130q contains illegal characters: use only a-z A-Z 0-9 _ - %% |", kind, name)
}

func tooLong(kind, name string, limit int) string {
	return fmt.Sprintf("%s name %.20q... has %d bytes, maximum %d", kind, name, len(name), limit)
}

func hasIllegalByte(name string) bool {
	for i := 0; i < len(name); i++ {
		switch c := name[i]; {
		case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z', '0' <= c && c <= '9', c == '_', c == '-', c == '%', c == '|':
		default:
			return true
		}
	}
	return false
}

// isBlank is Java's UtilAll.isBlank: empty, or white space by
// Character.isWhitespace, which does not count no-break spaces.
func isBlank(s string) bool {
	for _, r := range s {
		switch {
		case r >= '\t' && r <= '\r', r >= 0x1C && r <= ' ':
		case r == 0xA0, r == 0x2007, r == 0x202F:
			return false
		case unicode.Is(unicode.Z, r):
		default:
			return false
		}
	}
	return true
}

// utf16Len is the length that Java sees. Clients look at it before they look
// at the characters, so it decides which of two faults is named.
func utf16Len(s string) int {
	n := 0
	for _, r := range s {
		n += utf16.RuneLen(r)
	}
	return n
}
