package migrate

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
)

// maxListed limits the messages that a report lists one by one.
const maxListed = 100

// reporter collects a Report. Safe for concurrent use.
type reporter struct {
	progress    func(done, total int64)
	reporting   chan struct{} // capacity 1: held during a call of progress
	done, total atomic.Int64

	mu                sync.Mutex // guards the rest
	topics            map[string]*TopicCounts
	groups            map[string]*GroupCounts
	missing, warnings map[string]bool
	missingMessages   int // messages in missing
}

func newReporter(opts Options) *reporter {
	rep := &reporter{progress: opts.Progress, reporting: make(chan struct{}, 1), topics: make(map[string]*TopicCounts)}
	rep.restart()
	return rep
}

// restart forgets everything but the numbers of copies.
func (rep *reporter) restart() {
	for _, c := range rep.topics {
		c.Messages, c.Scheduled = Count{Copied: c.Messages.Copied}, Count{Copied: c.Scheduled.Copied}
	}
	rep.groups = make(map[string]*GroupCounts)
	rep.missing = make(map[string]bool)
	rep.warnings = make(map[string]bool)
	rep.missingMessages = 0
	rep.done.Store(0)
	rep.total.Store(0)
}

// advance counts messages that were read.
func (rep *reporter) advance(n int64) {
	rep.done.Add(n)
	if rep.progress != nil {
		rep.reporting <- struct{}{}
		defer func() { <-rep.reporting }()
		done := rep.done.Load() // first: total has grown before it
		rep.progress(done, rep.total.Load())
	}
}

func (c *Count) add(o Count) {
	c.Source += o.Source
	c.Target += o.Target
	c.Copied += o.Copied
}

func (rep *reporter) count(topic string, messages, scheduled Count) {
	rep.mu.Lock()
	defer rep.mu.Unlock()
	if rep.topics[topic] == nil {
		rep.topics[topic] = &TopicCounts{Topic: topic}
	}
	rep.topics[topic].Messages.add(messages)
	rep.topics[topic].Scheduled.add(scheduled)
}

func (rep *reporter) countGroup(group string, source, target int64) {
	rep.mu.Lock()
	defer rep.mu.Unlock()
	if rep.groups[group] == nil {
		rep.groups[group] = &GroupCounts{Group: group}
	}
	rep.groups[group].Source += source
	rep.groups[group].Target += target
}

func (rep *reporter) copies() (n int64) {
	rep.mu.Lock()
	defer rep.mu.Unlock()
	for _, c := range rep.topics {
		n += c.Messages.Copied + c.Scheduled.Copied
	}
	return n
}

func (rep *reporter) reportMissing(format string, args ...any) {
	rep.mu.Lock()
	defer rep.mu.Unlock()
	rep.missing[fmt.Sprintf(format, args...)] = true
}

// reportMissingMessage is reportMissing for one of possibly very many messages.
func (rep *reporter) reportMissingMessage(format string, args ...any) {
	rep.mu.Lock()
	defer rep.mu.Unlock()
	rep.missingMessages++
	if rep.missingMessages <= maxListed {
		rep.missing[fmt.Sprintf(format, args...)] = true
	}
}

func (rep *reporter) warn(format string, args ...any) {
	rep.mu.Lock()
	defer rep.mu.Unlock()
	rep.warnings[fmt.Sprintf(format, args...)] = true
}

// report returns the result once all work has ended.
func (rep *reporter) report() (*Report, error) {
	r := &Report{
		Topics: []TopicCounts{}, Groups: []GroupCounts{},
		Missing: append([]string{}, sortedKeys(rep.missing)...), Warnings: append([]string{}, sortedKeys(rep.warnings)...),
	}
	for _, name := range sortedKeys(rep.topics) {
		r.Topics = append(r.Topics, *rep.topics[name])
	}
	for _, name := range sortedKeys(rep.groups) {
		r.Groups = append(r.Groups, *rep.groups[name])
	}
	if rep.missingMessages > maxListed {
		r.Missing = append(r.Missing, fmt.Sprintf("%d more messages", rep.missingMessages-maxListed))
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
