package remoting

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"unsafe"

	"github.com/pocketmq/pocketmq/internal/concurrency/bufpool"
	"github.com/pocketmq/pocketmq/protocol"
)

// MaxFrame is the maximum size of a frame in bytes, including its length prefix.
// Java: com.rocketmq.remoting.frameMaxLength.
const MaxFrame = 16 << 20

// maxHeader is the largest header that a server accepts, in bytes. A message's header is barely
// larger than its properties, 32 KiB. Clients accept more, because the response to a batch has an
// ID for each message.
//
// Differs: in RocketMQ a header may be as large as a frame.
const maxHeader = 1 << 20

// Version is the RocketMQ version in PocketMQ's frames. Java: MQVersion.CURRENT_VERSION.
const Version = protocol.ClientVersion

// Bits of Frame.Flag.
const (
	FlagResponse = 1 // the frame is the response to the request with the same Opaque
	FlagOneway   = 2 // the sender expects no response
)

// Serialize is the encoding of a frame's header. Java: SerializeType.
type Serialize byte

const (
	JSON   Serialize = 0
	Binary Serialize = 1 // Java: ROCKETMQ
)

// ErrBadFrame reports a malformed frame.
var ErrBadFrame = errors.New("bad remoting frame")

func badFrame(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrBadFrame, fmt.Sprintf(format, args...))
}

// Frame is one request or response. Java: RemotingCommand.
type Frame struct {
	Code      int32 // the request code, or the response code if FlagResponse is set
	Language  Language
	Version   int32 // the sender's RocketMQ version
	Opaque    int32 // pairs a response with its request
	Flag      int32
	Remark    string
	Ext       Fields
	Body      []byte // nil if empty
	Serialize Serialize

	// parts, if any, are sent in order in place of Body. They are read-only.
	parts [][]byte
	// release frees the memory of parts once they are copied for writing. It may be nil.
	release func()
	// buffer holds a large frame that was read. It may be nil.
	buffer *bufpool.Buffer
	// bodies limits the memory of decoded bodies. nil means no limit.
	bodies *bodies
	// missing is set by decoding: see binder.expect.
	missing string
}

// Response reports whether the frame is a response.
func (f *Frame) Response() bool { return f.Flag&FlagResponse != 0 }

// Oneway reports whether the sender expects no response.
func (f *Frame) Oneway() bool { return f.Flag&FlagOneway != 0 }

// Field is a named string in a frame's header.
type Field struct{ Name, Value string }

// Fields are the named strings in a frame's header. Java: extFields.
type Fields []Field

// Get returns the value of a field. If the name is repeated, the last value wins.
func (f Fields) Get(name string) (value string, ok bool) {
	for i := len(f) - 1; i >= 0; i-- {
		if f[i].Name == name {
			return f[i].Value, true
		}
	}
	return "", false
}

// size returns the approximate size of the frame in bytes.
func (f *Frame) size() int {
	n := 64 + len(f.Remark) + len(f.Body)
	for _, x := range f.Ext {
		n += len(x.Name) + len(x.Value) + 6
	}
	for _, p := range f.parts {
		n += len(p)
	}
	return n
}

// Append appends the frame's wire encoding to dst. It fails if the frame exceeds MaxFrame
// or does not fit its header encoding.
func (f *Frame) Append(dst []byte) ([]byte, error) {
	if f.parts == nil {
		dst, err := f.AppendHead(dst, len(f.Body))
		if err != nil {
			return dst, err
		}
		return append(dst, f.Body...), nil
	}
	size := 0
	for _, p := range f.parts {
		size += len(p)
	}
	dst, err := f.AppendHead(dst, size)
	if err != nil {
		return dst, err
	}
	for _, p := range f.parts {
		dst = append(dst, p...)
	}
	return dst, nil
}

// AppendHead is like Append, but omits the body. The caller must write a body of the given
// size next.
func (f *Frame) AppendHead(dst []byte, body int) ([]byte, error) {
	start := len(dst)
	out := append(dst, 0, 0, 0, 0, 0, 0, 0, 0)
	switch f.Serialize {
	case JSON:
		out = f.appendJSON(out)
	case Binary:
		var err error
		if out, err = f.appendBinary(out); err != nil {
			return dst, err
		}
	default:
		return dst, badFrame("unknown header encoding %d", f.Serialize)
	}
	head := len(out) - start - 8
	if total := 8 + head + body; total > MaxFrame || head >= 1<<24 {
		return dst, badFrame("%d bytes exceed the limit of %d", total, MaxFrame)
	}
	binary.BigEndian.PutUint32(out[start:], uint32(4+head+body))
	binary.BigEndian.PutUint32(out[start+4:], uint32(f.Serialize)<<24|uint32(head))
	return out, nil
}

