package message

import (
	"slices"

	"github.com/pocketmq/pocketmq/internal/concurrency/bufpool"
)

// textChunk is the size of the allocations that the strings of an ExtBuffer's messages share.
const textChunk = 4 << 10

// ExtBuffer decodes records into memory that it reuses. Its messages, with their Body, Keys and
// Properties, are valid until Reset. Strings are never overwritten, but one may retain 4 KiB.
//
// The zero value is ready to use. It must not be copied or used concurrently.
type ExtBuffer struct {
	decoder decoder
	exts    []*reusedExt
	used    int    // of exts
	bodies  []byte // the newest array; earlier messages may point to smaller ones
}

type reusedExt struct {
	keyedExt
	// The message's own fields, which its user may have replaced since.
	properties map[string]string
	body       []byte
}

// Decode is like c.DecodeExt. It allocates only for strings, several keys and decompression,
// once the buffer has grown.
func (b *ExtBuffer) Decode(c *Codec, rec []byte, brokerName, topic string) (*Ext, error) {
	var at places
	v, err := at.parse(rec)
	if err != nil {
		return nil, err
	}
	if b.used == len(b.exts) {
		b.exts = append(b.exts, new(reusedExt))
	}
	e, d := b.exts[b.used], &b.decoder
	b.used++
	if body := v[at.body:at.bodyEnd]; len(body) > 0 && v.SysFlag()&FlagCompressed == 0 {
		from := len(b.bodies)
		b.bodies = append(b.bodies, body...)
		e.Body = slices.Clip(b.bodies[from:])
	}
	if n := textSize(v, &at) + len(c.originOf(brokerName)); n > d.text.Cap()-d.text.Len() {
		d.text.Reset()
		d.text.Grow(max(n, textChunk))
	}
	d.codec = c
	d.brokerName = brokerName
	d.topic = topic
	e.Properties = e.properties
	if err := d.decode(&e.keyedExt, v, &at); err != nil {
		return nil, err
	}
	e.properties, e.body = e.Properties, e.Body
	if len(e.Properties) == 0 {
		e.Properties = nil
	}
	return &e.Ext, nil
}

// Reset releases all messages for reuse and zeroes them. Under the race detector it also fills
// their bodies with 0xDB.
func (b *ExtBuffer) Reset() {
	for _, e := range b.exts[:b.used] {
		bufpool.Poison(e.body)
		clear(e.properties)
		e.keyedExt, e.body = keyedExt{}, nil
	}
	b.used, b.bodies = 0, b.bodies[:0]
}
