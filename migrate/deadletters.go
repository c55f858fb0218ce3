package migrate

import (
	"context"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// replayDeletions deletes the target's copies of the dead letters that were deleted at the source
// after an earlier run.
func (m *migration) replayDeletions(ctx context.Context) error {
	return each(ctx, m.allCopiers(), func(qc *queueCopier, ctx context.Context) error {
		group, dead := strings.CutPrefix(qc.from.topic, message.DLQPrefix)
		if !dead || m.DryRun || !qc.from.hasMigrationAPI || qc.token == "" {
			return nil
		}
		letters, err := qc.deletedCopies(ctx)
		if len(letters) > 0 && !qc.to.hasMigrationAPI {
			m.warn("%s keeps %d dead letters of group %s that were deleted at the source, because it cannot delete them", qc.to.name, len(letters), group)
			return err
		}
		for page := range slices.Chunk(letters, protocol.MaxBatchAcks) {
			q := &protocol.DeleteDeadLettersRequest{Group: qc.to.ns.Wrap(group), QueueID: qc.to.id, Letters: page}
			if _, err := call(ctx, qc.to.broker, q); rejected(err) {
				m.warn("%s keeps dead letters of group %s that were deleted at the source: %v", qc.to.name, group, err)
				break
			} else if err != nil {
				return err
			}
		}
		return err
	})
}

func (qc *queueCopier) deletedCopies(ctx context.Context) (letters []protocol.StoredLetter, err error) {
	gp := &groupProgress{name: protocol.DeletedLettersGroup, unfinished: make(map[int64]*unfinished)}
	if gp.end, err = qc.from.committed(ctx, gp.name); err != nil {
		return nil, err
	}
	if err := gp.readWindow(ctx, qc.from); err != nil || gp.end <= 0 {
		return nil, err
	}
	copies, err := qc.to.reader(ctx, 0)
	if err != nil {
		return nil, err
	}
	err = copies.each(ctx, func(rec record) error {
		if o := rec.origin(); o.sourceID == qc.sourceID() && o.offset < gp.end && gp.unfinished[o.offset] == nil {
			letters = append(letters, protocol.StoredLetter{Offset: rec.offset, Position: rec.Position()})
		}
		return nil
	})
	return letters, err
}
