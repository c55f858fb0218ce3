package retain

import (
	"cmp"
	"fmt"
	"slices"
)

// holder is something that takes space, and what frees it.
type holder struct {
	what, remedy string
	bytes        int64 // an estimate of its part of the limit: what is written, and what is reserved
	// group has a backlog that other groups may keep too. groups counts all that have one in its topic.
	group  string
	groups int
	// The same remedy frees this much in further topics; see addUp.
	otherTopics int
	otherBytes  int64
}

func (h holder) total() int64 { return h.bytes + h.otherBytes }

func (h holder) String() string {
	text := fmt.Sprintf("; %s: %s to free at most about %d KiB of used and reserved space", h.what, h.remedy, max(h.bytes>>10, 1))
	if addsNotably := h.otherBytes > h.bytes/8; addsNotably {
		topics := fmt.Sprintf("%d other topics", h.otherTopics)
		if h.otherTopics == 1 {
			topics = "one other topic"
		}
		text += fmt.Sprintf(", and %d KiB in %s in the same way", max(h.otherBytes>>10, 1), topics)
	}
	if h.groups > 1 {
		text += fmt.Sprintf("; %d consumer groups have a backlog in that topic, and a message stays until all have finished it", h.groups)
	}
	return text
}

func compareHolders(a, b holder) int {
	return cmp.Or(cmp.Compare(a.total(), b.total()), cmp.Compare(b.what, a.what))
}

// addUp returns the largest holder for each group and remedy, with the sum of the others. It sorts all.
func addUp(all []holder) (sums []holder) {
	type kind struct{ group, remedy string }
	slices.SortFunc(all, func(a, b holder) int { return compareHolders(b, a) })
	indexes := make(map[kind]int)
	for _, h := range all {
		i, known := indexes[kind{h.group, h.remedy}]
		if known {
			sums[i].otherTopics++
			sums[i].otherBytes += h.bytes
		} else {
			indexes[kind{h.group, h.remedy}] = len(sums)
			sums = append(sums, h)
		}
	}
	return sums
}
