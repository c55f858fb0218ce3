package remoting

import (
	"fmt"
	"math"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/pocketmq/pocketmq/internal/text/truncate"
)

// kind is the type of a JSON value.
type kind byte

const (
	kindNull kind = iota
	kindText
	kindBare // a number, true or false
	kindList
	kindObject
)

// Value is a leniently parsed JSON value. Object keys may be numbers or objects, because
// fastjson writes maps that way. The zero Value is null, and so is an absent member. The
// methods of a null Value return zero values or their defaults.
type Value struct {
	kind kind
	text string // of a string, number or boolean
	// A list's items, or an object's alternating names and values.
	items []Value
}

// maxValues bounds the values of one body: a body of 16 MiB must not become
// gigabytes.
const maxValues = 1 << 19

// yieldValues is the number of values after which the parser yields, so that large bodies cannot
// monopolize a processor.
const yieldValues = 1 << 10

// ParseBody parses a JSON body. An empty body is null.
func ParseBody(b []byte) (Value, error) {
	r := bodyReader{scanner: scanner{s: string(b), in: errBadBody}, own: len(b) > smallFrame}
	if r.peek() == 0 && r.i == len(r.s) {
		return Value{}, nil
	}
	v, err := r.value()
	if err == nil && (r.peek() != 0 || r.i < len(r.s)) {
		err = r.fail("trailing data after the body")
	}
	return v, err
}

type bodyReader struct {
	scanner
	count int
	own   bool // copy strings, so that a retained one does not pin the whole body
}

func (r *bodyReader) value() (v Value, err error) {
	r.count++
	if r.count > maxValues {
		return v, r.fail("too many values")
	}
	if r.count%yieldValues == 0 {
		runtime.Gosched()
	}
	switch r.peek() {
	case '"', '\'':
		v.kind = kindText
		v.text, err = r.quoted()
	case '[':
		v.kind = kindList
		err = r.each('[', ']', func() error {
			item, err := r.value()
			v.add(item)
			return err
		})
	case '{':
		v.kind = kindObject
		err = r.each('{', '}', func() error {
			name, err := r.value()
			if err != nil {
				return err
			}
			if !r.accept(':') {
				return r.fail("expected a colon after a name")
			}
			value, err := r.value()
			v.add(name, value)
			return err
		})
	default:
		v.kind = kindBare
		if v.text, err = r.bare(); v.text == "null" {
			v = Value{}
		}
	}
	if r.own && v.kind == kindText {
		v.text = strings.Clone(v.text)
	}
	return v, err
}

// add appends items. The capacity doubles, so the garbage never exceeds the list's own size.
func (v *Value) add(items ...Value) {
	if len(v.items)+len(items) > cap(v.items) {
		v.items = slices.Grow(v.items, max(len(items), len(v.items)))
	}
	v.items = append(v.items, items...)
}

// Get returns the member of an object with the given name. It prefers the last exact
// match, and falls back to a case-insensitive one.
func (v Value) Get(name string) Value {
	found := -1
	for i := 0; i < v.Len()*2; i += 2 {
		switch have := v.items[i].text; {
		case have == name:
			found = i
		case found < 0 && strings.EqualFold(have, name):
			found = i
		}
	}
	if found < 0 {
		return Value{}
	}
	return v.items[found+1]
}

// Null reports whether v is null or absent.
func (v Value) Null() bool { return v.kind == kindNull }

// Text returns the value of a string, the literal of a number or boolean, and "" for
// anything else.
func (v Value) Text() string { return v.text }

// Int returns the value of an integer, which may be quoted, or def if v is not one.
func (v Value) Int(def int64) int64 {
	if n, ok := parseInteger(v.text); ok {
		return n
	}
	return def
}

// int32 is Int for 32 bits. It returns def for a value out of range.
func (v Value) int32(def int) int {
	n := v.Int(int64(def))
	if n != int64(int32(n)) {
		return def
	}
	return int(n)
}

// float returns a finite number, or 0.
func (v Value) float() float64 {
	f, err := strconv.ParseFloat(v.text, 64)
	if err != nil || math.IsNaN(f) || math.IsInf(f, 0) {
		return 0
	}
	return f
}

// Bool reports whether v is true, quoted or not and in any case. It returns def for null,
// a list or an object.
func (v Value) Bool(def bool) bool {
	if v.kind != kindText && v.kind != kindBare {
		return def
	}
	return strings.EqualFold(v.text, "true")
}

// List returns the items of a list, or nil for another value. The slice is read-only.
func (v Value) List() []Value {
	if v.kind != kindList {
		return nil
	}
	return v.items
}

// Len returns the number of members of an object, or 0 for another value.
func (v Value) Len() int {
	if v.kind != kindObject {
		return 0
	}
	return len(v.items) / 2
}

// Each calls f for every member of an object, in input order.
func (v Value) Each(f func(name, value Value)) {
	for i := range v.Len() {
		f(v.items[2*i], v.items[2*i+1])
	}
}

// members reads members of a request body strictly: a malformed number is an error. An
// absent, null or empty member has its default, as in fastjson. It keeps the first
// error.
type members struct{ err error }

func (m *members) fail(format string, args ...any) {
	if m.err == nil {
		m.err = fmt.Errorf("%w: %s", errBadBody, fmt.Sprintf(format, args...))
	}
}

func (m *members) long(of Value, name string, def int64) int64 {
	return m.number(of, name, def, math.MinInt64, math.MaxInt64, 64)
}

// int is long for 32 bits.
func (m *members) int(of Value, name string, def int) int {
	return int(m.number(of, name, int64(def), math.MinInt32, math.MaxInt32, 32))
}

func (m *members) number(of Value, name string, def, low, high int64, bits int) int64 {
	v := of.Get(name)
	if v.Null() || v.kind == kindText && v.text == "" {
		return def
	}
	n, ok := parseInteger(v.text)
	if !ok || n < low || n > high {
		m.fail("%s is %q, not a %d-bit integer", name, truncate.To(v.written(), maxQuoted), bits)
		return def
	}
	return n
}

// objects returns the items of a list, each of which has to be an object.
func (m *members) objects(of Value, name string) []Value {
	list := of.Get(name)
	if list.kind != kindList && !list.Null() {
		m.fail("%s is not a list", name)
	}
	for i, item := range list.List() {
		if item.kind != kindObject {
			m.fail("item %d of %s is not an object", i, name)
		}
	}
	return list.List()
}

// written formats v for an error text.
func (v Value) written() string {
	switch v.kind {
	case kindList:
		return "[...]"
	case kindObject:
		return "{...}"
	}
	return v.text
}
