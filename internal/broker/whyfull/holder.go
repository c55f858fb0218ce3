package whyfull

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/pocketmq/pocketmq/internal/text/size"
)

// holder is something that takes space, and what frees it.
type holder struct {
	what, remedy string
	bytes        int64 // an estimate of its part of the limit: what is written, and what is reserved
	// isDeadLetters marks space that an operator can free without any consumer.
	isDeadLetters bool
	// group has a backlog that other groups may keep too. groups counts all that have one in its topic.
	group  string
	groups int
	// The same remedy frees this much in further topics; see addUp.
	otherTopics int
	otherBytes  int64
}

func (h holder) total() int64 { return h.bytes + h.otherBytes }

// String returns one sentence: the holder, and then the remedy.
func (h holder) String() string {
	text := fmt.Sprintf("%s: %s to free up to %s", h.what, h.remedy, size.MiB(max(h.bytes, 1)))
	if addsNotably := h.otherBytes > h.bytes/8; addsNotably {
		topics := fmt.Sprintf("%d other topics", h.otherTopics)
		if h.otherTopics == 1 {
			topics = "one other topic"
		}
		text += fmt.Sprintf(", and %s in %s in the same way", size.MiB(h.otherBytes), topics)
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
