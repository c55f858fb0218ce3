package remoting

import (
	"reflect"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/protocol"
)

// requestPtr is a pointer to a request Q whose response is an *R.
type requestPtr[Q, R any] interface {
	*Q
	protocol.RequestOf[R]
}

// define builds a command from the layouts of its request and response. A layout
// lists the fields in wire order, and both encodes and decodes them. response is nil
// if the response is empty.
func define[Q, R any, P requestPtr[Q, R]](s spec, request func(*binder, P), response func(*binder, *R)) *command[P, R] {
	if s.name == "" {
		s.name = strings.TrimSuffix(reflect.TypeFor[Q]().Name(), "Request")
	}
	if s.codes == nil {
		s.codes = []protocol.Code{P(new(Q)).Info().Code}
	}
	if response == nil {
		response = noFields[R]
	}
	return &command[P, R]{
		spec:          s,
		encodeRequest: func(q P, f *Frame) { request(&binder{f: f}, q) },
		decodeRequest: func(f *Frame) (P, error) { return decodeInto(P(new(Q)), f, request) },
		encodeResponse: func(at site, q P, r *R, f *Frame) {
			response(&binder{f: f, broker: at.broker, request: q, requestFrame: at.request}, r)
		},
		decodeResponse: func(f *Frame) (*R, error) { return decodeInto(new(R), f, response) },
	}
}

func decodeInto[P any](p P, f *Frame, layout func(*binder, P)) (P, error) {
	b := &binder{f: f, decoding: true, h: f.header()}
	layout(b, p)
	return p, b.h.err
}

// noFields is the layout of an empty request or response.
func noFields[T any](*binder, *T) {}

// binder copies values to a frame, or from it when decoding. Encoding must not modify
// the values, because callers share them. Decoding keeps the first error.
type binder struct {
	f        *Frame
	decoding bool

	// Only when decoding.
	h      header
	strict members // for body members that must be well-formed

	// Only when encoding a response.
	broker       string
	request      protocol.Request
	requestFrame *Frame // may be nil
}

// check records err unless there is an earlier error.
func (b *binder) check(err error) {
	if b.h.err == nil {
		b.h.err = err
	}
}

// presence says when a header field may be absent. The default is never.
type presence byte

const (
	optional presence = iota + 1 // always written; if absent or empty, decoding keeps the value
	omitZero                     // like optional, but not written if zero
)

func bind[T comparable](b *binder, name string, v *T, p []presence, get func(string) T, put func(string, T)) {
	var zero T
	required := len(p) == 0
	if b.decoding {
		if required || b.h.text(name) != "" {
			*v = get(name)
		}
	} else if required || p[0] != omitZero || *v != zero {
		put(name, *v)
	}
}

func (b *binder) text(name string, v *string, p ...presence) { bind(b, name, v, p, b.h.must, b.f.put) }
func (b *binder) int(name string, v *int, p ...presence)     { bind(b, name, v, p, b.h.int, b.f.putInt) }

func (b *binder) long(name string, v *int64, p ...presence) {
	bind(b, name, v, p, b.h.long, b.f.putLong)
}

// bool binds a flag. Flags are never required.
func (b *binder) bool(name string, v *bool, p ...presence) {
	bind(b, name, v, p, b.h.bool, b.f.putBool)
}

// time binds a time as the number that encode and decode convert it to and from.
func (b *binder) time(name string, v *time.Time, encode func(time.Time) int64, decode func(int64) time.Time, p ...presence) {
	ms := encode(*v)
	b.long(name, &ms, p...)
	decoded(b, v, decode(ms))
}

// constant writes a field that RocketMQ expects and we do not read.
func (b *binder) constant(name, value string) { b.text(name, &value, optional) }

// expect notes the absence of a field that only RocketMQ requires. The handler decides on it.
func (b *binder) expect(name string, present bool) {
	if b.decoding && !present {
		b.f.missing = name
	}
}

// oneway reads the frame's flag. command.encode writes it.
func (b *binder) oneway(v *bool) { decoded(b, v, b.f.Oneway()) }

// decoded sets *v, only when decoding. A layout binds a local variable for a field
// whose wire form differs, and converts it back with decoded.
func decoded[T any](b *binder, v *T, value T) {
	if b.decoding {
		*v = value
	}
}

// bytes binds a raw body.
func (b *binder) bytes(v *[]byte) {
	if b.decoding {
		*v = b.f.Body
	} else {
		b.f.Body = *v
	}
}

// object binds a body that must be a JSON object.
func (b *binder) object(layout func(object)) { b.body(b.f.object, layout) }

// body binds a JSON body. parse is Frame.object, or Frame.body if the body may be empty.
func (b *binder) body(parse func() (Value, error), layout func(object)) {
	if !b.decoding {
		var w writer
		object{b: b, w: &w}.bind(Value{}, layout)
		b.f.Body = w.b
		return
	}
	if b.h.err != nil {
		return
	}
	v, err := parse()
	if err == nil {
		layout(object{b: b, decoding: true, v: v})
		err = b.strict.err
	}
	b.check(err)
}

// irregular binds a JSON object whose encoding and decoding differ too much for a layout.
func (b *binder) irregular(write func(*writer), read func(Value)) {
	b.object(func(o object) {
		if o.decoding {
			read(o.v)
		} else {
			write(o.w)
		}
	})
}

// requestInfo describes the request whose response is encoded. It is zero when decoding.
func (b *binder) requestInfo() protocol.Info {
	if b.decoding {
		return protocol.Info{}
	}
	return b.request.Info()
}
