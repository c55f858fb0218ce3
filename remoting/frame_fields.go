package remoting

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/text/truncate"
)

// errBadHeader reports a missing or malformed header field or binary body. A server
// responds with SystemError, as RocketMQ does.
var errBadHeader = errors.New("bad header")

// errBadBody is errBadHeader for JSON bodies.
var errBadBody = errors.New("bad body")

// header reads a command's fields. It keeps the first error, after which numbers parse as
// zero.
//
// Differs: a malformed number is always an error. RocketMQ treats it as absent in some
// commands.
type header struct {
	fields Fields
	err    error

	// If letters is set, at indexes the one-letter fields, of which a send has many: 1 +
	// the index of the last field with that name.
	letters bool
	at      [26]uint16
}

func (h *header) get(name string) (value string, ok bool) {
	if !h.letters || len(name) != 1 || name[0]-'a' >= byte(len(h.at)) {
		return h.fields.Get(name)
	}
	i := h.at[name[0]-'a']
	if i == 0 {
		return "", false
	}
	return h.fields[i-1].Value, true
}

// lettered is header for a command whose fields have letters as names.
func (f *Frame) lettered() (h header) {
	h.fields, h.letters = f.Ext, true
	for i, x := range f.Ext {
		if len(x.Name) == 1 && x.Name[0]-'a' < byte(len(h.at)) {
			h.at[x.Name[0]-'a'] = uint16(i + 1)
		}
	}
	return h
}

func (h *header) fail(format string, args ...any) {
	if h.err == nil {
		h.err = fmt.Errorf("%w: %s", errBadHeader, fmt.Sprintf(format, args...))
	}
}

// text returns an optional field, "" if absent.
func (h *header) text(name string) string {
	value, _ := h.get(name)
	return value
}

// must returns a required field. It may be empty, because the handler has a better error
// for that.
func (h *header) must(name string) string {
	value, ok := h.get(name)
	if !ok {
		h.fail("the field %s is missing", name)
	}
	return value
}

// long returns a required number.
func (h *header) long(name string) int64 { return h.parse(name, h.must(name), 64) }

// int is long for 32 bits.
func (h *header) int(name string) int { return int(h.parse(name, h.must(name), 32)) }

// longOr returns a number that may be absent.
func (h *header) longOr(name string, def int64) int64 {
	if text := h.text(name); text != "" {
		return h.parse(name, text, 64)
	}
	return def
}

// intOr is longOr for 32 bits.
func (h *header) intOr(name string, def int) int {
	if text := h.text(name); text != "" {
		return int(h.parse(name, text, 32))
	}
	return def
}

func (h *header) parse(name, text string, bits int) int64 {
	if h.err != nil {
		return 0
	}
	n, err := strconv.ParseInt(text, 10, bits)
	if err != nil {
		h.fail("the field %s is %q, not a %d-bit integer", name, truncate.To(text, maxQuoted), bits)
		return 0
	}
	return n
}

// bool reports whether a field is "true", ignoring case.
func (h *header) bool(name string) bool { return strings.EqualFold(h.text(name), "true") }

// maxQuoted is how many bytes of an untrusted string an error repeats.
const maxQuoted = 64

func (f *Frame) put(name, value string)       { f.Ext = append(f.Ext, Field{name, value}) }
func (f *Frame) putLong(name string, n int64) { f.put(name, strconv.FormatInt(n, 10)) }
func (f *Frame) putInt(name string, n int)    { f.putLong(name, int64(n)) }
func (f *Frame) putBool(name string, v bool)  { f.put(name, strconv.FormatBool(v)) }
func (f *Frame) header() header               { return header{fields: f.Ext} }
func (f *Frame) body() (Value, error)         { return ParseBody(f.Body) }
func (f *Frame) putIfAny(name, value string) {
	if value != "" {
		f.put(name, value)
	}
}

// object reads a body that has to be an object.
func (f *Frame) object() (Value, error) {
	v, err := f.body()
	if err == nil && v.kind != kindObject {
		err = fmt.Errorf("%w: not a JSON object", errBadBody)
	}
	return v, err
}

// toMillis and fromMillis convert Unix milliseconds with 0 for the zero time.
func toMillis(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixMilli()
}

func fromMillis(ms int64) time.Time {
	if ms <= 0 {
		return time.Time{}
	}
	return time.UnixMilli(ms)
}

// toInstant and fromInstant convert Unix milliseconds with -1 for the zero time.
func toInstant(t time.Time) int64 {
	if t.IsZero() {
		return -1
	}
	return t.UnixMilli()
}

func fromInstant(ms int64) time.Time {
	if ms < 0 {
		return time.Time{}
	}
	return time.UnixMilli(ms)
}

// duration converts milliseconds, clamped between 0 and the longest Duration.
func duration(ms int64) time.Duration {
	const most = math.MaxInt64 / int64(time.Millisecond)
	return time.Duration(min(max(ms, 0), most)) * time.Millisecond
}
