package rig

import (
	"bytes"
	"log/slog"
	"slices"
	"strings"
	"sync"

	"github.com/pocketmq/pocketmq"
)

// EventLog collects events.
type EventLog struct {
	mu   sync.Mutex
	list []pocketmq.Event
}

func (l *EventLog) Add(e pocketmq.Event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.list = append(l.list, e)
}

func (l *EventLog) All() []pocketmq.Event {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.list)
}

// EventsOf are the events of one kind, in order.
func EventsOf[E pocketmq.Event](l *EventLog) []E {
	var out []E
	for _, e := range l.All() {
		if e, ok := e.(E); ok {
			out = append(out, e)
		}
	}
	return out
}

// LockedBuffer collects the log of concurrent servers.
type LockedBuffer struct {
	mu  sync.Mutex // guards buf
	buf bytes.Buffer
}

func (b *LockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.Write(p)
}

func (b *LockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.String()
}

// WarningLines collects the log lines of level Warn and above.
type WarningLines struct {
	mu    sync.Mutex
	lines []string
}

func (w *WarningLines) Logger() *slog.Logger {
	return slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: slog.LevelWarn}))
}

func (w *WarningLines) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lines = append(w.lines, string(b))
	return len(b), nil
}

func (w *WarningLines) String() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return strings.Join(w.lines, "")
}
