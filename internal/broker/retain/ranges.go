package retain

import (
	"cmp"
	"math"
	"slices"
	"sort"

	"github.com/pocketmq/pocketmq/store"
)

// ranges are sorted and disjoint ranges of offsets.
type ranges []store.Range

func rangeFrom(offset int64) ranges { return ranges{{Min: offset, Max: math.MaxInt64}} }

// rangesOf returns sorted offsets as ranges.
func rangesOf(offsets []int64) (rs ranges) {
	for _, offset := range offsets {
		rs = rs.plus(store.Range{Min: offset, Max: offset + 1})
	}
	return rs
}

// offsetsAndFrom returns some sorted offsets, and all from end on.
func offsetsAndFrom(offsets []int64, end int64) ranges {
	return rangesOf(offsets).clip(0, end).plus(store.Range{Min: end, Max: math.MaxInt64})
}

func (rs ranges) contains(offset int64) bool {
	i := sort.Search(len(rs), func(i int) bool { return rs[i].Max > offset })
	return i < len(rs) && rs[i].Min <= offset
}

// plus appends a range that starts no earlier than the others. It may change rs.
func (rs ranges) plus(r store.Range) ranges {
	last := len(rs) - 1
	if last >= 0 && r.Min <= rs[last].Max {
		rs[last].Max = max(rs[last].Max, r.Max)
	} else if r.Min < r.Max {
		rs = append(rs, r)
	}
	return rs
}

func (rs ranges) union(others ranges) (merged ranges) {
	all := slices.Concat(rs, others)
	slices.SortFunc(all, func(a, b store.Range) int { return cmp.Compare(a.Min, b.Min) })
	for _, r := range all {
		merged = merged.plus(r)
	}
	return merged
}

// clip returns a copy with only the offsets from first and below end.
func (rs ranges) clip(first, end int64) (clipped ranges) {
	for _, r := range rs {
		r = store.Range{Min: max(r.Min, first), Max: min(r.Max, end)}
		if r.Min < r.Max {
			clipped = append(clipped, r)
		}
	}
	return clipped
}

func (rs ranges) intersect(others ranges) (shared ranges) {
	for len(rs) > 0 && len(others) > 0 {
		a, b := rs[0], others[0]
		overlap := store.Range{Min: max(a.Min, b.Min), Max: min(a.Max, b.Max)}
		if overlap.Min < overlap.Max {
			shared = append(shared, overlap)
		}
		if a.Max < b.Max {
			rs = rs[1:]
		} else {
			others = others[1:]
		}
	}
	return shared
}

func (rs ranges) count() (n int64) {
	for _, r := range rs {
		n += r.Max - r.Min
	}
	return n
}

// offsets lists every offset of the ranges, which must all have an end.
func (rs ranges) offsets() (list []int64) {
	for _, r := range rs {
		for offset := r.Min; offset < r.Max; offset++ {
			list = append(list, offset)
		}
	}
	return list
}
