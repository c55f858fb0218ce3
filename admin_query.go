package pocketmq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// defaultQueryMessages is the default max of MessagesByKey: one full response.
const defaultQueryMessages = maxQueryMessages

// QueueStats are the bounds of a queue. Java: TopicOffset.
type QueueStats struct {
	MinOffset     int64     // of the first message kept
	MaxOffset     int64     // after the last one
	LastStoreTime time.Time // when the last one was stored; the zero time when none is kept
}

// TopicStats returns the offset range of every readable or writable queue of a topic.
// If some masters fail, the results of the others are returned with an error that names
// the failed ones.
//
// Errors: ErrNoRoute, ErrIllegalName, ErrUnreachable if no master is known or responds,
// ErrTimeout. Java: examineTopicStats.
func (a *Admin) TopicStats(ctx context.Context, topic string) (map[MessageQueue]QueueStats, error) {
	var stats map[MessageQueue]QueueStats
	err := a.withTimeout(ctx, "statistics of topic "+topic, func(ctx context.Context) error {
		results, err := onTopicMasters(ctx, a, topic, func(ctx context.Context, m master) (*protocol.GetTopicStatsResponse, error) {
			return client.Call(ctx, a.client, m.addr, &protocol.GetTopicStatsRequest{Topic: topic})
		})
		for _, result := range results {
			if result.value == nil {
				continue
			}
			if stats == nil {
				stats = make(map[MessageQueue]QueueStats)
			}
			for id, q := range result.value.Queues {
				stats[MessageQueue{Topic: topic, BrokerName: result.from.name, QueueID: id}] = QueueStats(q)
			}
		}
		return err
	})
	return stats, err
}

// MessageByID returns the message with an offset message ID (SendResult.OffsetMsgID,
// MessageExt.OffsetMsgID), even if consumers cannot see it. It queries the broker whose
// address is in the ID, and then the other members of its broker group. If no name server
// knows that address, it queries all brokers. Queue.BrokerName is empty if the broker that
// has the message is not registered.
//
// The ID names a log position, which may be reused after a power cut truncates the log.
// MessageByUniqueKey is not affected by that.
//
// Errors: ErrNotFound if the message has expired, never existed, or was stored under
// another address; both that and ErrInvalidConfig for a malformed ID; ErrUnreachable or
// ErrTimeout if the broker in the ID fails and no other has the message.
// Java: MQAdminImpl.viewMessage.
func (a *Admin) MessageByID(ctx context.Context, offsetMsgID string) (*MessageExt, error) {
	host, position, err := message.ParseOffsetMsgID(offsetMsgID)
	if err != nil {
		if err := a.life.Check(); err != nil {
			return nil, err
		}
		return nil, protocol.Tagged(err.Error()+"; a message id made by a producer is looked up with Admin.MessageByUniqueKey",
			ErrInvalidConfig, ErrNotFound, err)
	}
	var m *MessageExt
	err = a.withTimeout(ctx, "message id "+offsetMsgID, func(ctx context.Context) error {
		m, err = a.locate(ctx, netip.AddrPortFrom(host.Addr().Unmap(), host.Port()), position)
		return err
	})
	return m, err
}

// locate finds the record that host stored at a position. Replicas have it at the same
// position, with the same store host. They are asked once host has failed or is slow.
func (a *Admin) locate(ctx context.Context, host netip.AddrPort, position int64) (*MessageExt, error) {
	origin, others := a.possibleHolders(ctx, host.String())
	ctx, found := context.WithCancel(ctx)
	defer found()
	patience, widen := withShare(ctx, 3)
	defer widen()
	var originErr error // explains a failure better than those of the others
	results, _ := onMasters(ctx, append(others, origin), func(ctx context.Context, b master) (*MessageExt, error) {
		if b != origin {
			if <-patience.Done(); ctx.Err() != nil {
				return nil, nil
			}
		}
		m, err := a.view(ctx, b.addr, host, position)
		if err == nil {
			m.Queue.BrokerName = b.name
			found()
		} else if b == origin {
			originErr = err
			widen()
		}
		return m, nil
	})
	for _, result := range results {
		if result.value != nil {
			return result.value, nil
		}
	}
	return nil, originErr
}

