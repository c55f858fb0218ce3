package migrate

import (
	"context"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// repeatDeletions deletes the target's copies of the dead letters that were deleted at the source
// after an earlier run.
func (m *migration) repeatDeletions(ctx context.Context) error {
	return each(ctx, m.allStreams(), func(s *stream, ctx context.Context) error {
		group, dead := strings.CutPrefix(s.from.topic, message.DLQPrefix)
		if !dead || m.DryRun || !s.from.current || s.token == "" {
			return nil
		}
		letters, err := s.deletedCopies(ctx)
		if len(letters) > 0 && !s.to.current {
			m.warn("%s keeps %d dead letters of group %s that were deleted at the source, because it cannot delete them", s.to.name, len(letters), group)
			return err
		}
		for page := range slices.Chunk(letters, protocol.MaxBatchAcks) {
			q := &protocol.DeleteDeadLettersRequest{Group: s.to.ns.Wrap(group), QueueID: s.to.id, Letters: page}
			if _, err := call(ctx, s.to.broker, q); rejected(err) {
				m.warn("%s keeps dead letters of group %s that were deleted at the source: %v", s.to.name, group, err)
				break
			} else if err != nil {
				return err
			}
		}
		return err
	})
}

func (s *stream) deletedCopies(ctx context.Context) (letters []protocol.StoredLetter, err error) {
	k := &mark{name: protocol.DeletedLettersGroup, open: make(map[int64]*unfinished)}
	if k.end, err = s.from.committed(ctx, k.name); err != nil {
		return nil, err
	}
	if err := k.readWindow(ctx, s.from); err != nil || k.end <= 0 {
		return nil, err
	}
	copies, err := s.to.reader(ctx, 0)
	if err != nil {
		return nil, err
	}
	err = copies.each(ctx, func(rec record) error {
		if o := rec.origin(); o.lineage == s.lineage() && o.offset < k.end && k.open[o.offset] == nil {
			letters = append(letters, protocol.StoredLetter{Offset: rec.offset, Position: rec.Position()})
		}
		return nil
	})
	return letters, err
}
