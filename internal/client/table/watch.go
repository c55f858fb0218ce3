package table

import (
	"context"
	"iter"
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

// update is a Change that shares the memory of the view.
type update struct {
	key, value string
	deleted    bool
}

func (u update) change() Change {
	if u.deleted {
		return Change{Key: u.key, Deleted: true}
	}
	return Change{Key: u.key, Value: []byte(u.value)}
}

// watcher holds the changes that one Watch has not yielded yet.
type watcher struct {
	backlog []update
	limit   int           // the length at which backlog is reduced next
	wake    chan struct{} // one slot: backlog is not empty
}

func (v *view) publishLocked(c update) {
	for w := range v.watchers {
		if w.backlog = append(w.backlog, c); len(w.backlog) > w.limit {
			w.backlog = latestPerKey(w.backlog)
			w.limit = max(maxBacklog, 2*len(w.backlog))
		}
		node.Signal(w.wake)
	}
}

func latestPerKey(changes []update) []update {
	last := make(map[string]int)
	for i, c := range changes {
		last[c.key] = i
	}
	kept := make([]update, 0, len(last))
	for i, c := range changes {
		if last[c.key] == i {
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
		records := t.snapshotLocked()
		t.watchers[w] = true
		t.mu.Unlock()
		defer func() {
			t.mu.Lock()
			defer t.mu.Unlock()
			delete(t.watchers, w)
		}()

		slices.SortFunc(records, byKey)
		for _, r := range records {
			if !yield(Change{Key: r.key, Value: []byte(r.value)}, nil) {
				return
			}
		}
		if !yield(Change{CaughtUp: true}, nil) {
			return
		}
		for {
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
			backlog := w.backlog
			w.backlog, w.limit = nil, maxBacklog
			t.mu.Unlock()
			for _, u := range backlog {
				if !yield(u.change(), nil) {
					return
				}
			}
		}
	}
}