// possibleHolders returns the broker at addr and the other members of its broker group.
// If addr is not registered, its group is unknown, and others are all brokers.
func (a *Admin) possibleHolders(ctx context.Context, addr string) (origin master, others []master) {
	ctx, cancel := withShare(ctx, 2)
	defer cancel()
	groups, err := a.client.ClusterInfo(ctx)
	if err != nil {
		a.log.Debug("the broker at an address has no name", "addr", addr, "err", err)
	}
	origin.addr = addr
	for _, b := range groups {
		for _, member := range b.Addrs {
			if member == addr {
				origin.name = b.BrokerName
			} else if a.inCluster(b) {
				others = append(others, master{b.BrokerName, member})
			}
		}
	}
	return origin, slices.DeleteFunc(others, func(b master) bool { return origin.name != "" && b.name != origin.name })
}

// view asks the broker at addr for the record that host stored at a position.
func (a *Admin) view(ctx context.Context, addr string, host netip.AddrPort, position int64) (*MessageExt, error) {
	resp, err := client.Call(ctx, a.client, addr, &protocol.ViewMessageRequest{Position: position})
	switch {
	case errors.Is(err, ErrNotFound):
		return nil, fmt.Errorf("%w; it is not kept any more, or was never stored there", err)
	case err != nil:
		return nil, err
	}
	m, err := a.codec.DecodeExt(resp.Record, "", "")
	if err == nil && (m.CommitLogOffset != position || m.StoreHost != host) {
		return nil, fmt.Errorf("what the broker at %v has there was stored as %s: %w", addr, m.OffsetMsgID, ErrNotFound)
	}
	return m, err
}

// MessageByUniqueKey searches all broker groups of a topic for a producer's MsgID, as
// MessagesByKey does. If a retried send stored several copies, it returns the oldest.
//
// Errors: ErrNotFound if no master has it; ErrInvalidConfig for an empty ID;
// ErrNoRoute, ErrIllegalName, ErrUnreachable, ErrTimeout.
// Java: MQAdminImpl.queryMessageByUniqKey.
func (a *Admin) MessageByUniqueKey(ctx context.Context, topic, msgID string) (*MessageExt, error) {
	var m *MessageExt
	p := configErrors{what: "query of topic " + topic}
	if msgID == "" {
		p.add("the message id is empty")
	}
	err := a.withTimeout(ctx, fmt.Sprintf("message %s of topic %s", msgID, topic), func(ctx context.Context) error {
		if err := p.err(); err != nil {
			return err
		}
		q := protocol.QueryMessageRequest{Topic: topic, Key: msgID, Unique: true}
		found, notFound, err := a.query(ctx, q, math.MaxInt, func(m *MessageExt) bool { return m.Property(message.PropUniqKey) == msgID })
		switch {
		case len(found) > 0:
			m = found[len(found)-1]
			return nil
		case err != nil:
			return err
		}
		return notFound
	})
	return m, err
}

// MessagesByKey searches all broker groups of a topic for messages with key in their
// Keys. If a master is absent or fails, it queries a slave, which may lag.
//
// from and to limit the store time, inclusive, in milliseconds; a zero time is no
// limit. It returns up to max messages (0 = 64, -1 = all), newest first. An empty
// result is not an error. If some broker groups fail, the results of the others are
// returned with an error that names the failed ones.
//
// Errors: ErrInvalidConfig for an invalid key, range or max; ErrNoRoute,
// ErrIllegalName, ErrUnreachable, ErrTimeout. Java: MQAdminImpl.queryMessage.
//
// Differs: RocketMQ returns at most 64 messages per broker, whatever max is.
func (a *Admin) MessagesByKey(ctx context.Context, topic, key string, from, to time.Time, max int) ([]*MessageExt, error) {
	p := configErrors{what: "query of topic " + topic}
	checkMax(&p, &max)
	checkKey(&p, key)
	checkRange(&p, from, to)
	var found []*MessageExt
	err := a.withTimeout(ctx, fmt.Sprintf("messages with key %s of topic %s", key, topic), func(ctx context.Context) (err error) {
		if err := p.err(); err != nil {
			return err
		}
		q := protocol.QueryMessageRequest{Topic: topic, Key: key, From: from, To: to}
		found, _, err = a.query(ctx, q, max, func(m *MessageExt) bool { return slices.Contains(m.Keys, key) })
		return err
	})
	return found, err
}

