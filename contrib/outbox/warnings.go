package outbox

import (
	"log/slog"
	"time"
)

const warnInterval = 10 * time.Second

// warnings logs each text at most once in warnInterval. Not safe for concurrent use.
type warnings struct {
	log  *slog.Logger
	last map[string]time.Time
}

func (w *warnings) warn(text string, args ...any) {
	if time.Since(w.last[text]) >= warnInterval {
		w.last[text] = time.Now()
		w.log.Warn(text, args...)
	}
}
