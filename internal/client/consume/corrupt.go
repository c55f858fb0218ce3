package consume

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/rocketmq/remark"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// How long a queue waits at a corrupt record before it skips it.
const (
	// replicaDownWait applies while a replica that may have the record does not respond.
	replicaDownWait = 10 * time.Minute
	// replicaUnsureWait applies while a replica has not reached the record, or the routes
	// may lack a replica because the size of the broker group is unknown.
	replicaUnsureWait = 2 * time.Minute
)

// remarkOf returns the remark of a broker's SystemError, or "".
func remarkOf(err error) string {
	if e, ok := errors.AsType[*protocol.Error](err); ok && e.Code == protocol.SystemError {
		return e.Remark
	}
	return ""
}

// IsCorrupt reports whether a pull failed at a corrupt record.
func IsCorrupt(err error) bool { return strings.Contains(remarkOf(err), remark.Corrupt) }

// replicasIn returns the size of the broker group that an error gives, or 0.
func replicasIn(err error) (n int) {
	_, rest, _ := strings.Cut(remarkOf(err), remark.Replicas)
	_, _ = fmt.Sscanf(rest, "%d]", &n) // n stays 0 if it is missing or malformed
	return n
}

// copies is what the replicas of a broker group have at one offset.
type copies struct {
	intact *protocol.PullMessageResponse // moves past the offset; nil if no replica can

	corrupt  error // from a replica whose record is corrupt
	badIndex error // from a replica that has the record but cannot find it
	down     error // a replica did not respond, or is in no route
	unsure   bool  // see replicaUnsureWait
}

// findCopy reads one record from each replica in turn, the master first, until one has it
// intact. It applies no tag filter: with one, the corrupt record could be a later one.
func (bc *brokerCalls) findCopy(ctx context.Context, q message.Queue, offset, epoch int64, f Filter) (c copies) {
	if f.SQL == "" {
		f = Filter{}
	}
	req := &protocol.PullMessageRequest{
		Group: bc.cfg.Group, Topic: q.Topic, QueueID: q.QueueID, Offset: offset, MaxMessages: 1, Epoch: epoch, Peek: true,
		HasExpression: true, Expression: f.expression(), ExpressionType: f.expressionType(),
	}
	addrs, size := bc.replicasOf(q), 0
	for _, id := range slices.Sorted(maps.Keys(addrs)) {
		var resp *protocol.PullMessageResponse
		var lost bool
		err := bc.callAt(ctx, q.BrokerName, addrs[id], offsetTimeout, func(ctx context.Context, conn protocol.Conn) (err error) {
			if resp, err = protocol.Call(ctx, conn, req); err == nil && c.corrupt != nil {
				lost, err = lacksRecord(ctx, conn, *req)
			}
			return err
		})
		size = max(size, replicasIn(err))
		switch {
		case strings.Contains(remarkOf(err), remark.Corrupt+remark.InLog):
			c.corrupt = err
		case IsCorrupt(err):
			c.badIndex = err
		case err != nil:
			c.down = err
		case lost: // this replica has copied the gap, so try the next
		case resp.Code == protocol.PullOffsetMoved && id == protocol.MasterID,
			resp.Code != protocol.PullOffsetMoved && resp.NextBeginOffset > offset:
			return copies{intact: resp}
		case offset >= resp.MinOffset: // otherwise the replica has deleted it
			c.unsure = true
		}
	}
	c.unsure = c.unsure || size == 0
	if _, master := addrs[protocol.MasterID]; c.down == nil && (!master || len(addrs) < size) {
		c.down = fmt.Errorf("a replica of %s is in no route: %w", q.BrokerName, protocol.ErrUnreachable)
	}
	return c
}

// lacksRecord reports whether a replica has the offset of a pull without its record, because
// it has copied a log in which that was corrupt.
func lacksRecord(ctx context.Context, conn protocol.Conn, req protocol.PullMessageRequest) (bool, error) {
	req.Expression, req.ExpressionType = "*", protocol.ExpressionTag
	resp, err := protocol.Call(ctx, conn, &req)
	if err != nil || resp.Code == protocol.PullOffsetMoved {
		return false, err
	}
	return resp.NextBeginOffset > req.Offset+int64(len(resp.Records)), nil
}

// lost reports whether the record is to be skipped after the given wait for it.
func (c copies) lost(waited time.Duration) bool {
	switch {
	case c.corrupt == nil || c.badIndex != nil:
		return false
	case c.down != nil:
		return waited >= replicaDownWait
	}
	return !c.unsure || waited >= replicaUnsureWait
}

// pullCorrupt continues after a pull that failed with err on corrupt data: from another
// replica, or past the record if none has it. It returns the wait before the next pull.
func (pl *puller) pullCorrupt(ctx context.Context, h *heldQueue, offset, epoch int64, err error) time.Duration {
	if h.corruptSince.IsZero() {
		h.corruptSince = time.Now()
	}
	c := pl.brokers.findCopy(ctx, h.queue, offset, epoch, h.filter)
	pl.table.mu.Lock()
	stale := h.staleLocked()
	pl.table.mu.Unlock()
	switch {
	case stale || ctx.Err() != nil:
		return 0
	case c.intact != nil:
		h.corruptSince = time.Time{}
		return pl.pulled(ctx, h, c.intact, offset, 0)
	case c.lost(time.Since(h.corruptSince)):
		pl.decoder.reportUnreadable(h.queue, offset, false, c.corrupt)
		return pl.pulled(ctx, h, &protocol.PullMessageResponse{Code: protocol.PullRetryImmediately, NextBeginOffset: offset + 1}, offset, 0)
	case c.badIndex != nil && h.poll.on:
		pl.table.failPoll(h, unreadableError(h.queue, offset, c.badIndex))
	}
	pl.brokers.refresh(ctx, h.queue.Topic) // a replica may have returned
	return pl.failed(ctx, h, joinErrors(err, c.down))
}

// readCorrupt is pullCorrupt for Consumer.Pull, whose caller decides what to skip.
func (bc *brokerCalls) readCorrupt(ctx context.Context, q message.Queue, offset int64, f Filter, err error) (*protocol.PullMessageResponse, error) {
	bc.refresh(ctx, q.Topic)
	switch c := bc.findCopy(ctx, q, offset, 0, f); {
	case c.intact != nil:
		return c.intact, nil
	case c.down != nil:
		return nil, fmt.Errorf("%w; another replica may have it: %w", err, c.down)
	}
	return nil, unreadableError(q, offset, err)
}