// checkMax validates and resolves the limit of a query.
func checkMax(p *configErrors, max *int) {
	switch {
	case *max == 0:
		*max = defaultQueryMessages
	case *max == -1:
		*max = math.MaxInt
	case *max < 0:
		p.add("max is %d, must be positive, 0 (= %d) or -1 (all)", *max, defaultQueryMessages)
	}
}

func checkRange(p *configErrors, from, to time.Time) {
	if !from.IsZero() && !to.IsZero() && to.Before(from) {
		p.add("from %v is after to %v", from, to)
	}
}

// MessagesByTime is MessagesByKey for all messages of a topic's readable queues. It reads
// at the masters and moves no group's offsets.
func (a *Admin) MessagesByTime(ctx context.Context, topic string, from, to time.Time, max int) ([]*MessageExt, error) {
	p := configErrors{what: "query of topic " + topic}
	checkMax(&p, &max)
	checkRange(&p, from, to)
	var found []*MessageExt
	keep := func(list, more []*MessageExt) []*MessageExt {
		list = append(list, more...)
		slices.SortFunc(list, newestFirst)
		return list[:min(len(list), max)]
	}
	err := a.withTimeout(ctx, "messages of topic "+topic, func(ctx context.Context) error {
		if err := p.err(); err != nil {
			return err
		}
		results, err := onTopicMasters(ctx, a, topic, func(ctx context.Context, m master) (list []*MessageExt, err error) {
			stats, err := client.Call(ctx, a.client, m.addr, &protocol.GetTopicStatsRequest{Topic: topic})
			if err != nil {
				return nil, err
			}
			for id, bounds := range stats.Queues {
				more, err := a.readBackwards(ctx, m, MessageQueue{Topic: topic, BrokerName: m.name, QueueID: id}, QueueStats(bounds), from, to, max)
				if list = keep(list, more); err != nil {
					return list, err
				}
			}
			return list, nil
		})
		for _, result := range results {
			found = keep(found, result.value)
		}
		return err
	})
	return found, err
}

// readBackwards returns at least the newest limit messages of q that were stored between
// from and to, or all of them.
func (a *Admin) readBackwards(ctx context.Context, m master, q MessageQueue, bounds QueueStats, from, to time.Time, limit int) (found []*MessageExt, err error) {
	first, end := bounds.MinOffset, bounds.MaxOffset
	search := func(t time.Time, offset *int64) error {
		if t.IsZero() || first >= end {
			return nil
		}
		resp, err := client.Call(ctx, a.client, m.addr, &protocol.SearchOffsetRequest{Topic: q.Topic, QueueID: q.QueueID, Time: t})
		if err == nil {
			*offset = resp.Offset
		}
		return err
	}
	if !to.IsZero() {
		to = to.Add(time.Millisecond)
	}
	if err := cmp.Or(search(from, &first), search(to, &end)); err != nil {
		return nil, err
	}
	// The window grows, because a compacted queue has gaps.
	for window := int64(min(limit, 1024)); first < end && len(found) < limit; window *= 2 {
		begin := max(first, end-window)
		for next := begin; next < end; {
			resp, err := client.Call(ctx, a.client, m.addr, &protocol.PullMessageRequest{
				Group: message.ToolsGroup, Topic: q.Topic, QueueID: q.QueueID, Offset: next, MaxMessages: int(min(end-next, 32)), HasExpression: true, Expression: "*",
			})
			if err != nil {
				return found, err
			}
			for _, rec := range resp.Records {
				msg, err := a.codec.DecodeExt(rec, m.name, q.Topic)
				if err != nil {
					return found, err
				}
				if msg.QueueOffset < end {
					found = append(found, msg)
				}
			}
			if resp.NextBeginOffset <= next {
				break
			}
			next = resp.NextBeginOffset
		}
		end = begin
	}
	return found, nil
}

