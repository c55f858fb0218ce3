package table

import (
	"hash/maphash"
	"iter"
)

// record is a key's latest record in one queue. It takes 64 bytes. Only next is ever modified.
type record struct {
	next       *record // in its bucket
	key, value string
	queue      *reader
	offset     int64
	rank       int64 // see rankOf
}

// index is a hash set of records by key and queue. It takes 4 to 16 bytes per record. A Go map
// would take up to three times as much with the records, and never shrinks.
type index struct {
	seed    maphash.Seed
	buckets []*record // a power of two
	len     int
}

const minBuckets = 8

func newIndex() *index { return &index{seed: maphash.MakeSeed(), buckets: make([]*record, minBuckets)} }

func (x *index) bucket(key string) **record {
	return &x.buckets[maphash.String(x.seed, key)&uint64(len(x.buckets)-1)]
}

// of yields the records of key. A nil index is empty.
func (x *index) of(key string) iter.Seq[*record] {
	return func(yield func(*record) bool) {
		if x == nil {
			return
		}
		for r := *x.bucket(key); r != nil; r = r.next {
			if r.key == key && !yield(r) {
				return
			}
		}
	}
}

// all yields the records. The loop may move them to another index, after which x is unusable.
func (x *index) all() iter.Seq[*record] {
	return func(yield func(*record) bool) {
		if x == nil {
			return
		}
		for _, r := range x.buckets {
			for r != nil {
				next := r.next
				if !yield(r) {
					return
				}
				r = next
			}
		}
	}
}

// set replaces the record of key in q. A nil r removes it.
func (x *index) set(key string, q *reader, r *record) {
	link := x.bucket(key)
	for *link != nil && ((*link).queue != q || (*link).key != key) {
		link = &(*link).next
	}
	if old := *link; old != nil {
		*link, old.next = old.next, nil
		x.len--
	}
	if r != nil {
		*link, r.next = r, *link
		x.len++
	}
	switch n := len(x.buckets); {
	case x.len > 2*n:
		x.resize(2 * n)
	case x.len < n/2 && n > minBuckets:
		x.resize(n / 2)
	}
}

func (x *index) resize(buckets int) {
	old := *x
	x.buckets = make([]*record, buckets)
	for r := range old.all() {
		head := x.bucket(r.key)
		*head, r.next = r, *head
	}
}
