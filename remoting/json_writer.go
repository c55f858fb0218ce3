package remoting

import (
	"cmp"
	"maps"
	"slices"
	"strconv"

	"github.com/pocketmq/pocketmq/message"
)

// writer writes a JSON body without spaces, because the Go client splits some bodies with string
// operations and keeps spaces. It inserts commas automatically.
type writer struct{ b []byte }

// next writes a comma, except before the first item in brackets and after a name.
func (w *writer) next() {
	if n := len(w.b); n > 0 {
		switch w.b[n-1] {
		case '{', '[', ':':
		default:
			w.b = append(w.b, ',')
		}
	}
}

func (w *writer) open(bracket byte) {
	w.next()
	w.b = append(w.b, bracket)
}

func (w *writer) close(bracket byte) { w.b = append(w.b, bracket) }

// colon ends a name that is not a string.
func (w *writer) colon() { w.b = append(w.b, ':') }

func (w *writer) name(s string) {
	w.item(s)
	w.colon()
}

func (w *writer) item(s string) {
	w.next()
	w.b = appendQuoted(w.b, s)
}

func (w *writer) number(n int64) {
	w.next()
	w.b = strconv.AppendInt(w.b, n, 10)
}

func (w *writer) text(name, s string) {
	w.name(name)
	w.item(s)
}

func (w *writer) int(name string, n int64) {
	w.name(name)
	w.number(n)
}

// float writes a finite number.
func (w *writer) float(name string, f float64) {
	w.name(name)
	w.b = strconv.AppendFloat(w.b, f, 'f', -1, 64)
}

func (w *writer) bool(name string, v bool) {
	w.name(name)
	w.b = strconv.AppendBool(w.b, v)
}

func (w *writer) object(name string) {
	w.name(name)
	w.open('{')
}

// textMap writes an object of strings, sorted by key.
func (w *writer) textMap(name string, m map[string]string) {
	w.object(name)
	for _, key := range sortedKeys(m) {
		w.text(key, m[key])
	}
	w.close('}')
}

func textMapOf(v Value) map[string]string {
	m := make(map[string]string, v.Len())
	v.Each(func(name, value Value) { m[name.Text()] = value.Text() })
	return m
}

func (w *writer) list(name string) {
	w.name(name)
	w.open('[')
}

// texts writes a list of strings, [] for none.
func (w *writer) texts(name string, items []string) {
	w.list(name)
	for _, s := range items {
		w.item(s)
	}
	w.close(']')
}

// writeNumbers writes a list of integers, [] for none.
func writeNumbers[T int | int32 | int64](w *writer, name string, items []T) {
	w.list(name)
	for _, n := range items {
		w.number(int64(n))
	}
	w.close(']')
}

// itemsOf converts the items of a list. It returns nil for none.
func itemsOf[T any](v Value, convert func(Value) T) []T {
	var items []T
	for _, item := range v.List() {
		items = append(items, convert(item))
	}
	return items
}

// textsOf returns the strings of a list.
func textsOf(v Value) []string { return itemsOf(v, Value.Text) }

// sortedQueues makes the encoding of a map deterministic.
func sortedQueues[V any](m map[message.Queue]V) []message.Queue {
	return slices.SortedFunc(maps.Keys(m), message.Queue.Compare)
}

// sortedKeys makes the encoding of a map deterministic.
func sortedKeys[K cmp.Ordered, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }
