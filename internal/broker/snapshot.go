package broker

import (
	"context"

	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/snapshot"
	"github.com/pocketmq/pocketmq/protocol"
)

// unreadPages is the rest of the metadata snapshot that a session is reading.
type unreadPages struct {
	data   []byte
	offset int64 // bytes read
}

func (b *Broker) readSnapshot(ctx context.Context, s *node.Session, q *protocol.ReadSnapshotRequest) (*protocol.ReadSnapshotResponse, error) {
	held, _ := b.unread.Load(s.ID)
	rest, _ := held.(unreadPages)
	page := new(protocol.ReadSnapshotResponse)
	if q.Offset == 0 {
		b.replica.ReplicateCommit(ctx, false) // so that the log at the snapshot's position has its revisions
		taken, err := b.meta.Snapshot(ctx, q)
		if err != nil {
			return nil, err
		}
		rest, page.Position = unreadPages{data: taken.Encode()}, taken.Position
	} else if rest.offset != q.Offset {
		return nil, protocol.Errorf(protocol.SystemError, "the snapshot cannot continue at byte %d, because the connection was lost; read it again", q.Offset)
	}
	n := min(len(rest.data), snapshot.PageSize)
	if page.Data, page.Last = rest.data[:n], n == len(rest.data); page.Last {
		b.unread.Delete(s.ID)
		return page, nil
	}
	return page, s.Register(func() { b.unread.Store(s.ID, unreadPages{rest.data[n:], rest.offset + int64(n)}) })
}
