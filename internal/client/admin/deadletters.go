package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// DeadLetters searches the dead-letter topic of a consumer group, which its first dead letter creates.
func (a *Admin) DeadLetters(ctx context.Context, group string, s Search) ([]*message.Ext, error) {
	s.Topic = message.DLQTopic(group)
	found, err := a.Search(ctx, s)
	if errors.Is(err, protocol.ErrNoRoute) && len(found) == 0 {
		return nil, a.RequireGroup(ctx, group)
	}
	return found, err
}

// Resolution is what ResolveDeadLetters does with each dead letter.
type Resolution struct{ Resend, Delete bool }

// ResolveDeadLetters resends or deletes the dead letters with either kind of ID, or with nil all that
// are readable. It returns their message IDs. It deletes only those that it has read, and after their
// resend, so a message that fails again stays a dead letter.
func (a *Admin) ResolveDeadLetters(ctx context.Context, group string, ids []string, how Resolution) (resolved []string, _ error) {
	letters, readErr := a.DeadLetters(ctx, group, Search{OldestFirst: true, Limit: math.MaxInt, HashBodies: true})
	if stops(readErr) {
		return nil, readErr
	}
	wanted, known := make(map[string]bool), make(map[string]bool)
	for _, m := range letters {
		known[m.MsgID], known[m.OffsetMsgID] = true, true
	}
	for _, id := range ids {
		wanted[id] = true
		if !known[id] {
			return nil, protocol.Tagged("the group has no dead letter "+id, protocol.ErrNotFound)
		}
	}
	letters = slices.DeleteFunc(letters, func(m *message.Ext) bool { return ids != nil && !wanted[m.MsgID] && !wanted[m.OffsetMsgID] })
	done := make(map[[3]string]bool) // a message that failed again is stored twice. An import can give its ID to another
	for runs := queueRuns(letters); len(runs) > 0; {
		batch, rest := runs[0], []*message.Ext(nil)
		if how.Resend && how.Delete { // a broker that cannot delete must not get the resends
			if err := a.deleteDeadLetters(ctx, group, batch[0].Queue, nil); err != nil {
				return resolved, err
			}
		}
		var names []string
		var err error
		for i, m := range batch {
			key := [3]string{m.Property(message.PropRetryTopic), m.MsgID, string(m.Body)}
			if done[key] && !wanted[m.OffsetMsgID] {
				continue
			}
			if how.Resend {
				resend := func() error { return a.ResendDeadLetter(ctx, group, m) }
				if how.Delete && i == 0 { // otherwise deleting the resent ones frees space
					err = awaitSpace(ctx, resend)
				} else {
					err = resend()
				}
				if err != nil {
					batch, rest = batch[:i], batch[i:]
					break
				}
			}
			names, done[key] = append(names, m.MsgID), true
		}
		if how.Delete && len(batch) > 0 {
			if failure := a.deleteDeadLetters(ctx, group, batch[0].Queue, batch); failure != nil {
				err = errors.Join(err, failure)
				if !how.Resend {
					names = nil
				}
			} else if errors.Is(err, protocol.ErrDiskFull) { // the deletion makes room for the next resend
				err = nil
			}
		}
		resolved = append(resolved, names...)
		if err != nil {
			return resolved, err
		}
		runs[0] = rest
		if len(rest) == 0 {
			runs = runs[1:]
		}
	}
	return resolved, readErr
}

// awaitSpace repeats a call that lacks space, which gives a full broker the time to reclaim its garbage.
func awaitSpace(ctx context.Context, call func() error) error {
	const patience, pause = 20 * time.Second, 250 * time.Millisecond
	began := time.Now()
	for {
		err := call()
		if !errors.Is(err, protocol.ErrDiskFull) || time.Since(began) >= patience {
			return err
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return errors.Join(err, ctx.Err())
		}
	}
}

// queueRuns cuts messages into runs of one queue that fit a request.
func queueRuns(msgs []*message.Ext) (runs [][]*message.Ext) {
	for len(msgs) > 0 {
		n := 1
		for n < min(len(msgs), protocol.MaxBatchAcks) && msgs[n].Queue == msgs[0].Queue {
			n++
		}
		runs, msgs = append(runs, msgs[:n]), msgs[n:]
	}
	return runs
}

func (a *Admin) deleteDeadLetters(ctx context.Context, group string, q message.Queue, letters []*message.Ext) error {
	masters, err := a.mastersToChange(ctx, []string{q.BrokerName})
	if err != nil {
		return err
	}
	req := &protocol.DeleteDeadLettersRequest{Group: group, QueueID: q.QueueID}
	for _, m := range letters {
		req.Letters = append(req.Letters, protocol.StoredLetter{Offset: m.QueueOffset, Position: m.CommitLogOffset})
	}
	_, err = callMaster(ctx, a, masters[0], req)
	return err
}

// ResendDeadLetter sends a dead letter back to the retry topic of its group.
func (a *Admin) ResendDeadLetter(ctx context.Context, group string, m *message.Ext) error {
	masters, err := a.mastersToChange(ctx, []string{m.Queue.BrokerName})
	if err != nil {
		return err
	}
	online, err := callMaster(ctx, a, masters[0], &protocol.GetConsumerConnectionRequest{Group: group})
	if err != nil && client.ErrorCode(err) != protocol.ConsumerNotOnline {
		return err
	}
	if err == nil && !slices.ContainsFunc(online.Subscriptions, func(s protocol.Subscription) bool { return s.Topic == message.RetryTopic(group) }) {
		topic := cmp.Or(m.Property(message.PropRetryTopic), m.Topic)
		return fmt.Errorf("%w: no member of group %s reads its retry topic; send the message to topic %s again", protocol.ErrIllegalOperation, group, topic)
	}
	_, err = callMaster(ctx, a, masters[0], &protocol.ConsumerSendMsgBackRequest{
		Group: group, Position: m.CommitLogOffset, MsgID: m.MsgID, DelayLevel: 1, MaxReconsumeTimes: new(int32(math.MaxInt32)), LastError: m.LastError(),
	})
	return err
}
