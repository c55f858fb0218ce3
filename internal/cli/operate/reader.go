package operate

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/cli/format"
	"github.com/pocketmq/pocketmq/message"
)

// pullBatch is the most that a broker serves in one pull.
const pullBatch = 32

// reader reads a topic without joining a group or committing. It merges the queues by
// store time.
type reader struct {
	s       *Session
	puller  *pocketmq.PullConsumer
	cursors []*cursor
}

// cursor is a reader's place in one queue.
type cursor struct {
	queue     pocketmq.MessageQueue
	next, end int64
	fetched   []*pocketmq.MessageExt
}

// openReader reads from p up to the current end. If only some brokers fail, it returns a
// reader of the others with the error.
func (s *Session) openReader(ctx context.Context, topic string, p pocketmq.ConsumeFrom) (*reader, error) {
	at, end, partial := s.Admin.OffsetsAt(ctx, topic, p)
	if partial != nil && len(at) == 0 {
		return nil, partial
	}
	puller, err := s.startPullConsumer(ctx, pocketmq.PullConsumerConfig{Group: message.ToolsGroup})
	if err != nil {
		return nil, err
	}
	r := &reader{s: s, puller: puller}
	r.extend(at, end)
	return r, partial
}

func (s *Session) startPullConsumer(ctx context.Context, cfg pocketmq.PullConsumerConfig) (*pocketmq.PullConsumer, error) {
	cfg.NameServers = s.NameServers
	cfg.Transport = s.transport
	cfg.Credentials = s.credentials
	cfg.Namespace = s.Namespace
	cfg.ManualCommit, cfg.PullBatchSize = true, pullBatch
	c, err := pocketmq.NewPullConsumer(cfg)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	return c, c.Start(ctx)
}

// close drops its error: a reader has nothing to commit.
func (r *reader) close() { _ = r.puller.Close() }

// extend moves the ends, and starts queues that are new to the reader at their offset in at.
func (r *reader) extend(at, end map[pocketmq.MessageQueue]int64) {
	for _, q := range sortedQueues(at) {
		i, found := slices.BinarySearchFunc(r.cursors, q, func(c *cursor, q pocketmq.MessageQueue) int { return c.queue.Compare(q) })
		if !found {
			r.cursors = slices.Insert(r.cursors, i, &cursor{queue: q, next: at[q]})
		}
		c := r.cursors[i]
		c.next, c.end = min(c.next, end[q]), end[q] // a queue can shrink, as when its topic is recreated
	}
}

// next returns the oldest unread message, or nil at the end.
func (r *reader) next(ctx context.Context) (*pocketmq.MessageExt, error) {
	var oldest *cursor
	for _, c := range r.cursors {
		if err := r.fetch(ctx, c); err != nil {
			return nil, err
		}
		if len(c.fetched) > 0 && (oldest == nil || c.fetched[0].StoreTime.Before(oldest.fetched[0].StoreTime)) {
			oldest = c
		}
	}
	if oldest == nil {
		return nil, nil
	}
	m := oldest.fetched[0]
	oldest.fetched = oldest.fetched[1:]
	return m, nil
}

// fetch pulls until c has a message or is at its end. After an error c waits for extend.
func (r *reader) fetch(ctx context.Context, c *cursor) error {
	for len(c.fetched) == 0 && c.next < c.end {
		pullCtx, cancel := context.WithTimeout(ctx, r.s.Timeout)
		result, err := r.puller.Pull(pullCtx, c.queue, c.next, int(min(c.end-c.next, pullBatch)))
		cancel()
		switch {
		case errors.Is(err, pocketmq.ErrUnreadable):
			fmt.Fprintf(r.s.Env.Err, "skipping %s: %s\n", format.Escaped(place(c.queue, c.next)), format.Plain(r.s.textOf(err)))
			c.next++
		case err != nil:
			c.end = c.next
			return err
		case result.NextOffset <= c.next:
			c.next, c.end = result.NextOffset, result.NextOffset
		default:
			c.fetched, c.next = result.Messages, result.NextOffset
		}
	}
	return nil
}
