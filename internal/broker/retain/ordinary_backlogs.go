package retain

import (
	"iter"

	"github.com/pocketmq/pocketmq/store"
)

// The backlog of an ordinary group also stays in its lite topics, so that a later lite group gets it.
// It is no backlog there: its removal is not reported, and it does not keep a name from expiring.

// ordinaryBacklogs has the first position of each such backlog, or 0 if that is unknown.
type ordinaryBacklogs map[groupInParent]int64

type groupInParent struct{ group, parent string }

// noteOrdinaryBacklog adds a reader of a parent's own queue, unless it keeps only some ranges or its group covers the lite topics.
func (p *Policy) noteOrdinaryBacklog(all ordinaryBacklogs, r reader) {
	keepsAll := r.lag > 0 && !r.expired && r.keeps == nil
	if !keepsAll || p.Mode(r.group, r.queue.Topic).CoversLite() {
		return
	}
	var first int64
	if v, ok := p.FirstStored(r.queue, r.next); ok {
		first = v.Position()
	}
	key := groupInParent{r.group, r.queue.Topic}
	if other, known := all[key]; known {
		first = min(first, other)
	}
	all[key] = first
}

// inLiteTopics yields the parts of the backlogs in each lite topic.
func (p *Policy) inLiteTopics(all ordinaryBacklogs, liteQueues map[string][]string) iter.Seq[reader] {
	return func(yield func(reader) bool) {
		st := p.Storage.Store()
		for key, first := range all {
			readerOf := p.liteReaders(reader{group: key.group}, key.parent)
			for _, name := range liteQueues[key.parent] {
				last := positionAt(st, store.QueueID{Topic: name}, st.MaxOffset(name, 0)-1)
				if precedesBacklog := last > 0 && last < first; precedesBacklog { // this saves reading its records
					continue
				}
				if r := readerOf(name); r.lag > 0 && !yield(r) {
					return
				}
			}
		}
	}
}