// ResendDeadLetter gives a message of %DLQ%group to that group once more, through its
// retry topic and after the first delay level. No other group gets it. The dead letter
// stays in its queue, and another failure adds a new one.
//
// Errors: ErrInvalidConfig for any other message; ErrIllegalOperation while the group is
// orderly or has only members that read no retries, such as a SimpleConsumer; ErrNotFound,
// ErrUnreachable, ErrTimeout.
func (a *Admin) ResendDeadLetter(ctx context.Context, m *MessageExt) error {
	return a.withTimeout(ctx, "resend dead letter", func(ctx context.Context) error {
		if m == nil || !strings.HasPrefix(m.Queue.Topic, message.DLQPrefix) {
			return fmt.Errorf("%w: ResendDeadLetter needs a message of a %s topic", ErrInvalidConfig, message.DLQPrefix)
		}
		group := strings.TrimPrefix(m.Queue.Topic, message.DLQPrefix)
		masters, err := a.masters(ctx, []string{m.Queue.BrokerName})
		if err != nil {
			return err
		}
		online, err := callMaster(ctx, a, masters[0], &protocol.GetConsumerConnectionRequest{Group: group})
		if err != nil && client.ErrorCode(err) != protocol.ConsumerNotOnline {
			return err
		}
		if err == nil {
			locks, _ := a.Locks(ctx, group) // members that do not respond say nothing
			retries := slices.ContainsFunc(online.Subscriptions, func(s protocol.Subscription) bool { return s.Topic == message.RetryTopic(group) })
			if len(locks) > 0 || !retries {
				return fmt.Errorf("%w: group %s is orderly or reads no retry topic; send the message to topic %s again", protocol.ErrIllegalOperation, group, m.Topic)
			}
		}
		_, err = callMaster(ctx, a, masters[0], &protocol.ConsumerSendMsgBackRequest{
			Group: group, Position: m.CommitLogOffset, MsgID: m.MsgID, DelayLevel: 1, MaxReconsumeTimes: new(int32(math.MaxInt32)), LastError: m.LastError(),
		})
		return err
	})
}

// OpenTransaction is a prepared message that is neither committed nor rolled back.
type OpenTransaction struct {
	Queue         MessageQueue // receives the message after a commit
	ProducerGroup string
	TransactionID string // SendResult.TransactionID
	OffsetMsgID   string // of the prepared record; see Admin.MessageByID
	StoreTime     time.Time
	Checks        int // sent to producers so far
}

// OpenTransactions lists the open transactions of a topic and a producer group on all
// masters, oldest first. "" matches any topic or group. If some masters fail, the
// results of the others are returned with an error that names the failed ones.
//
// Errors: ErrNotSupported from RocketMQ's brokers; ErrNoRoute, ErrIllegalName,
// ErrUnreachable, ErrTimeout.
func (a *Admin) OpenTransactions(ctx context.Context, topic, producerGroup string) ([]OpenTransaction, error) {
	list := func(ctx context.Context, m master) ([]OpenTransaction, error) {
		return a.transactionsAt(ctx, m, protocol.ListTransactionsRequest{Topic: topic, ProducerGroup: producerGroup})
	}
	var results []masterResult[[]OpenTransaction]
	err := a.withTimeout(ctx, "list open transactions", func(ctx context.Context) (err error) {
		if topic == "" {
			results, err = onAllMasters(ctx, a, list)
		} else {
			results, err = onTopicMasters(ctx, a, topic, list)
		}
		return err
	})
	var open []OpenTransaction
	for _, result := range results {
		open = append(open, result.value...)
	}
	slices.SortStableFunc(open, func(a, b OpenTransaction) int { return a.StoreTime.Compare(b.StoreTime) })
	return open, err
}

