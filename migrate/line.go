package migrate

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/pocketmq/pocketmq/internal/broker/topics"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/message"
)

// Limits of a line. JSON may take six bytes for one of the body.
const (
	maxLine   = 128 << 20
	maxQueues = 1024
	// maxList is the JSON of keys or properties, whose elements take far more memory than text.
	maxList = 8 * message.MaxPropertiesLength
)

// line is a message in JSON Lines. It has every field that `pocketmq consume --json` prints.
type line struct {
	Topic string `json:"topic"`

	// Where the message was read. Slot numbers that queue among the topic's Slots queues.
	Broker    string `json:"broker,omitempty"`
	Queue     *int   `json:"queue,omitempty"`
	Offset    *int64 `json:"offset,omitempty"`
	Slot      int    `json:"slot"`
	Slots     int    `json:"slots"`
	Compacted bool   `json:"compacted,omitempty"`

	MessageType string `json:"messageType,omitempty"` // of the topic
	Priorities  int    `json:"priorities,omitempty"`  // how many the topic has
	Priority    *int   `json:"priority,omitempty"`

	ID          string      `json:"id"`
	Tag         string      `json:"tag,omitempty"`
	Keys        keyList     `json:"keys,omitempty"`
	ShardingKey string      `json:"shardingKey,omitempty"`
	Properties  propertyMap `json:"properties,omitempty"`
	Reserved    propertyMap `json:"reserved,omitempty"` // properties without a field
	Flag        int32       `json:"flag,omitempty"`

	Born           timestamp `json:"born"`
	DeliverAt      timestamp `json:"deliverAt,omitzero"` // of a message that is still scheduled
	ReconsumeTimes int32     `json:"reconsumeTimes,omitempty"`
	LastError      string    `json:"lastError,omitempty"`
	Tombstone      bool      `json:"tombstone,omitempty"`

	// A target assigns new ones.
	Stored   timestamp `json:"stored,omitzero"`
	OffsetID string    `json:"offsetId,omitempty"`
	BornHost string    `json:"bornHost,omitempty"`

	Body       *string `json:"body,omitempty"` // if it is UTF-8
	BodyBase64 []byte  `json:"bodyBase64,omitempty"`
}

type (
	keyList     []string
	propertyMap map[string]string
)

func (k *keyList) UnmarshalJSON(text []byte) error {
	return unmarshalList(text, (*[]string)(k), len(*k))
}

func (p *propertyMap) UnmarshalJSON(text []byte) error {
	return unmarshalList(text, (*map[string]string)(p), len(*p))
}

// unmarshalList refuses what cannot fit in a message before it decodes that. A repeated field adds
// to the elements that into has.
func unmarshalList[T []string | map[string]string](text []byte, into *T, has int) error {
	if len(text) > maxList || has > message.MaxPropertiesLength {
		return fmt.Errorf("keys and properties take more than the maximum of %d bytes; move content to the body", message.MaxPropertiesLength)
	}
	return json.Unmarshal(text, into)
}

// timestamp is a time in RFC 3339. It also reads a space for the T, and a zone without its colon.
type timestamp struct{ time.Time }

func (t *timestamp) UnmarshalJSON(quoted []byte) error {
	text := strings.Trim(string(quoted), `"`)
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04:05Z0700"} {
		if parsed, err := time.Parse(layout, strings.Replace(text, " ", "T", 1)); err == nil || string(quoted) == "null" {
			t.Time = parsed.UTC()
			return nil
		}
	}
	return fmt.Errorf("the time %q is not like 2026-01-31T12:00:00Z", truncate.Name(text))
}

// lineOf converts a record, without its location.
func lineOf(rec record, from *cluster) (*line, error) {
	l := &line{
		Topic: rec.topic, ID: rec.id(), Flag: rec.Flag(), ReconsumeTimes: rec.ReconsumeTimes(),
		Born: timestamp{time.UnixMilli(rec.BornTime()).UTC()}, Stored: timestamp{time.UnixMilli(rec.StoreTime()).UTC()},
		Properties: make(map[string]string), Reserved: make(map[string]string),
	}
	if !utf8.Valid(rec.Properties()) {
		return nil, errors.New("its properties are not UTF-8")
	}
	for name, value := range message.Properties(string(rec.Properties())) {
		switch {
		case isControl(name), name == message.PropUniqKey:
		case name == message.PropTags:
			l.Tag = value
		case name == message.PropKeys:
			l.Keys = splitKeys(value)
		case name == message.PropShardingKey:
			l.ShardingKey = value
		case name == message.PropLastError:
			l.LastError = value
		case name == message.PropTombstone:
			l.Tombstone = value == "true"
		case message.IsReserved(name):
			l.Reserved[name] = from.stripNamespace(name, value)
		default:
			l.Properties[name] = value
		}
	}
	body, err := rec.Body(), error(nil)
	if rec.SysFlag()&message.FlagCompressed != 0 {
		body, err = from.codec.Inflate(body, rec.SysFlag(), maxLine/8)
	}
	if utf8.Valid(body) {
		l.Body = new(string(body))
	} else {
		l.BodyBase64 = body
	}
	return l, err
}

func (l *line) body() []byte {
	if l.Body != nil {
		return []byte(*l.Body)
	}
	return l.BodyBase64
}

func splitKeys(value string) []string {
	return strings.FieldsFunc(value, func(r rune) bool { return r == ' ' })
}

