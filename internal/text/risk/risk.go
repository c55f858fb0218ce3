package risk

import (
	"context"
	"log/slog"
	"strings"
)

const key = "risk"

// Lost marks a record about messages that were deleted, skipped or corrupted before they were consumed.
func Lost() slog.Attr { return slog.String(key, "lost") }

// Unprotected marks a record about messages that may be lost later.
func Unprotected() slog.Attr { return slog.String(key, "unprotected") }

// Stalled marks a record about messages that are not accepted, delivered or freed for now.
func Stalled() slog.Attr { return slog.String(key, "stalled") }

// Warning is a marked record.
type Warning struct {
	Kind    string
	Message string
	Text    string // the message and all attributes
	Subject string // the message and the attributes that a repetition has too
}

// Logger returns a logger that writes to log, and calls report for each marked record. report must not block.
func Logger(log *slog.Logger, report func(Warning)) *slog.Logger {
	return slog.New(handler{log.Handler(), report})
}

type handler struct {
	next   slog.Handler
	report func(Warning)
}

func (h handler) Enabled(ctx context.Context, level slog.Level) bool {
	return level >= slog.LevelWarn || h.next.Enabled(ctx, level)
}

func (h handler) Handle(ctx context.Context, rec slog.Record) error {
	for a := range rec.Attrs {
		if a.Key == key {
			h.report(warningOf(rec))
		}
	}
	if !h.next.Enabled(ctx, rec.Level) {
		return nil
	}
	return h.next.Handle(ctx, rec)
}

func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return handler{h.next.WithAttrs(attrs), h.report}
}

func (h handler) WithGroup(name string) slog.Handler {
	return handler{h.next.WithGroup(name), h.report}
}

func warningOf(rec slog.Record) Warning {
	w := Warning{Message: rec.Message, Text: rec.Message, Subject: rec.Message}
	var details []string
	for a := range rec.Attrs {
		a.Value = a.Value.Resolve()
		switch a.Key {
		case key:
			w.Kind = a.Value.String()
			continue
		case "group", "topic", "broker", "dir":
			w.Subject += " " + a.String()
		}
		details = append(details, a.String())
	}
	if len(details) > 0 {
		w.Text += " (" + strings.Join(details, ", ") + ")"
	}
	return w
}
