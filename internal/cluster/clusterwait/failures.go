package clusterwait

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
)

// Trouble is what the consumers of a group have logged and brokers do not know.
type Trouble struct {
	LastError string   // of a handler; "" if none has failed
	Attempt   int      // of the message that failed last, from 1; 0 if unknown
	Unrouted  []string // subscribed topics that had no route at some time
}

// TroubleError adds a group's Trouble to the error of a wait, without changing its text.
type TroubleError struct {
	error
	Trouble
}

// Unwrap returns the error of the wait.
func (e *TroubleError) Unwrap() error { return e.error }

// WithTrouble wraps err in a TroubleError if it is not nil and log is from Observe.
func WithTrouble(err error, log *slog.Logger, group string) error {
	o, ok := log.Handler().(observer)
	if !ok || err == nil {
		return err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return &TroubleError{err, o.groups[group]}
}

// Observe returns a logger that writes to log, which must be enabled for warnings, and keeps
// each group's Trouble. It calls onPanic for each panic that a client has recovered from.
func Observe(log *slog.Logger, onPanic func(what, stack string)) *slog.Logger {
	return slog.New(observer{Handler: log.Handler(), troubles: &troubles{groups: make(map[string]Trouble)}, onPanic: onPanic})
}

type troubles struct {
	mu     sync.Mutex // guards groups; a leaf
	groups map[string]Trouble
}

type observer struct {
	slog.Handler
	*troubles
	onPanic func(what, stack string)
	group   string // from WithAttrs
}

func (o observer) WithGroup(name string) slog.Handler {
	o.Handler = o.Handler.WithGroup(name)
	return o
}

func (o observer) WithAttrs(attrs []slog.Attr) slog.Handler {
	for _, a := range attrs {
		if a.Key == "group" {
			o.group = a.Value.String()
		}
	}
	o.Handler = o.Handler.WithAttrs(attrs)
	return o
}

func (o observer) Handle(ctx context.Context, r slog.Record) error {
	if r.Level >= slog.LevelWarn {
		o.note(r)
	}
	return o.Handler.Handle(ctx, r)
}

func (o observer) note(r slog.Record) {
	attrs, attempt := make(map[string]string), 0
	r.Attrs(func(a slog.Attr) bool {
		attrs[a.Key] = a.Value.String()
		if (a.Key == "attempt" || a.Key == "failures") && a.Value.Kind() == slog.KindInt64 {
			attempt = int(a.Value.Int64())
		}
		return true
	})
	if value, ok := attrs["panic"]; ok {
		what := r.Message
		if o.group != "" {
			what += " in group " + o.group
		}
		o.onPanic(fmt.Sprintf("%s: %s", what, value), attrs["stack"])
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	t := o.groups[o.group]
	switch topic := attrs["topic"]; {
	case strings.Contains(r.Message, "failed") && attrs["messages"] != "":
		t.LastError, t.Attempt = attrs["error"], attempt
	case strings.Contains(r.Message, "no route") && topic != "" && !slices.Contains(t.Unrouted, topic):
		t.Unrouted = append(slices.Clip(t.Unrouted), topic)
	}
	o.groups[o.group] = t
}
