package watermill

import (
	"fmt"
	"maps"
	"net/url"
	"strings"
	"time"

	"github.com/ThreeDotsLabs/watermill/components/delay"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/pocketmq/pocketmq"
)

// These property names are stored with messages, so they never change.
const (
	propUUID     = "_watermill_message_uuid"
	propMetadata = "_watermill_metadata" // other pairs, as a URL query
	propEmpty    = "_watermill_empty"    // the body is a placeholder, because brokers refuse an empty one
)

// escape returns a name in RocketMQ's alphabet.
func escape(name string) string {
	var out strings.Builder
	for _, c := range []byte(name) {
		letter := 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z'
		digit := '0' <= c && c <= '9'
		if letter || digit || strings.IndexByte("_-%|", c) >= 0 {
			out.WriteByte(c)
		} else {
			fmt.Fprintf(&out, "|%02X", c)
		}
	}
	return out.String()
}

func isValid(m pocketmq.Message) bool { return m.Validate() == nil }

func encode(topic string, msg *message.Message) (*pocketmq.Message, error) {
	m := &pocketmq.Message{Topic: escape(topic), Body: msg.Payload, Properties: make(map[string]string)}
	pairs, encoded := maps.Collect(maps.All(msg.Metadata)), url.Values{}
	pairs[propUUID] = msg.UUID
	for name, value := range pairs {
		if name != propMetadata && name != propEmpty && isValid(pocketmq.Message{Properties: map[string]string{name: value}}) {
			m.Properties[name] = value
		} else {
			encoded.Set(name, value)
		}
	}
	if len(encoded) > 0 {
		m.Properties[propMetadata] = encoded.Encode()
	}
	if keys := []string{msg.UUID}; isValid(pocketmq.Message{Keys: keys}) {
		m.Keys = keys
	}
	if len(m.Body) == 0 {
		m.Body, m.Properties[propEmpty] = []byte{0}, "true"
	}
	if until := msg.Metadata.Get(delay.DelayedUntilKey); until != "" {
		at, err := time.Parse(time.RFC3339, until)
		if err != nil {
			return nil, fmt.Errorf("%w: metadata %s: %w", pocketmq.ErrIllegalMessage, delay.DelayedUntilKey, err)
		}
		if at.After(time.Now()) { // a past time would only cost the message its order
			m.DeliverAt = at
		}
	}
	return m, nil
}

// decode gives a message from another producer its MsgID as the UUID.
func decode(m *pocketmq.MessageExt) *message.Message {
	msg := message.NewMessage(m.MsgID, m.Body)
	maps.Copy(msg.Metadata, m.Properties)
	if m.Properties[propEmpty] != "" {
		msg.Payload = nil
	}
	delete(msg.Metadata, propEmpty)
	delete(msg.Metadata, propMetadata)
	encoded, _ := url.ParseQuery(m.Properties[propMetadata]) // it returns the valid pairs
	for name := range encoded {
		msg.Metadata.Set(name, encoded.Get(name))
	}
	if uuid, ok := msg.Metadata[propUUID]; ok {
		msg.UUID = uuid
	}
	delete(msg.Metadata, propUUID)
	return msg
}