// parseLine returns nil for an empty line.
func parseLine(text []byte) (*line, error) {
	switch text = bytes.TrimSpace(bytes.TrimPrefix(text, []byte("\uFEFF"))); {
	case len(text) == 0:
		return nil, nil
	case bytes.HasPrefix(text, []byte{0xFF, 0xFE}), bytes.HasPrefix(text, []byte{0xFE, 0xFF}):
		return nil, errors.New("the text is UTF-16; convert it to UTF-8")
	case !utf8.Valid(text):
		return nil, errors.New("the text is not UTF-8; convert it, and put a binary body in bodyBase64")
	case text[0] != '{':
		return nil, fmt.Errorf("%q is not a JSON object; write one message on each line", truncate.To(string(text[:min(len(text), 40)]), 40))
	}
	l, d := new(line), json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	err := d.Decode(l)
	if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return nil, fmt.Errorf("the field %s cannot be the JSON %s", truncate.Name(wrong.Field), truncate.Name(wrong.Value))
	}
	if _, ok := errors.AsType[*json.SyntaxError](err); ok {
		return nil, fmt.Errorf("it is not valid JSON: %w", err)
	}
	if _, ok := errors.AsType[base64.CorruptInputError](err); ok {
		return nil, fmt.Errorf("bodyBase64: %w", err)
	}
	switch {
	case errors.Is(err, io.ErrUnexpectedEOF):
		return nil, errors.New("the JSON object does not end; the input is truncated, or a message spans several lines")
	case err != nil:
		return nil, errors.New(truncate.Message(strings.TrimPrefix(err.Error(), "json: ")))
	case d.InputOffset() != int64(len(text)):
		return nil, errors.New("text follows the JSON object; write one message on each line")
	}
	return l, l.check()
}

// check validates everything but the topic, which Import may replace.
func (l *line) check() error {
	switch {
	case l.Body != nil && l.BodyBase64 != nil:
		return errors.New("it has both body and bodyBase64")
	case len(l.body()) == 0 && !l.Tombstone && !(l.Compacted && l.Body != nil):
		return errors.New("it has no body: set body or bodyBase64")
	case l.Slots < 0 || l.Slots > maxQueues || l.Slot < 0 || l.Slot >= max(l.Slots, 1):
		return fmt.Errorf("slot %d of %d slots: the slot must be below slots, which is at most %d", l.Slot, l.Slots, maxQueues)
	case l.Queue != nil && *l.Queue < 0, l.ReconsumeTimes < 0:
		return errors.New("queue and reconsumeTimes must not be negative")
	case strings.ContainsAny(l.ID+l.LastError, "\x01\x02"):
		return errors.New("id and lastError must not contain the bytes 1 and 2")
	case l.MessageType != "" && !topics.IsMessageType(l.MessageType):
		return fmt.Errorf("messageType is %q, must be NORMAL, FIFO, DELAY, TRANSACTION, PRIORITY, LITE, MIXED or UNSPECIFIED", truncate.Name(l.MessageType))
	}
	if err := l.checkPriority(); err != nil {
		return err
	}
	for name, value := range l.Reserved {
		switch name {
		case message.PropUniqKey, message.PropTags, message.PropKeys, message.PropShardingKey, message.PropLastError, message.PropTombstone:
			return fmt.Errorf("the reserved property %s has a field of its own", name)
		}
		if !message.IsReserved(name) || isControl(name) || value == "" || strings.ContainsAny(name+value, "\x01\x02") {
			return fmt.Errorf("the reserved property %q cannot be set to %q", truncate.Name(name), truncate.Name(value))
		}
	}
	m := l.message()
	m.Topic, m.Body = "topic", []byte{0}
	return m.Validate()
}

func (l *line) message() *message.Message {
	return &message.Message{Tag: l.Tag, Keys: l.Keys, ShardingKey: l.ShardingKey, Properties: l.Properties, Tombstone: l.Tombstone}
}

// moveTo changes the line's topic. In an ordinary topic, a former retry or dead letter must not name
// its first topic, under which its next retry would arrive.
func (l *line) moveTo(topic string) {
	if topic != l.Topic && !message.HoldsCopies(topic) {
		delete(l.Reserved, message.PropRetryTopic)
		delete(l.Reserved, message.PropDLQOriginTopic)
	}
	l.Topic = topic
}

// clearHistory removes what earlier sends and deliveries have recorded. A message in a retry or
// dead-letter topic keeps its first topic, which consumers need.
func (l *line) clearHistory() {
	l.ReconsumeTimes, l.LastError = 0, ""
	for name := range l.Reserved {
		switch name {
		case message.PropRetryTopic, message.PropDLQOriginTopic:
			if !message.HoldsCopies(l.Topic) {
				delete(l.Reserved, name)
			}
		case message.PropOriginMessageID, message.PropDLQOriginMessage, message.PropFirstPopTime, message.PropConsumeStartTime,
			message.PropTransactionID, message.PropBornTimestamp, message.PropBornHost:
			delete(l.Reserved, name)
		}
	}
}

// compressFrom is the size from which producers compress a body.
const compressFrom = 4 << 10

// outgoing returns the message of a line that has an ID and a born time.
func (l *line) outgoing(to queue) (outgoing, error) {
	out := outgoing{born: l.Born.UnixMilli(), flag: l.Flag, attempts: l.ReconsumeTimes, body: l.body()}
	for name, value := range message.Properties(string(l.message().AppendProperties(nil, l.ID)) + message.EncodeProperties(l.Reserved)) {
		out.addProperty(name, value, to)
	}
	if l.LastError != "" {
		out.addProperty(message.PropLastError, l.LastError, to)
	}
	if len(out.body) >= compressFrom && len(out.body) <= message.DefaultInflateLimit { // consumers decompress no more
		packed, sysFlag, err := to.codec.Compress(nil, out.body, message.Zlib)
		if err != nil || len(packed) >= len(out.body) {
			return out, err
		}
		out.body, out.sysFlag = packed, sysFlag
	}
	return out, nil
}
