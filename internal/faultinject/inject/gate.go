package inject

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/store"
)

// Gate pauses a node as SIGSTOP pauses a process. Requests, responses, outgoing
// calls, streams, periodic tasks and disk writes all wait at it. No wait holds a
// mutex, so a paused node is durably blocked in a synctest bubble.
type Gate struct {
	Disk *store.Disk // paused with the node; may be nil

	pause atomic.Pointer[pause] // nil unless paused
	mu    sync.Mutex            // serialises Pause, Resume and Stop
}

// pause is one period during which a node is paused.
type pause struct {
	resumed chan struct{} // closed by Resume
	stopped chan struct{} // closed by Stop
}

// Paused reports whether the node is paused.
func (g *Gate) Paused() bool { return g.pause.Load() != nil }

// Pause pauses the node, unless it is paused already.
func (g *Gate) Pause() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.Paused() {
		g.pause.Store(&pause{make(chan struct{}), make(chan struct{})})
		if g.Disk != nil {
			g.Disk.Hold()
		}
	}
}

// Resume releases everything that waits.
func (g *Gate) Resume() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if p := g.pause.Swap(nil); p != nil {
		if g.Disk != nil {
			g.Disk.Release()
		}
		close(p.resumed)
	}
}

// Stop lets a paused node shut down. Requests and stream data that wait are lost.
func (g *Gate) Stop() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.Disk != nil {
		g.Disk.Abandon()
	}
	if p := g.pause.Load(); p != nil && !node.IsClosed(p.stopped) {
		close(p.stopped)
	}
}

// Pass blocks the node's own work until the node resumes or stops.
func (g *Gate) Pass(ctx context.Context) error {
	if !g.wait(ctx.Done()) {
		return ctx.Err() // nil after Stop
	}
	return nil
}

// Hold blocks a request or its response until the node resumes. Stop does not
// release it: closing the listener cancels ctx.
func (g *Gate) Hold(ctx context.Context) error {
	for p := g.pause.Load(); p != nil; p = g.pause.Load() {
		select {
		case <-p.resumed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// wait blocks while the node is paused. It returns false if the node stops or
// cancel is closed first.
func (g *Gate) wait(cancel <-chan struct{}) bool {
	for p := g.pause.Load(); p != nil; p = g.pause.Load() {
		select {
		case <-p.resumed:
		case <-p.stopped:
			return false
		case <-cancel:
			return false
		}
	}
	return true
}
