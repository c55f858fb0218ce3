package message

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
)

// uniqKeyRoom is what UNIQ_KEY takes in a properties text in addition to the user's: name, two
// marks and the 32 characters of a key with an IPv4 address.
const uniqKeyRoom = len(PropUniqKey) + 2 + 2*uniqV4

// maxProblems is how many faults an error lists; more would bury the reader.
const maxProblems = 5

// Validate checks the properties of m, but not its topic or body. It rejects:
//
//   - a reserved or empty name, an empty value or key, and a key with a space;
//   - the control characters 0x01 and 0x02, and invalid UTF-8;
//   - a negative delay, and more than one kind of delay;
//   - a negative priority, and one with another choice of queue;
//   - an invalid or repeated light queue, and an invalid lite topic;
//   - encoded properties over MaxPropertiesLength bytes, including UNIQ_KEY.
//
// The error matches ErrIllegalMessage and gives each violation with its fix. Validate does
// not allocate for a valid message. Java: MessageAccessor, Message.putUserProperty.
//
// Differs: Java also rejects values of only spaces. It allows the control characters,
// which corrupt the property.
func (m *Message) Validate() error {
	var problems []string
	count := 0
	add := func(format string, args ...any) {
		count++
		if count <= 256 { // only a few are shown, and a message may have any number
			problems = append(problems, fmt.Sprintf(format, args...))
		}
	}

	size := m.fieldsSize() + uniqKeyRoom
	for name, value := range m.Properties {
		size += propertySize(name, value)
		if name == "" {
			add("a property has an empty name; give it one")
			continue
		}
		if IsReserved(name) {
			add("property %.150q is reserved; %s", name, reservedRemedy(name))
			continue
		}
		if value == "" {
			add("property %.150q is empty; leave it out", name)
		}
		if why := unfit(name); why != "" {
			add("the name of property %.150q %s", name, why)
		}
		if why := unfit(value); why != "" {
			add("the value of property %.150q %s", name, why)
		}
	}
	for i, key := range m.Keys {
		if key == "" {
			add("key %d is empty; leave it out", i)
		} else if strings.IndexByte(key, ' ') >= 0 {
			add("key %d, %.150q, contains a space, which separates keys; make it two keys or use another character", i, key)
		} else if why := unfit(key); why != "" {
			add("key %d, %.150q, %s", i, key, why)
		}
	}
	if why := unfit(m.Tag); why != "" {
		add("tag %.150q %s", m.Tag, why)
	}
	if why := unfit(m.ShardingKey); why != "" {
		add("sharding key %.150q %s", m.ShardingKey, why)
	}

	if m.LiteTopic != "" {
		if err := lite.CheckName(m.LiteTopic); err != nil {
			add("%v", err)
		}
		if m.ShardingKey != "" && m.ShardingKey != m.LiteTopic {
			add("LiteTopic and ShardingKey differ, and each selects the queue; set one")
		}
	}
	if m.Priority < 0 {
		add("the priority is %d; the lowest is 0", m.Priority)
	}
	if m.Priority > 0 && m.selectsQueue() {
		add("a priority selects the queue, and so does a sharding key, a lite topic or the property %s; set one", propPriority)
	}
	if problem := lightQueuesProblem(m.Topic, m.LightQueues); problem != "" {
		add("%s", problem)
	}

	kinds := 0
	if m.DelayLevel != 0 {
		kinds++
	}
	if m.Delay != 0 {
		kinds++
	}
	if !m.DeliverAt.IsZero() {
		kinds++
	}
	if kinds > 1 {
		add("more than one of DelayLevel, Delay and DeliverAt is set; set one")
	}
	if m.DelayLevel < 0 {
		add("DelayLevel is %d; levels start at 1, 0 means no delay", m.DelayLevel)
	}
	if m.Delay < 0 {
		add("Delay is %v; it must not be negative, 0 means no delay", m.Delay)
	}

	if size > MaxPropertiesLength {
		add("properties, keys and tag take %d bytes when encoded, maximum %d; move content to the body", size, MaxPropertiesLength)
	}
	if problems == nil {
		return nil
	}
	slices.Sort(problems) // the order of the map does not show
	if more := count - maxProblems; more > 0 {
		problems = append(problems[:maxProblems], fmt.Sprintf("and %d more", more))
	}
	return fmt.Errorf("%w: %s", ErrIllegalMessage, strings.Join(problems, "; "))
}

// propPriority makes the broker select the queue. RocketMQ's clients set it.
const propPriority = "_SYS_MSG_PRIORITY_"

// selectsQueue reports whether anything but Priority decides where m is read.
func (m *Message) selectsQueue() bool {
	return m.ShardingKey != "" || m.LiteTopic != "" || m.Properties[lite.Property] != "" || m.Properties[propPriority] != ""
}

// unfit returns why s cannot be part of a properties text, "" if it can.
func unfit(s string) string {
	ascii := true
	for i := 0; i < len(s); i++ {
		switch c := s[i]; {
		case c == nameEnd || c == valueEnd:
			return fmt.Sprintf("contains the control character %#02x, which separates properties; encode it", c)
		case c >= utf8.RuneSelf:
			ascii = false
		}
	}
	if !ascii && !utf8.ValidString(s) {
		return "is not UTF-8; encode binary values, for example as base64"
	}
	return ""
}