// ResumeTransaction reopens a transaction that a broker discarded.
// discarded is its copy, consumed from the topic TRANS_CHECK_MAX_TIME_TOPIC. Resuming a
// copy twice can deliver the message twice.
//
// Errors: ErrInvalidConfig for any other message, or if its broker group has no master;
// ErrUnreachable, ErrTimeout. Java: resumeCheckHalfMessage.
func (a *Admin) ResumeTransaction(ctx context.Context, discarded *MessageExt) error {
	return a.withTimeout(ctx, "resume transaction", func(ctx context.Context) error {
		if discarded == nil || discarded.Queue.Topic != message.DiscardedTransactionTopic {
			return fmt.Errorf("%w: ResumeTransaction needs a message of topic %s", ErrInvalidConfig, message.DiscardedTransactionTopic)
		}
		// The address in the ID is stale after a failover.
		masters, err := a.masters(ctx, []string{discarded.Queue.BrokerName})
		if err != nil {
			return err
		}
		_, err = client.Call(ctx, a.client, masters[0].addr, &protocol.ResumeCheckHalfMessageRequest{Topic: discarded.Queue.Topic, MsgID: discarded.OffsetMsgID})
		return err
	})
}

// transactionsAt reads all pages of one master. Earlier pages are returned even with an error.
func (a *Admin) transactionsAt(ctx context.Context, m master, q protocol.ListTransactionsRequest) (open []OpenTransaction, err error) {
	for {
		page, err := callMaster(ctx, a, m, &q)
		if err != nil {
			return open, err
		}
		for _, t := range page.Transactions {
			open = append(open, OpenTransaction{
				Queue:         MessageQueue{Topic: t.Topic, BrokerName: m.name, QueueID: t.QueueID},
				ProducerGroup: t.ProducerGroup, TransactionID: t.TransactionID, OffsetMsgID: t.OffsetMsgID, StoreTime: t.StoreTime, Checks: t.Checks,
			})
		}
		if q.After = page.Next; q.After == 0 {
			return open, nil
		}
	}
}

// checkKey rejects a key that no message can have.
func checkKey(p *configErrors, key string) {
	switch {
	case key == "":
		p.add("the key is empty")
	case strings.Contains(key, " "):
		p.add("key %q contains a blank, which separates keys: ask for each on its own", key)
	}
}

// query returns up to limit matches from all broker groups of a topic, newest first.
// notFound is the error to report for an empty result. It is ErrNotFound only if every
// master responded.
func (a *Admin) query(ctx context.Context, q protocol.QueryMessageRequest, limit int, match func(*MessageExt) bool) (found []*MessageExt, notFound, err error) {
	type part struct {
		found    []*MessageExt
		notFound error
	}
	groups, err := a.topicGroups(ctx, q.Topic)
	if err != nil {
		return nil, nil, err
	}
	var targets []master
	members := make(map[string]*replicas)
	for _, b := range groups {
		targets, members[b.BrokerName] = append(targets, master{name: b.BrokerName}), replicasOf(b)
	}
	results, err := onMasters(ctx, targets, func(ctx context.Context, m master) (part, error) {
		found, notFound, err := a.queryOne(ctx, members[m.name], q, limit, match)
		return part{found, notFound}, err
	})
	var names []string
	var masterErrs []error
	none := []error{ErrNotFound}
	for _, result := range results {
		found = append(found, result.value.found...)
		names = append(names, result.from.name)
		masterErrs = append(masterErrs, members[result.from.name].masterErr)
		if result.value.notFound != nil {
			none = append(none, result.value.notFound)
		}
	}
	notFound = protocol.Tagged("not found on "+strings.Join(names, ", ")+"; it is not kept any more, or was never stored there", none...)
	if err := errors.Join(masterErrs...); err != nil {
		notFound = fmt.Errorf("not on the members that responded, but a master may have it: %w", err)
	}
	slices.SortFunc(found, newestFirst)
	return found[:min(len(found), limit)], notFound, err
}

// newestFirst orders messages by store time, then by broker and position.
func newestFirst(a, b *MessageExt) int {
	return cmp.Or(b.StoreTime.Compare(a.StoreTime), cmp.Compare(a.Queue.BrokerName, b.Queue.BrokerName), cmp.Compare(b.CommitLogOffset, a.CommitLogOffset))
}

