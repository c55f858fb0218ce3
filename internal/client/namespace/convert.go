package namespace

import (
	"bytes"
	"encoding/binary"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// renamer converts a topic or group name. It reports false for one outside the namespace.
type renamer func(string) (string, bool)

// convert returns a request or response with all its names converted, and without the list
// elements that are outside the namespace. It does not modify its argument.
//
// Names are found by the names of their fields, so that a new command needs no code here.
func convert[T any](r renamer, v T) T {
	r.value(reflect.ValueOf(&v).Elem(), "")
	return v
}

// holdsName reports whether the strings in a field of package protocol are topics or groups.
func holdsName(field string) bool {
	switch field {
	case "Topic", "Topics", "Group", "Groups", "ProducerGroup", "ConsumerGroup", "Producers", "From", "To":
		return true
	}
	return false
}

// value converts v in place, after copying whatever it points to. It reports false if a name
// in v, other than in a list, is outside the namespace.
func (r renamer) value(v reflect.Value, field string) (inside bool) {
	switch v.Kind() {
	case reflect.String:
		if field == "Properties" {
			v.SetString(r.properties(v.String()))
		} else if holdsName(field) {
			return r.text(v)
		}
	case reflect.Struct:
		return r.fields(v)
	case reflect.Interface:
		if !v.IsNil() {
			own := copyOf(v.Elem())
			defer v.Set(own)
			return r.value(own, field)
		}
	case reflect.Pointer:
		if !v.IsNil() {
			v.Set(copyOf(v.Elem()).Addr())
			return r.value(v.Elem(), field)
		}
	case reflect.Slice:
		r.list(v, field)
	case reflect.Map:
		r.table(v, field)
	}
	return true
}

func (r renamer) text(v reflect.Value) bool {
	name, inside := r(v.String())
	v.SetString(name)
	return inside
}

func (r renamer) fields(v reflect.Value) bool {
	inside := true
	for i := range v.NumField() {
		if f := v.Field(i); f.CanSet() {
			inside = r.value(f, v.Type().Field(i).Name) && inside
		}
	}
	orderKey := func(namespace string) bool {
		return namespace != protocol.NamespaceOrderTopic || r.text(v.FieldByName("Key"))
	}
	switch s := v.Addr().Interface().(type) {
	case *protocol.GroupConfig:
		s.Attributes = maps.Clone(s.Attributes)
		for key, value := range s.Attributes {
			if strings.TrimPrefix(key, "+") == lite.AttrParent {
				s.Attributes[key], _ = r(value)
			}
		}
		return r.text(v.FieldByName("Name"))
	case *protocol.TopicConfig:
		return r.text(v.FieldByName("Name"))
	case *protocol.PutKVConfigRequest:
		return orderKey(s.Namespace)
	case *protocol.GetKVConfigRequest:
		return orderKey(s.Namespace)
	case *protocol.DeleteKVConfigRequest:
		return orderKey(s.Namespace)
	case *protocol.SendMessageRequest:
		if s.Batch {
			s.Body = r.batch(s.Body)
		}
	}
	return inside
}

func (r renamer) list(v reflect.Value, field string) {
	switch elem := v.Type().Elem().Kind(); {
	case v.Len() == 0:
	case elem == reflect.Uint8:
		if field == "Record" || field == "Records" {
			v.SetBytes(r.appendRecord(make([]byte, 0, v.Len()), v.Bytes(), new(renamed)))
		}
	case elem == reflect.Struct, elem == reflect.Slice, holdsName(field):
		own, n := reflect.MakeSlice(v.Type(), v.Len(), v.Len()), 0
		for i := range v.Len() {
			own.Index(n).Set(v.Index(i))
			if r.value(own.Index(n), field) {
				n++
			}
		}
		v.Set(own.Slice(0, n))
	}
}

func (r renamer) table(v reflect.Value, field string) {
	if v.Len() == 0 {
		return
	}
	if field == "Status" || field == "RequestModes" { // keyed by topic
		field = "Topic"
	}
	own := reflect.MakeMapWithSize(v.Type(), v.Len())
	for key, elem := range v.Seq2() {
		key, elem = copyOf(key), copyOf(elem)
		if r.value(key, field) && r.value(elem, "") {
			own.SetMapIndex(key, elem)
		}
	}
	v.Set(own)
}

// copyOf returns a settable shallow copy of v.
func copyOf(v reflect.Value) reflect.Value {
	own := reflect.New(v.Type()).Elem()
	own.Set(v)
	return own
}

// namingProperties returns the properties whose values are topics or groups.
func namingProperties() [4]string {
	return [...]string{message.PropRetryTopic, message.PropRealTopic, message.PropProducerGroup, message.PropInnerMultiDispatch}
}

// properties converts the names in a message's properties.
func (r renamer) properties(text string) string {
	out, changed := make([]byte, 0, 512), false
	for name, value := range message.Properties(text) {
		if naming := namingProperties(); slices.Contains(naming[:], name) {
			names := strings.Split(value, ",")
			for i := range names {
				names[i], _ = r(names[i])
			}
			value, changed = strings.Join(names, ","), true
		}
		out = message.AppendProperty(out, name, value)
	}
	if !changed {
		return text
	}
	return string(out)
}

// batch converts the light queues of a batch's messages.
func (r renamer) batch(body []byte) []byte {
	if !bytes.Contains(body, []byte(message.PropInnerMultiDispatch)) {
		return body
	}
	out := make([]byte, 0, len(body))
	for item, err := range message.BatchItems(body) {
		if err != nil {
			return body // the broker refuses it
		}
		out = message.AppendBatch(out, item.Flag, item.Body, r.properties(string(item.Properties)))
	}
	return out
}

// renamed is a topic before and after its conversion.
type renamed struct{ from, to string }

// appendRecord appends a stored record with its topic and properties converted. Names only get
// shorter in this direction, so their length fields suffice. last caches the previous topic.
func (r renamer) appendRecord(out, raw []byte, last *renamed) []byte {
	v, err := message.ParseView(raw)
	if err != nil {
		return append(out, raw...) // its reader reports that
	}
	topic, props := v.Topic(), v.Properties()
	if string(topic) != last.from {
		last.from = string(topic)
		last.to, _ = r(last.from)
	}
	start := len(out)
	out = append(out, v[:len(v)-len(props)-2-len(topic)]...)
	if v.Magic() == message.MagicV2 {
		binary.BigEndian.PutUint16(out[len(out)-2:], uint16(len(last.to)))
	} else {
		out[len(out)-1] = byte(len(last.to))
	}
	for _, name := range namingProperties() {
		if bytes.Contains(props, []byte(name)) {
			props = []byte(r.properties(string(props)))
			break
		}
	}
	out = append(binary.BigEndian.AppendUint16(append(out, last.to...), uint16(len(props))), props...)
	binary.BigEndian.PutUint32(out[start:], uint32(len(out)-start))
	return append(out, raw[len(v):]...)
}
