package message

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"net/netip"
	"sync/atomic"
	"time"
)

// UniqKey holds the fields of a unique key, the ID that a producer assigns to a message.
// Java: MessageClientIDSetter.
type UniqKey struct {
	IP      netip.Addr // the producer's address
	PID     uint16     // the low 16 bits of its process ID
	Loader  uint32     // distinguishes the producers of one process
	Millis  uint32     // since the start of the month, in the producer's local time
	Counter uint16
}

// Sizes in bytes of the parts of a unique key; the text has two characters a
// byte.
const (
	uniqTail = 2 + 4 + 4 + 2 // everything after the address
	uniqV4   = 4 + uniqTail
	uniqV6   = 16 + uniqTail
)

// AppendUniqKey appends a unique key in upper-case hex. It has 32 characters, or 56 with
// an IPv6 address. The zero address is written as 0.0.0.0.
// Java: MessageClientIDSetter.createUniqID.
func AppendUniqKey(dst []byte, ip netip.Addr, pid uint16, loader uint32, ms uint32, counter uint16) []byte {
	dst = appendUniqPrefix(dst, ip, pid, loader)
	return appendUniqSuffix(dst, uint64(ms)<<16|uint64(counter))
}

func appendUniqPrefix(dst []byte, ip netip.Addr, pid uint16, loader uint32) []byte {
	var raw [16 + 2 + 4]byte
	n := 4
	switch {
	case isV6(ip):
		v := ip.As16()
		n = copy(raw[:], v[:])
	case ip.IsValid():
		v := ip.Unmap().As4()
		copy(raw[:], v[:])
	}
	binary.BigEndian.PutUint16(raw[n:], pid)
	binary.BigEndian.PutUint32(raw[n+2:], loader)
	return appendUpperHex(dst, raw[:n+6])
}

// appendUniqSuffix appends (milliseconds, counter), one 48-bit number.
func appendUniqSuffix(dst []byte, n uint64) []byte {
	var raw [8]byte
	binary.BigEndian.PutUint64(raw[:], n)
	return appendUpperHex(dst, raw[2:])
}

// ParseUniqKey returns the fields of a unique key. It accepts lower-case hex, which the
// official Go client writes. Any other format fails with ErrBadID. A producer may use
// another format, so only diagnostic tools should parse keys.
func ParseUniqKey(id string) (UniqKey, error) {
	var raw [uniqV6]byte
	if len(id) != 2*uniqV4 && len(id) != 2*uniqV6 {
		return UniqKey{}, fmt.Errorf("%w: %.64q has %d characters, but a unique key has 32, or 56 with an IPv6 address", ErrBadID, id, len(id))
	}
	n := len(id) / 2
	if _, err := hex.Decode(raw[:n], []byte(id)); err != nil {
		return UniqKey{}, fmt.Errorf("%w: %q is not hexadecimal", ErrBadID, id)
	}
	be := binary.BigEndian
	ip, _ := netip.AddrFromSlice(raw[:n-uniqTail]) // 4 or 16 bytes: never fails
	tail := raw[n-uniqTail : n]
	return UniqKey{IP: ip, PID: be.Uint16(tail), Loader: be.Uint32(tail[2:]), Millis: be.Uint32(tail[6:]), Counter: be.Uint16(tail[10:])}, nil
}

// UniqKeyTime estimates when a unique key was created. A key holds only the time since the
// start of a month, so the result is the latest matching time before now, in now's time
// zone. It is wrong if the key is over a month old, or if its process had run for longer
// than that. A malformed key fails with ErrBadID.
// Java: MessageClientIDSetter.getNearlyTimeFromID.
func UniqKeyTime(id string, now time.Time) (time.Time, error) {
	key, err := ParseUniqKey(id)
	if err != nil {
		return time.Time{}, err
	}
	since := time.Duration(key.Millis) * time.Millisecond
	start := monthStart(now)
	if !start.Add(since).Before(now) {
		start = start.AddDate(0, -1, 0)
	}
	return start.Add(since), nil
}

func monthStart(t time.Time) time.Time {
	y, m, _ := t.Date()
	return time.Date(y, m, 1, 0, 0, 0, 0, t.Location())
}

// UniqKeys generates the unique keys of one producer. It is lock-free and safe for
// concurrent use.
//
// The milliseconds since the start of the month and a 16-bit counter form one 48-bit
// number. Each key gets max(previous + 1, now << 16), so a producer never repeats a key,
// even if the clock stops, steps back or enters a new month. The loader value
// distinguishes the producers of one process.
//
// Differs: Java restarts the milliseconds each month and has a separate counter, so its
// keys can repeat across months. After the end of a month, UniqKeys keeps counting from
// its last key, and the time in its keys is only a hint.
type UniqKeys struct {
	prefix string // hex of address, process and loader: the same in every key
	month  atomic.Pointer[month]
	last   atomic.Uint64 // the number in the newest key
}

// month caches the bounds of the month that the last key fell into.
type month struct {
	location   *time.Location
	start, end int64 // ms since 1970; end belongs to the next month
}

// NewUniqKeys returns a key generator for a producer at ip in process pid. loader
// distinguishes the producers of a process and should be random.
func NewUniqKeys(ip netip.Addr, pid uint16, loader uint32) *UniqKeys {
	return &UniqKeys{prefix: string(appendUniqPrefix(nil, ip, pid, loader))}
}

// Next returns a key that u has never returned before. As in Java, the start of the month
// is taken in now's time zone.
func (u *UniqKeys) Next(now time.Time) string {
	var text [2 * uniqV6]byte
	return string(u.AppendNext(text[:0], now))
}

// AppendNext is like Next, but appends the key to dst.
func (u *UniqKeys) AppendNext(dst []byte, now time.Time) []byte { return u.AppendMany(dst, now, 1) }

// AppendMany appends the next count keys, which all have the same length.
func (u *UniqKeys) AppendMany(dst []byte, now time.Time, count int) []byte {
	ms := now.UnixMilli()
	m := u.month.Load()
	if m == nil || ms < m.start || ms >= m.end || m.location != now.Location() {
		start := monthStart(now)
		m = &month{location: now.Location(), start: start.UnixMilli(), end: start.AddDate(0, 1, 0).UnixMilli()}
		u.month.Store(m)
	}
	first := u.advance(uint64(ms-m.start)<<16, uint64(max(count, 0)))
	for i := range count {
		dst = appendUniqSuffix(append(dst, u.prefix...), first+uint64(i))
	}
	return dst
}

// advance takes the next count numbers and returns the first, which is at least want.
func (u *UniqKeys) advance(want, count uint64) uint64 {
	for {
		last := u.last.Load()
		next := max(last+1, want)
		if u.last.CompareAndSwap(last, next+count-1) {
			return next
		}
	}
}
