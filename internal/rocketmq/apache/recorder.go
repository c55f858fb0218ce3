package apache

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"unicode"
)

// Recorder collects the warnings that the servers of a cluster log. The zero value is ready. It
// is safe for concurrent use.
type Recorder struct {
	// Copy, if set before the first use, gets each warning too. Clear does not affect it.
	Copy *Recorder
	// Embedded means that no other program can connect. The log then gets the use of a feature that
	// a default RocketMQ lacks at level Info, because the program may never run there.
	Embedded atomic.Bool

	mu    sync.Mutex // guards the fields below; a leaf
	seen  []warning
	texts []string
}

// Logger returns a logger that records warnings, and writes everything to log.
func (r *Recorder) Logger(log *slog.Logger) *slog.Logger {
	return slog.New(recording{log.Handler(), r})
}

// Texts returns each mistake of a group or topic once, oldest first.
func (r *Recorder) Texts() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.texts)
}

func (r *Recorder) Clear() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.seen, r.texts = nil, nil
}

// record keeps a record that Warnings.Warn has made.
func (r *Recorder) record(rec slog.Record) {
	var attrs []slog.Attr
	rec.Attrs(func(a slog.Attr) bool {
		attrs = append(attrs, a)
		return attrs[0].Key == LogKey
	})
	if len(attrs) < 3 {
		return
	}
	key := warning{attrs[0].Value.String(), attrs[1].Value.String()}
	text := fmt.Sprintf("%s %s: %s. %s.", attrs[1].Key, key.subject, rec.Message, attrs[len(attrs)-1].Value)
	if details := attrs[2].Value; details.Kind() == slog.KindGroup { // a record omits an empty one
		text += " " + details.String()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.seen) < maxWarnings && !slices.Contains(r.seen, key) {
		r.seen, r.texts = append(r.seen, key), append(r.texts, strings.Map(printable, text))
	}
}

// printable keeps the control characters of a client's names out of terminals.
func printable(r rune) rune {
	if unicode.IsControl(r) {
		return unicode.ReplacementChar
	}
	return r
}

type recording struct {
	next slog.Handler
	to   *Recorder
}

func (h recording) Enabled(ctx context.Context, level slog.Level) bool {
	return level == slog.LevelWarn || h.next.Enabled(ctx, level)
}

func (h recording) Handle(ctx context.Context, rec slog.Record) error {
	for to := h.to; to != nil && rec.Level == slog.LevelWarn; to = to.Copy {
		to.record(rec)
	}
	if rec.Level == slog.LevelWarn && h.to.Embedded.Load() && isAboutFeature(rec.Message) {
		rec.Level = slog.LevelInfo
	}
	if !h.next.Enabled(ctx, rec.Level) {
		return nil
	}
	return h.next.Handle(ctx, rec)
}

func (h recording) WithAttrs(attrs []slog.Attr) slog.Handler {
	return recording{h.next.WithAttrs(attrs), h.to}
}

func (h recording) WithGroup(name string) slog.Handler {
	return recording{h.next.WithGroup(name), h.to}
}
