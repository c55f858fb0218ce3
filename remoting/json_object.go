package remoting

import (
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/message"
)

// object binds the members of a JSON object, as binder does the fields of a header. A
// layout lists the members in wire order, and both encodes and decodes them.
//
// Decoding is lenient unless the layout calls strict. A number or flag that is absent or
// malformed keeps its value, so a layout sets defaults first. A member bound to new(x)
// is written as x and ignored when decoding.
type object struct {
	b        *binder
	decoding bool

	w *writer // only when encoding

	// Only when decoding.
	v       Value
	checked *members // set by strict
}

// strict returns o with checks: a malformed integer or list of objects is an error, also
// in nested objects.
func (o object) strict() object {
	if o.decoding {
		o.checked = &o.b.strict
	}
	return o
}

// bind applies a layout to a nested object: v when decoding, or the next one written.
func (o object) bind(v Value, layout func(object)) {
	o.v = v
	if o.decoding {
		layout(o)
		return
	}
	o.w.open('{')
	layout(o)
	o.w.close('}')
}

// has reports whether a member is there: present when encoding, not null when decoding.
func (o object) has(name string, present bool) bool {
	return !o.decoding && present || !o.v.Get(name).Null()
}

// alias returns name, or other when decoding an object without that member.
func (o object) alias(name, other string) string {
	if o.has(name, true) {
		return name
	}
	return other
}

// member binds a member through a pair of functions.
func member[T any](o object, name string, v *T, write func(*writer, string, T), read func(Value) T) {
	if o.decoding {
		*v = read(o.v.Get(name))
	} else {
		write(o.w, name, *v)
	}
}

// enum binds a value that is a string on the wire.
func enum[T any](o object, name string, v *T, format func(T) string, parse func(string) T) {
	member(o, name, v, func(w *writer, name string, v T) { w.text(name, format(v)) }, func(v Value) T { return parse(v.Text()) })
}

func (o object) text(name string, v *string, p ...presence) {
	if o.decoding || *v != "" || !slices.Contains(p, omitZero) {
		member(o, name, v, (*writer).text, Value.Text)
	}
}

func (o object) bool(name string, v *bool) {
	member(o, name, v, (*writer).bool, func(m Value) bool { return m.Bool(*v) })
}

func (o object) long(name string, v *int64) {
	if o.checked != nil {
		*v = o.checked.long(o.v, name, *v)
	} else {
		member(o, name, v, (*writer).int, func(m Value) int64 { return m.Int(*v) })
	}
}

// integer binds a number of 32 bits.
func integer[T ~int | ~int32](o object, name string, v *T) {
	switch {
	case !o.decoding:
		o.w.int(name, int64(*v))
	case o.checked != nil:
		*v = T(o.checked.int(o.v, name, int(*v)))
	default:
		*v = T(o.v.Get(name).int32(int(*v)))
	}
}

func (o object) int(name string, v *int)        { integer(o, name, v) }
func (o object) float(name string, v *float64)  { member(o, name, v, (*writer).float, Value.float) }
func (o object) texts(name string, v *[]string) { member(o, name, v, (*writer).texts, textsOf) }
func (o object) emptyObject(name string)        { o.object(name, func(object) {}) }

// converted binds a value that is a number on the wire, 0 if absent.
func converted[T any](o object, name string, v *T, encode func(T) int64, decode func(int64) T) {
	member(o, name, v, func(w *writer, name string, v T) { w.int(name, encode(v)) }, func(v Value) T { return decode(v.Int(0)) })
}

func (o object) time(name string, v *time.Time) { converted(o, name, v, toMillis, fromMillis) }

func (o object) duration(name string, v *time.Duration) {
	converted(o, name, v, time.Duration.Milliseconds, duration)
}

// object binds a nested object. An absent one decodes like an empty one.
func (o object) object(name string, layout func(object)) {
	if !o.decoding {
		o.w.name(name)
	}
	o.bind(o.v.Get(name), layout)
}

