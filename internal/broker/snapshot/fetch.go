package snapshot

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pocketmq/pocketmq/internal/disk/statefile"
	"github.com/pocketmq/pocketmq/protocol"
)

// Fetch reads a broker's snapshot. timeout limits each request, so the size of the tables has no limit.
func Fetch(ctx context.Context, broker protocol.Handler, q protocol.ReadSnapshotRequest, timeout time.Duration) (Snapshot, error) {
	broker = limited{broker, timeout}
	var pages [][]byte
	for position := int64(0); ; {
		page, err := protocol.Call(ctx, broker, &q)
		if errors.Is(err, protocol.ErrNotSupported) && q.Offset == 0 {
			return fetchTables(ctx, broker, q)
		} else if err != nil {
			return Snapshot{}, fmt.Errorf("metadata snapshot: %w", err)
		}
		q.Digest = nil
		pages = append(pages, page.Data)
		position = max(position, page.Position)
		q.Offset += int64(len(page.Data))
		if page.Last {
			s, err := Decode(bytes.Join(pages, nil))
			s.Position = position
			return s, err
		}
	}
}

// limited gives each request a timeout.
type limited struct {
	protocol.Handler
	timeout time.Duration
}

func (l limited) Handle(ctx context.Context, q protocol.Request) (any, error) {
	ctx, cancel := context.WithTimeout(ctx, l.timeout)
	defer cancel()
	return l.Handler.Handle(ctx, q)
}

// fetchTables is Fetch from RocketMQ, a release up to a05e5774 or a custom transport. A table that
// fails does not keep it from returning the others.
func fetchTables(ctx context.Context, broker protocol.Handler, q protocol.ReadSnapshotRequest) (s Snapshot, errs error) {
	ok := func(table string, err error) bool {
		if err != nil {
			errs = errors.Join(errs, fmt.Errorf("%s: %w", table, err))
		}
		return err == nil
	}
	if q.Settings {
		if r, err := protocol.Call(ctx, broker, &protocol.GetAllTopicConfigRequest{WithIncarnations: true}); ok("topics", err) {
			s.Topics = &statefile.Copy[protocol.TopicConfig]{Values: r.Topics, Version: r.Version}
		}
		if r, err := protocol.Call(ctx, broker, &protocol.GetAllGroupConfigRequest{WithSubscribed: true}); ok("consumer groups", err) {
			s.Groups = &statefile.Copy[protocol.GroupConfig]{Values: r.Groups, Version: r.Version}
		}
	}
	if q.Own {
		if r, err := protocol.Call(ctx, broker, &protocol.GetAllConsumerOffsetRequest{OnlyOwn: true}); ok("commits at a slave", err) {
			s.Own = r.Own
		}
	}
	if q.Progress {
		if r, err := protocol.Call(ctx, broker, &protocol.GetAllConsumerOffsetRequest{}); ok("consumer offsets", err) {
			s.Offsets, s.Position = &r.OffsetTable, r.Position
		}
	}
	if s.Position > 0 { // else it is RocketMQ, or nothing was ever delayed
		if r, err := protocol.Call(ctx, broker, &protocol.GetAllDelayOffsetRequest{}); ok("delay offsets", err) {
			s.Delays, s.Position = &r.DelayProgress, max(s.Position, r.Position)
		}
	}
	return s, errs
}
