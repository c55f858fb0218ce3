package statemark

import (
	"encoding/binary"

	"github.com/pocketmq/pocketmq/internal/rocketmq/originprops"
)

// Release returns a stored record as a client gets it: without its mark, and with its origin.
// It does not write to record.
func Release(record []byte, o originprops.Origin) []byte {
	one := [][]byte{record}
	ReleaseAll(one, o)
	return one[0]
}

// ReleaseAll is Release for each element of records. Their origins take one allocation.
func ReleaseAll(records [][]byte, o originprops.Origin) {
	var buf []byte
	for i := range records {
		r := Without(records[i])
		records[i] = r
		if o == "" {
			continue
		}
		props := r.Properties()
		if !o.AppliesTo(props) {
			continue
		}
		if buf == nil {
			size := 0
			for _, rest := range records[i:] {
				size += len(rest) + len(o)
			}
			buf = make([]byte, 0, size)
		}
		buf = append(append(buf, r...), o...)
		binary.BigEndian.PutUint32(buf, uint32(len(buf)))
		binary.BigEndian.PutUint16(buf[len(r)-len(props)-2:], uint16(len(props)+len(o)))
		records[i], buf = buf[:len(buf):len(buf)], buf[len(buf):]
	}
}
