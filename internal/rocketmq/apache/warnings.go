package apache

import (
	"log/slog"
	"slices"
	"strings"
	"sync"

	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
)

// LogKey is the attribute that marks a warning in a log. Its value names the mistake.
const LogKey = "mistake"

// maxWarnings limits the memory of one Warnings. Further mistakes are not logged.
const maxWarnings = 1000

// Warnings logs each mistake once per group or topic. It is safe for concurrent use.
type Warnings struct {
	log *slog.Logger

	mu   sync.RWMutex // guards seen; a leaf
	seen map[warning]struct{}
}

type warning struct{ mistake, subject string }

func NewWarnings(log *slog.Logger) *Warnings {
	return &Warnings{log: log, seen: make(map[warning]struct{})}
}

// Warn logs a mistake of a group or topic, unless it has done so before. A repetition without
// details does not allocate.
func (w *Warnings) Warn(m Mistake, subject string, details ...slog.Attr) {
	w.mu.RLock()
	_, seen := w.seen[warning{m.Name, subject}]
	full := len(w.seen) >= maxWarnings
	w.mu.RUnlock()
	if seen || full {
		return
	}
	key := warning{m.Name, strings.Clone(subject)}
	w.mu.Lock()
	_, seen = w.seen[key]
	w.seen[key] = struct{}{}
	w.mu.Unlock()
	if !seen {
		// Recorder relies on the order. A group without a name is inlined.
		args := []any{LogKey, m.Name, m.Of, truncate.Name(key.subject), slog.GroupAttrs("", slices.Clone(details)...)}
		if m.skipsMessages() {
			args = append(args, risk.Unprotected())
		}
		w.log.Warn(m.Text, append(args, "advice", m.Advice)...)
	}
}

// Use reports whether a group or topic may use a feature, and warns if the feature calls for it.
func (w *Warnings) Use(f Feature, m Mistake, subject string) bool {
	if f == Warned {
		w.Warn(m, subject)
	}
	return f != Disabled
}

// Forget lets every mistake be logged again.
func (w *Warnings) Forget() {
	w.mu.Lock()
	defer w.mu.Unlock()
	clear(w.seen)
}
