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
	var v violations
	size := m.fieldsSize() + uniqKeyRoom + m.checkProperties(&v)
	m.checkKeysAndTag(&v)
	m.checkQueueSelection(&v)
	m.checkDelay(&v)
	if size > MaxPropertiesLength {
		v.addf("properties, keys and tag take %d bytes when encoded, maximum %d; move content to the body", size, MaxPropertiesLength)
	}
	if v.count == 0 {
		return nil
	}
	return v.err()
}

// checkProperties also returns the encoded size of the user properties.
func (m *Message) checkProperties(v *violations) (size int) {
	for name, value := range m.Properties {
		size += propertySize(name, value)
		if name == "" {
			v.addf("a property has an empty name; give it one")
			continue
		}
		if IsReserved(name) {
			v.addf("property %.150q is reserved; %s", name, reservedRemedy(name))
			continue
		}
		if value == "" {
			v.addf("property %.150q is empty; leave it out", name)
		}
		if why := unfit(name); why != "" {
			v.addf("the name of property %.150q %s", name, why)
		}
		if why := unfit(value); why != "" {
			v.addf("the value of property %.150q %s", name, why)
		}
	}
	return size
}

func (m *Message) checkKeysAndTag(v *violations) {
	for i, key := range m.Keys {
		if key == "" {
			v.addf("key %d is empty; leave it out", i)
		} else if strings.IndexByte(key, ' ') >= 0 {
			v.addf("key %d, %.150q, contains a space, which separates keys; make it two keys or use another character", i, key)
		} else if why := unfit(key); why != "" {
			v.addf("key %d, %.150q, %s", i, key, why)
		}
	}
	if why := unfit(m.Tag); why != "" {
		v.addf("tag %.150q %s", m.Tag, why)
	}
	if why := unfit(m.ShardingKey); why != "" {
		v.addf("sharding key %.150q %s", m.ShardingKey, why)
	}
}

func (m *Message) checkQueueSelection(v *violations) {
	if m.LiteTopic != "" {
		if err := lite.CheckName(m.LiteTopic); err != nil {
			v.addf("%v", err)
		}
		if m.ShardingKey != "" && m.ShardingKey != m.LiteTopic {
			v.addf("LiteTopic and ShardingKey differ, and each selects the queue; set one")
		}
	}
	if m.Priority < 0 {
		v.addf("the priority is %d; the lowest is 0", m.Priority)
	}
	if m.Priority > 0 && m.selectsQueue() {
		v.addf("a priority selects the queue, and so does a sharding key, a lite topic or the property %s; set one", propPriority)
	}
	if problem := lightQueuesProblem(m.Topic, m.LightQueues); problem != "" {
		v.addf("%s", problem)
	}
}

func (m *Message) checkDelay(v *violations) {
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
		v.addf("more than one of DelayLevel, Delay and DeliverAt is set; set one")
	}
	if m.DelayLevel < 0 {
		v.addf("DelayLevel is %d; levels start at 1, 0 means no delay", m.DelayLevel)
	}
	if m.Delay < 0 {
		v.addf("Delay is %v; it must not be negative, 0 means no delay", m.Delay)
	}
}

// violations collects what Validate finds.
type violations struct {
	texts []string
	count int
}

func (v *violations) addf(format string, args ...any) {
	v.count++
	if v.count <= 256 { // only a few are shown, and a message may have any number
		v.texts = append(v.texts, fmt.Sprintf(format, args...))
	}
}

func (v *violations) err() error {
	slices.Sort(v.texts) // the order of the map does not show
	if more := v.count - maxProblems; more > 0 {
		v.texts = append(v.texts[:maxProblems], fmt.Sprintf("and %d more", more))
	}
	return fmt.Errorf("%w: %s", ErrIllegalMessage, strings.Join(v.texts, "; "))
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
