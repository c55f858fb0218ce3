package message

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"net/netip"
	"strings"
)

// appendUpperHex appends b as upper-case hex digits. len(b) must be even.
func appendUpperHex(dst, b []byte) []byte {
	for ; len(b) >= 4; b = b[4:] {
		dst = binary.BigEndian.AppendUint64(dst, upperHex(binary.BigEndian.Uint32(b)))
	}
	if len(b) == 2 {
		dst = binary.BigEndian.AppendUint32(dst, uint32(upperHex(uint32(binary.BigEndian.Uint16(b)))))
	}
	return dst
}

// upperHex returns the eight hex digits of n, the first in the highest byte.
// All digits are made at once: it spreads the half bytes and then adds to
// each what makes it a digit or a letter.
func upperHex(n uint32) uint64 {
	x := uint64(n)
	x = (x<<16 | x) & 0x0000FFFF0000FFFF
	x = (x<<8 | x) & 0x00FF00FF00FF00FF
	x = (x<<4 | x) & 0x0F0F0F0F0F0F0F0F
	over9 := (x + 0x0606060606060606) >> 4 & 0x0101010101010101
	return x + 0x3030303030303030 + over9*('A'-'9'-1)
}

// OffsetMsgID returns the ID by which tools look up a message: the store host and the
// position in upper-case hex. It has 32 characters, or 56 with an IPv6 host. It identifies
// a log position, so it is unique only while that log exists.
// Java: MessageDecoder.createMessageId.
func OffsetMsgID(host netip.AddrPort, position int64) string {
	var text [2 * (hostV6 + 8)]byte
	return string(appendOffsetMsgID(text[:0], host, position))
}

// OffsetMsgIDs returns the comma-separated IDs of n consecutive records, starting at
// position. n must be at least 1.
func OffsetMsgIDs(host netip.AddrPort, position int64, n int) string {
	var text [2*(hostV6+8) + 1]byte
	id := appendOffsetMsgID(append(text[:0], ','), host, position)
	var b strings.Builder
	b.Grow(n*len(id) - 1)
	b.Write(id[1:])
	for next := uint64(position) + 1; next < uint64(position)+uint64(n); next++ {
		binary.BigEndian.PutUint64(id[len(id)-16:], upperHex(uint32(next>>32)))
		binary.BigEndian.PutUint64(id[len(id)-8:], upperHex(uint32(next)))
		b.Write(id)
	}
	return b.String()
}

func appendOffsetMsgID(dst []byte, host netip.AddrPort, position int64) []byte {
	var raw [hostV6 + 8]byte
	rest := putHost(raw[:], host, isV6(host.Addr()))
	binary.BigEndian.PutUint64(rest, uint64(position))
	return appendUpperHex(dst, raw[:len(raw)-len(rest)+8])
}

// ParseOffsetMsgID returns the host and position in an ID from OffsetMsgID. It accepts
// lower-case hex. A malformed ID fails with ErrBadID.
// Java: MessageDecoder.decodeMessageId.
//
// Differs: Java reads a non-hex character as F and returns the wrong host.
func ParseOffsetMsgID(id string) (netip.AddrPort, int64, error) {
	var raw [hostV6 + 8]byte
	n := len(id) / 2
	if len(id) != 2*(hostV4+8) && len(id) != 2*(hostV6+8) {
		return netip.AddrPort{}, 0, fmt.Errorf("%w: %.64q has %d characters, but an offset message ID has 32, or 56 with an IPv6 host", ErrBadID, id, len(id))
	}
	if _, err := hex.Decode(raw[:n], []byte(id)); err != nil {
		return netip.AddrPort{}, 0, fmt.Errorf("%w: %q is not hexadecimal", ErrBadID, id)
	}
	port := binary.BigEndian.Uint32(raw[n-12:])
	if port > 0xFFFF {
		return netip.AddrPort{}, 0, fmt.Errorf("%w: %q has the invalid port %d", ErrBadID, id, port)
	}
	addr, _ := netip.AddrFromSlice(raw[:n-12]) // 4 or 16 bytes: never fails
	return netip.AddrPortFrom(addr, uint16(port)), int64(binary.BigEndian.Uint64(raw[n-8:])), nil
}
