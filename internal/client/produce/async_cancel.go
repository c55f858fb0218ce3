package produce

import (
	"context"
	"fmt"

	"github.com/pocketmq/pocketmq/protocol"
)

// watch lists the unfinished sends whose contexts share a Done channel, so that they need one
// context.AfterFunc. It exists only while it has sends. pipeline.mu guards it.
type watch struct {
	done  <-chan struct{}
	stop  func() bool
	sends []*asyncSend // s is at s.watchIndex
}

// watch makes s fail as soon as done is closed.
func (pl *pipeline) watch(s *asyncSend, done <-chan struct{}) {
	w := pl.watches[done]
	if w == nil {
		created := &watch{done: done, sends: pl.spareSends}
		created.stop = context.AfterFunc(s.ctx, func() { pl.abandon(created) })
		w, pl.watches[done], pl.spareSends = created, created, nil
	}
	s.watch, s.watchIndex, w.sends = w, len(w.sends), append(w.sends, s)
}

// unwatch ends the watches of sends.
func (pl *pipeline) unwatch(sends []*asyncSend) {
	if len(pl.watches) == 0 {
		return
	}
	for _, s := range sends {
		w := s.watch
		if w == nil {
			continue
		}
		last := len(w.sends) - 1
		w.sends[s.watchIndex], w.sends[last].watchIndex = w.sends[last], s.watchIndex
		w.sends[last], w.sends, s.watch = nil, w.sends[:last], nil
		if last == 0 {
			w.stop()
			delete(pl.watches, w.done)
			pl.spareSends, w.sends = w.sends, nil
		}
	}
}

// abandon fails the sends of a context that has ended. They stay in their lanes or batches.
func (pl *pipeline) abandon(w *watch) {
	var failed []*asyncSend
	pl.mu.Lock()
	if pl.watches[w.done] == w {
		delete(pl.watches, w.done)
	}
	for _, s := range w.sends {
		s.watch = nil
		switch {
		case s.batch == nil:
			s.item, s.out = nil, nil
			s.err = pl.p.unsentError(s.ctx, nil)
		case len(s.batch.sends) == 1: // its request has the context
			continue
		default:
			s.batch.leave()
			s.err = withContext(s.ctx, fmt.Errorf("send abandoned while its batch is in flight: %w", protocol.ErrUnknownOutcome))
		}
		s.finished, s.abandoned = true, true
		failed = append(failed, s)
	}
	pl.mu.Unlock()
	pl.p.complete(failed)
}
