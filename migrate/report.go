package migrate

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
)

// maxNamed limits the messages that a report names one by one.
const maxNamed = 100

// tally collects a Report. Safe for concurrent use.
type tally struct {
	progress    func(done, total int64)
	reporting   chan struct{} // capacity 1: held during a call of progress
	done, total atomic.Int64

	mu                sync.Mutex // guards the rest
	topics            map[string]*TopicCounts
	groups            map[string]*GroupCounts
	missing, warnings map[string]bool
	named             int // messages in missing
}

func newTally(opts Options) *tally {
	t := &tally{progress: opts.Progress, reporting: make(chan struct{}, 1), topics: make(map[string]*TopicCounts)}
	t.restart()
	return t
}

// restart forgets everything but the numbers of copies.
func (t *tally) restart() {
	for _, c := range t.topics {
		c.Messages, c.Scheduled = Count{Copied: c.Messages.Copied}, Count{Copied: c.Scheduled.Copied}
	}
	t.groups = make(map[string]*GroupCounts)
	t.missing = make(map[string]bool)
	t.warnings = make(map[string]bool)
	t.named = 0
	t.done.Store(0)
	t.total.Store(0)
}

// advance counts messages that were read.
func (t *tally) advance(n int64) {
	t.done.Add(n)
	if t.progress != nil {
		t.reporting <- struct{}{}
		defer func() { <-t.reporting }()
		done := t.done.Load() // first: total has grown before it
		t.progress(done, t.total.Load())
	}
}

func (c *Count) add(o Count) {
	c.Source += o.Source
	c.Target += o.Target
	c.Copied += o.Copied
}

func (t *tally) count(topic string, messages, scheduled Count) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.topics[topic] == nil {
		t.topics[topic] = &TopicCounts{Topic: topic}
	}
	t.topics[topic].Messages.add(messages)
	t.topics[topic].Scheduled.add(scheduled)
}

func (t *tally) countGroup(group string, source, target int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.groups[group] == nil {
		t.groups[group] = &GroupCounts{Group: group}
	}
	t.groups[group].Source += source
	t.groups[group].Target += target
}

func (t *tally) copies() (n int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, c := range t.topics {
		n += c.Messages.Copied + c.Scheduled.Copied
	}
	return n
}

func (t *tally) miss(format string, args ...any) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.missing[fmt.Sprintf(format, args...)] = true
}

// missMessage is miss for one of possibly very many messages.
func (t *tally) missMessage(format string, args ...any) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.named++
	if t.named <= maxNamed {
		t.missing[fmt.Sprintf(format, args...)] = true
	}
}

func (t *tally) warn(format string, args ...any) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.warnings[fmt.Sprintf(format, args...)] = true
}

// report returns the result once all work has ended.
func (t *tally) report() (*Report, error) {
	r := &Report{
		Topics: []TopicCounts{}, Groups: []GroupCounts{},
		Missing: append([]string{}, sortedKeys(t.missing)...), Warnings: append([]string{}, sortedKeys(t.warnings)...),
	}
	for _, name := range sortedKeys(t.topics) {
		r.Topics = append(r.Topics, *t.topics[name])
	}
	for _, name := range sortedKeys(t.groups) {
		r.Groups = append(r.Groups, *t.groups[name])
	}
	if t.named > maxNamed {
		r.Missing = append(r.Missing, fmt.Sprintf("%d more messages", t.named-maxNamed))
	}
	switch n := len(r.Missing); {
	case n > 1:
		return r, fmt.Errorf("%w: %s; and %d more", ErrIncomplete, r.Missing[0], n-1)
	case n == 1:
		return r, fmt.Errorf("%w: %s", ErrIncomplete, r.Missing[0])
	}
	return r, nil
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

func setOf(names []string) map[string]bool {
	set := make(map[string]bool, len(names))
	for _, name := range names {
		set[name] = true
	}
	return set
}