// queryOne pages through one broker group's results until limit messages match. notFound
// is the broker's QueryNotFound response. Earlier matches are returned even with an error.
func (a *Admin) queryOne(ctx context.Context, from *replicas, q protocol.QueryMessageRequest, limit int, match func(*MessageExt) bool) (found []*MessageExt, notFound, err error) {
	for len(found) < limit {
		q.MaxMessages = min(limit-len(found), maxQueryMessages)
		resp, err := callReplicas(ctx, a, from, &q)
		var serverErr *protocol.Error
		switch {
		case errors.As(err, &serverErr) && serverErr.Code == protocol.QueryNotFound:
			return found, serverErr, nil
		case err != nil:
			return found, nil, err
		}
		below, oldest := q.Below, time.Time{}
		for _, rec := range slices.Backward(resp.Records) {
			m, err := a.codec.DecodeExt(rec, from.name, q.Topic)
			if err != nil {
				return found, nil, err
			}
			if below > 0 && m.CommitLogOffset >= below { // a repeat from a broker that ignores Below
				continue
			}
			below, oldest = m.CommitLogOffset, m.StoreTime
			if m.Queue.Topic == q.Topic && match(m) { // brokers may match by hash only
				found = append(found, m)
			}
		}
		if !resp.More || below == q.Below {
			break
		}
		q.Below, q.To = below, oldest
	}
	return found[:min(len(found), limit)], nil, nil
}

// BrokerStats is a running broker's own report. It has the figures of mqadmin brokerStatus.
type BrokerStats struct {
	Name string // of the broker group
	ID   int64  // in the routes: 0 for the master
	Addr string
	Err  error // why the broker gave no report; the fields below are then zero

	Version          string // of RocketMQ's protocol, such as "V5_3_3"
	Started          time.Time
	PutRate, GetRate float64           // messages per second, over the last minute
	DiskUsed         float64           // share of the file system, 0 to 1; negative if unknown
	Oldest           time.Time         // store time of the first message; zero without one
	Values           map[string]string // all figures, by RocketMQ's names
}

// BrokerStats queries every master and slave in the routes, and sorts them by name and ID.
// It fails only if it cannot list the brokers. With an ACL it needs an administrator.
func (a *Admin) BrokerStats(ctx context.Context) ([]BrokerStats, error) {
	var brokers []*BrokerStats
	if err := a.withTimeout(ctx, "broker statistics", func(ctx context.Context) error {
		groups, err := a.brokerGroups(ctx)
		for _, g := range groups {
			for id, addr := range g.Addrs {
				brokers = append(brokers, &BrokerStats{Name: g.BrokerName, ID: id, Addr: addr})
			}
		}
		return errors.Join(err, node.Each(brokers, func(s *BrokerStats) error {
			resp, err := client.Call(ctx, a.client, s.Addr, &protocol.GetRuntimeInfoRequest{})
			if s.Err = err; err == nil {
				s.parse(resp.Values)
			}
			return nil
		}))
	}); err != nil {
		return nil, err
	}
	list := make([]BrokerStats, len(brokers))
	for i, s := range brokers {
		list[i] = *s
	}
	slices.SortFunc(list, func(a, b BrokerStats) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID)) })
	return list, nil
}

// parse leaves a field zero if its figure is missing or malformed.
func (s *BrokerStats) parse(values map[string]string) {
	number := func(text string, field int) (f float64) {
		if fields := strings.Fields(text); field < len(fields) {
			f, _ = strconv.ParseFloat(fields[field], 64)
		}
		if math.IsNaN(f) || math.IsInf(f, 0) {
			return 0
		}
		return f
	}
	instant := func(key string) (t time.Time) {
		if ms := number(values[key], 0); ms > 0 {
			t = time.UnixMilli(int64(ms))
		}
		return t
	}
	s.Values, s.Version, s.DiskUsed = values, values["brokerVersionDesc"], number(values["commitLogDiskRatio"], 0)
	s.Started, s.Oldest = instant("bootTimestamp"), instant("earliestMessageTimeStamp")
	const minute = 1 // of the rates over 10 s, 1 min and 10 min
	s.PutRate, s.GetRate = number(values["putTps"], minute), number(cmp.Or(values["getTransferredTps"], values["getTransferedTps"]), minute)
}