// Length validates the first four bytes of a frame and returns the number of bytes that
// follow.
func Length(word [4]byte) (int, error) {
	n := binary.BigEndian.Uint32(word[:])
	if n < 4 || n > MaxFrame-4 {
		return 0, badFrame("the length is %d bytes, must be 4 to %d", int32(n), MaxFrame-4)
	}
	return int(n), nil
}

// splitHead validates the word after a frame's length, which holds the header's encoding and
// length. size is the number of bytes after the frame's length.
func splitHead(b []byte, size int) (form Serialize, head int, err error) {
	word := binary.BigEndian.Uint32(b)
	form, head = Serialize(word>>24), int(word&0xFFFFFF)
	switch {
	case head > size-4:
		err = badFrame("a header of %d bytes does not fit in a frame of %d", head, size)
	case form != JSON && form != Binary:
		err = badFrame("unknown header encoding %d", form)
	}
	return form, head, err
}

// Parse decodes a frame without its length prefix. Body shares b's memory, and everything
// else is copied.
func Parse(b []byte) (*Frame, error) {
	f := new(Frame)
	if err := f.parse(b, false); err != nil {
		return nil, err
	}
	return f, nil
}

// parse is Parse into an empty frame. own means that b is not shared and its bytes before the body
// are never modified. The strings of a small or bodiless frame then alias b too.
func (f *Frame) parse(b []byte, own bool) error {
	if len(b) < 4 {
		return badFrame("%d bytes are too short for a header", len(b))
	}
	form, head, err := splitHead(b, len(b))
	if err != nil {
		return err
	}
	f.Serialize = form
	var text string
	if own && (len(b) <= smallFrame || len(b) == 4+head) {
		text = unsafe.String(unsafe.SliceData(b[4:]), head)
	} else {
		text = string(b[4 : 4+head])
	}
	switch form {
	case JSON:
		err = f.parseJSON(text)
	case Binary:
		err = f.parseBinary(text)
	}
	if err != nil {
		return err
	}
	if body := b[4+head:]; len(body) > 0 {
		f.Body = body
	}
	if head > smallFrame && !f.Response() {
		f.own()
	}
	return nil
}

// own copies the strings of a request, so that a stored one, such as a client ID, does not
// pin a large header.
func (f *Frame) own() {
	f.Remark = strings.Clone(f.Remark)
	for i, x := range f.Ext {
		f.Ext[i] = Field{strings.Clone(x.Name), strings.Clone(x.Value)}
	}
}

// Read reads one frame. After an initial buffer, it allocates only as bytes arrive,
// whatever length the frame declares. It returns io.EOF if r ends between frames, and
// io.ErrUnexpectedEOF if r ends within one.
func Read(r io.Reader) (*Frame, error) {
	var word [4]byte
	if _, err := io.ReadFull(r, word[:]); err != nil {
		return nil, err
	}
	n, err := Length(word)
	if err != nil {
		return nil, err
	}
	b, err := readPieces(r, n, firstPiece, growNew, func() error { return nil })
	if err != nil {
		return nil, err
	}
	return Parse(b)
}

// piece is the most that is allocated for a frame before more of it has arrived.
const piece = 64 << 10

// growFunc returns size bytes that begin with a copy of b.
type growFunc func(b []byte, size int) []byte

func growNew(b []byte, size int) []byte {
	larger := make([]byte, size)
	copy(larger, b)
	return larger
}

// readPieces reads n bytes into a buffer that starts at first bytes and grows as data arrives. It
// calls large when a piece has arrived and more is expected.
func readPieces(r io.Reader, n, first int, grow growFunc, large func() error) ([]byte, error) {
	b := grow(nil, min(n, first))
	for at := 0; ; {
		m, err := io.ReadFull(r, b[at:])
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		if err != nil {
			return nil, err
		}
		at += m
		if at == n {
			return b, nil
		}
		if at == piece {
			if err := large(); err != nil {
				return nil, err
			}
		}
		b = grow(b, min(n, 4*len(b)))
	}
}

// framePool recycles frames and their field slices. It is safe for concurrent use. A
// nil pool allocates every frame.
type framePool struct{ pool sync.Pool }

// get returns an empty frame.
func (p *framePool) get() *Frame {
	if p == nil {
		return new(Frame)
	}
	if f, ok := p.pool.Get().(*Frame); ok {
		return f
	}
	return &Frame{Ext: make(Fields, 0, usualFields)}
}

// put recycles f, which must not be used again. Its strings and body stay valid.
func (p *framePool) put(f *Frame) {
	if p == nil || cap(f.Ext) > 2*usualFields {
		return
	}
	clear(f.Ext)
	*f = Frame{Ext: f.Ext[:0]}
	p.pool.Put(f)
}
