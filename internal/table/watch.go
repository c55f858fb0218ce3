package table

import (
	"bytes"
	"context"
	"iter"
	"maps"
	"slices"

	"github.com/pocketmq/pocketmq/internal/node"
)

// maxBacklog is how many changes a watcher may lag before it skips superseded ones.
const maxBacklog = 4096

// Change is one item of Watch. pocketmq.TableChange describes the fields.
type Change struct {
	Key      string
	Value    []byte
	Deleted  bool
	CaughtUp bool
}

// watcher holds the changes that one Watch has not yielded yet.
type watcher struct {
	backlog []Change
	limit   int           // the length at which backlog is reduced next
	wake    chan struct{} // one slot: backlog is not empty
}

func (v *view) publishLocked(c Change) {
	for w := range v.watchers {
		if w.backlog = append(w.backlog, c); len(w.backlog) > w.limit {
			w.backlog = latestPerKey(w.backlog)
			w.limit = max(maxBacklog, 2*len(w.backlog))
		}
		node.Signal(w.wake)
	}
}

func latestPerKey(changes []Change) []Change {
	last := make(map[string]int)
	for i, c := range changes {
		last[c.Key] = i
	}
	kept := make([]Change, 0, len(last))
	for i, c := range changes {
		if last[c.Key] == i {
			kept = append(kept, c)
		}
	}
	return kept
}

// Watch yields the current values in key order, a change marked CaughtUp, and then the
// changes. It ends with an error.
func (t *Table) Watch(ctx context.Context) iter.Seq2[Change, error] {
	return func(yield func(Change, error) bool) {
		if err := t.Life.Check(); err != nil {
			yield(Change{}, err)
			return
		}
		w := &watcher{limit: maxBacklog, wake: make(chan struct{}, 1)}
		t.mu.Lock()
		values := t.valuesLocked()
		t.watchers[w] = true
		t.mu.Unlock()
		defer func() {
			t.mu.Lock()
			defer t.mu.Unlock()
			delete(t.watchers, w)
		}()

		changes := make([]Change, 0, len(values)+1)
		for _, key := range slices.Sorted(maps.Keys(values)) {
			changes = append(changes, Change{Key: key, Value: values[key]})
		}
		changes = append(changes, Change{CaughtUp: true})
		for {
			for _, c := range changes {
				c.Value = bytes.Clone(c.Value)
				if !yield(c, nil) {
					return
				}
			}
			select {
			case <-w.wake:
			case <-ctx.Done():
				yield(Change{}, ctx.Err())
				return
			case <-t.tasks.Context().Done():
				yield(Change{}, t.Life.ErrClosed())
				return
			}
			t.mu.Lock()
			changes, w.backlog, w.limit = w.backlog, nil, maxBacklog
			t.mu.Unlock()
		}
	}
}