// nested is object.object for the layout of a type.
func nested[T any](o object, name string, v *T, layout func(object, *T)) {
	o.object(name, func(o object) { layout(o, v) })
}

// list binds a list of objects. Decoding appends to *items.
func list[T any](o object, name string, items *[]T, layout func(object, *T)) {
	if !o.decoding {
		o.w.list(name)
		for i := range *items {
			o.bind(Value{}, func(o object) { layout(o, &(*items)[i]) })
		}
		o.w.close(']')
		return
	}
	if o.checked != nil {
		o.checked.objects(o.v, name)
	}
	for _, o.v = range o.v.Get(name).List() {
		layout(o, appendZero(items))
	}
}

func appendZero[T any](items *[]T) *T {
	*items = append(*items, *new(T))
	return &(*items)[len(*items)-1]
}

// byName binds a slice to an object keyed by a field of its items. When decoding, the key
// overrides the member that repeats it.
func byName[T any](o object, name string, items *[]T, key func(*T) *string, layout func(object, *T)) {
	o.object(name, func(o object) {
		for i := 0; !o.decoding && i < len(*items); i++ {
			nested(o, *key(&(*items)[i]), &(*items)[i], layout)
		}
		o.v.Each(func(name, v Value) {
			item := appendZero(items)
			o.bind(v, func(o object) { layout(o, item) })
			*key(item) = name.Text()
		})
	})
}

// byQueue binds a slice to an object keyed by queue: see writer.queueName. key returns
// the fields of an item that name its queue. Decoding sorts the items by them.
func byQueue[T any](o object, name string, items *[]T, key func(*T) (broker, topic *string, id *int), layout func(object, *T)) {
	queueAt := func(item *T) message.Queue {
		broker, topic, id := key(item)
		return message.Queue{BrokerName: *broker, Topic: *topic, QueueID: *id}
	}
	o.object(name, func(o object) {
		for i := 0; !o.decoding && i < len(*items); i++ {
			o.w.queueName(queueAt(&(*items)[i]))
			o.bind(Value{}, func(o object) { layout(o, &(*items)[i]) })
		}
		o.v.Each(func(name, v Value) {
			item, q := appendZero(items), queueOf(name)
			broker, topic, id := key(item)
			*broker, *topic, *id = q.BrokerName, q.Topic, q.QueueID
			o.bind(v, func(o object) { layout(o, item) })
		})
	})
	sortDecoded(o, *items, func(a, b T) int { return queueAt(&a).Compare(queueAt(&b)) })
}

// mapping binds a map, written in the order of its keys. entry binds one member. Decoding
// allocates the map for its first entry.
func mapping[V any](o object, name string, m *map[string]V, entry func(o object, key string, v *V)) {
	o.object(name, func(o object) {
		if !o.decoding {
			for _, key := range sortedKeys(*m) {
				entry(o, key, new((*m)[key]))
			}
		}
		o.v.Each(func(key, value Value) {
			if *m == nil {
				*m = make(map[string]V)
			}
			var v V
			o.v = Value{kind: kindObject, items: []Value{key, value}} // Get is linear and ignores case
			entry(o, key.Text(), &v)
			(*m)[key.Text()] = v
		})
	})
}

// sortDecoded sorts items, only when decoding.
func sortDecoded[T any](o object, items []T, compare func(a, b T) int) {
	if o.decoding {
		slices.SortStableFunc(items, compare)
	}
}

// queue is the layout of a queue. Java: MessageQueue.
func queue(o object, q *message.Queue) {
	o.text("brokerName", &q.BrokerName)
	o.int("queueId", &q.QueueID)
	o.text("topic", &q.Topic)
}

func queueOf(v Value) (q message.Queue) {
	queue(object{decoding: true, v: v}, &q)
	return q
}

// queueName writes a queue as an object key. That is not valid JSON, but fastjson
// writes it and RocketMQ's tools expect it.
func (w *writer) queueName(q message.Queue) {
	object{w: w}.bind(Value{}, func(o object) { queue(o, &q) })
	w.colon()
}
