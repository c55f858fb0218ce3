package proxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

const (
	// pollSlice limits one long poll at a broker. Between two, a receive looks at the group's
	// retry topic and for a new master.
	pollSlice = 2 * time.Second
	// foreignDelay is how long a retry waits for a member that subscribes to its topic.
	foreignDelay = 30 * time.Second
	// sharedSlice replaces pollSlice in a receive that polls several broker groups in turn.
	sharedSlice = 100 * time.Millisecond
	// maxJoinedBytes is the size from which a response gets no further lite topic.
	maxJoinedBytes = 1 << 20
)

// Receive is a request for messages.
type Receive struct {
	Group        string
	Subscription protocol.Subscription
	Broker       string // any broker of the topic if it has no such one
	Queue        int    // of the client's assignment
	Max          int
	Invisible    time.Duration // ignored with Renew
	Wait         time.Duration
	AttemptID    string

	// Renew keeps the messages invisible until the client settles them, as a push consumer needs.
	Renew bool
	// OneIfFIFO reduces Max to 1 in a FIFO group.
	OneIfFIFO bool
	lite      bool

	// With Renew, these show whether the client has got its previous response.
	Connection uint64
	Deadline   time.Time // of the call; zero = none
}

func (r *Receive) assignment() assignment {
	return assignment{r.Group, r.Subscription.Topic, r.Broker, r.Queue}
}

// ErrNoRoom, from deliver, ends a response early. The messages before it stay delivered.
var ErrNoRoom = errors.New("the endpoint holds too many messages that have not been read; read the open receives, or start fewer")

// Delivery is a received message.
type Delivery struct {
	*message.Ext
	Handle    string
	Invisible time.Duration
}

// Receive passes the messages of one pop to deliver, and waits if there are none. After an
// error of deliver it hands all of them back, because the SDKs discard an incomplete response.
func (s *Session) Receive(ctx context.Context, r Receive, deliver func(Delivery) error) error {
	return s.guard(ctx, r.Group, r.Subscription.Topic, func(ctx context.Context) error { return s.receive(ctx, r, deliver) })
}

func (s *Session) receive(ctx context.Context, r Receive, deliver func(Delivery) error) error {
	end, topic := time.Now().Add(r.Wait), r.Subscription.Topic
	if r.Renew {
		s.release(ctx, s.leases.nextReceive(r.assignment(), r.Connection, s.hasStream()), 0)
	}
	role := s.Role()
	push := r.Renew || role == LitePushConsumer // in strict mode, Go's renews nothing
	if err := s.Subscribe(ctx, r.Group, push, false, r.Subscription); err != nil {
		return err
	}
	broker, err := s.readableBroker(ctx, topic, r.Broker)
	if err != nil {
		return err
	}
	group, err := s.Group(ctx, r.Group, topic)
	if err != nil {
		return err
	}
	// Without settings, as after a restart of the endpoint, a lite consumer must not get the whole parent.
	if r.lite = role.IsLite() || role == Undeclared && (s.hasLiteSet(r.Group) || group.Attributes[lite.AttrParent] != ""); r.lite {
		group, err = s.CheckBinding(ctx, r.Group, topic, true)
		if err = cmp.Or(err, s.checkParent(ctx, topic)); err != nil {
			return err
		}
	}
	q := &protocol.PopMessageRequest{
		Group: r.Group, Topic: topic, QueueID: protocol.AllQueues, MaxMessages: min(r.Max, protocol.MaxPopMessages), Invisible: r.Invisible, FromLast: true,
		Expression: r.Subscription.Expression, ExpressionType: r.Subscription.ExpressionType, Order: group.ConsumeMessageOrderly,
		MaxReconsumeTimes: new(int32(-1)), // the group's, also at a strict broker
	}
	brokers, slice := []string{broker}, pollSlice
	if r.lite {
		q.LiteClient, q.AttemptID = s.id.ClientID, r.AttemptID
		if r.OneIfFIFO {
			q.MaxMessages = 1
		}
		if !push { // the SDKs' lite simple consumers name only the first broker group
			if brokers = s.readableBrokers(topic, broker); len(brokers) > 1 {
				slice = sharedSlice
			}
		}
	} else if q.Order {
		q.AttemptID = r.AttemptID
		if r.OneIfFIFO {
			q.MaxMessages = 1
		}
		// The SDKs work through a response in order, so a slow message would stop other queues.
		if r.Renew && !s.proxy.cfg.Policy.JoinQueues && s.isReadable(message.Queue{Topic: topic, BrokerName: r.Broker, QueueID: r.Queue}) {
			q.QueueID = r.Queue
		}
	}
	if r.Renew {
		q.Invisible = leaseTime
		if s.leases.count() >= maxLeases {
			return busy("this client holds %d unacknowledged messages, which is the limit; acknowledge some first", maxLeases)
		}
		if role == Consumer { // it has the batch size from its settings
			q.Prefetch = max(min(r.Max, s.proxy.cfg.Policy.PushBatch, maxLeases-s.leases.count())-q.MaxMessages, 0)
		}
	}
	for turn, pause := 1, client.FirstMasterPause; ; turn++ {
		broker, wait := brokers[turn%len(brokers)], min(time.Until(end), slice)
		if turn < len(brokers) {
			wait = 0
		}
		first, err := s.popOnce(ctx, broker, q, wait)
		if err == nil {
			all := []popped{first}
			if r.lite && (!push || s.proxy.cfg.Policy.JoinQueues) { // as with a FIFO group's queues
				all = s.popMore(ctx, broker, *q, first)
			}
			var n int
			if n, err = s.deliverAll(ctx, &r, broker, all, deliver); n > 0 || err != nil {
				return err
			}
		} else if isOutage(err) && ctx.Err() == nil {
			_, _ = s.client.Renew(ctx, topic) // the cached route stays
			_ = node.Sleep(ctx, min(pause, time.Until(end)))
			pause = min(2*pause, client.MaxMasterPause)
		} else {
			return err
		}
		if !time.Now().Before(end) && turn >= len(brokers) || ctx.Err() != nil {
			return err
		}
	}
}

func (s *Session) readableBroker(ctx context.Context, topic, wanted string) (string, error) {
	has := func(q message.Queue) bool { return q.BrokerName == wanted }
	route, err := s.route(ctx, topic)
	if err == nil && wanted != "" && !slices.ContainsFunc(route.Subscribe, has) {
		route, err = s.freshRoute(ctx, topic)
	}
	switch {
	case err != nil:
		return "", err
	case slices.ContainsFunc(route.Brokers, func(b protocol.BrokerData) bool { // only a broker's own policy knows these names
		return topic == b.BrokerName || topic == message.ReplyTopic(b.Cluster)
	}):
		return "", fmt.Errorf("%w: %s is a system topic; use another name", protocol.ErrNoPermission, topic)
	case len(route.Subscribe) == 0:
		return "", fmt.Errorf("%w: topic %s has no readable queue", protocol.ErrNoPermission, topic)
	case slices.ContainsFunc(route.Subscribe, has):
		return wanted, nil
	}
	return route.Subscribe[rand.IntN(len(route.Subscribe))].BrokerName, nil
}

// readableBrokers returns one and the other broker groups of a topic, in random order.
func (s *Session) readableBrokers(topic, one string) []string {
	names := []string{one}
	for _, q := range cmp.Or(s.client.Cached(topic), new(client.Route)).Subscribe {
		if !slices.Contains(names, q.BrokerName) {
			names = slices.Insert(names, rand.IntN(len(names)+1), q.BrokerName)
		}
	}
	return names
}

func (s *Session) isReadable(q message.Queue) bool {
	route := s.client.Cached(q.Topic)
	return route != nil && slices.Contains(route.Subscribe, q)
}

// popped is a response with the topic of its receipts.
type popped struct {
	topic string
	*protocol.PopMessageResponse
}

// popMore fills a response from further lite topics. The next receive reports an error.
func (s *Session) popMore(ctx context.Context, broker string, q protocol.PopMessageRequest, last popped) (all []popped) {
	for attempt, bytes := q.AttemptID, 0; len(last.Records) > 0; {
		for _, record := range last.Records {
			bytes += len(record)
		}
		all, q.MaxMessages = append(all, last), q.MaxMessages-len(last.Records)
		if q.MaxMessages <= 0 || bytes >= maxJoinedBytes {
			break
		}
		if attempt != "" {
			q.AttemptID = attempt + "/" + strconv.Itoa(len(all))
		}
		var err error
		if last, err = s.popOnce(ctx, broker, &q, 0); err != nil {
			break
		}
	}
	return all
}

// popOnce pops q's topic, or the group's retry topic, which holds resent dead letters and the
// failures of consumers that pull.
func (s *Session) popOnce(ctx context.Context, broker string, q *protocol.PopMessageRequest, wait time.Duration) (popped, error) {
	addr, ok := s.client.MasterAddr(broker)
	if !ok {
		return popped{}, fmt.Errorf("%w: broker group %s has none", protocol.ErrNotMaster, broker)
	}
	own := *q
	own.Poll = max(wait, 0)
	ctx, cancel := context.WithTimeout(ctx, own.Poll+callTimeout)
	defer cancel()
	retry, key := message.RetryTopic(q.Group), q.Group+" "+broker
	waiting, _ := s.retries.get(ctx, key, s.retries.peek(key), func(ctx context.Context) (bool, error) {
		ask := &protocol.NotificationRequest{Group: q.Group, Topic: retry, QueueID: protocol.AllQueues}
		if s.caller.Authorize(access.Consume, ask) != nil {
			return false, nil
		}
		resp, err := client.Call(ctx, s.client, addr, ask)
		return err == nil && resp.HasMessages, nil // the group may have no retry topic
	})
	if waiting {
		own.Topic = retry
		own.QueueID = protocol.AllQueues
		own.Poll = 0
		own.Expression = ""
		own.ExpressionType = ""
		own.Order = false
		own.AttemptID = ""
		own.LiteClient = ""
	}
	if own.LiteClient == "" {
		resp, err := client.Call(ctx, s.client, addr, &own)
		return popped{own.Topic, resp}, err
	}
	resp, err := s.popLite(ctx, broker, addr, &own)
	if err != nil || len(resp.Records) == 0 {
		return popped{own.Topic, resp}, err
	}
	name, _ := message.PropertyBytes(message.View(resp.Records[0]).Properties(), lite.Property)
	return popped{lite.Queue(own.Topic, string(name)), resp}, nil
}

// deliverAll returns the number of messages that it has passed to deliver.
func (s *Session) deliverAll(ctx context.Context, r *Receive, broker string, all []popped, deliver func(Delivery) error) (n int, failed error) {
	for _, resp := range all {
		if resp.topic == r.Subscription.Topic { // the others are passed on only to a subscriber of their topic
			info := protocol.Info{Code: protocol.CodePopMessage, Group: r.Group, Topic: resp.topic}
			if err := s.caller.AuthorizeRecords(info, resp.Records, func(string) bool { return true }); err != nil {
				return 0, err
			}
		}
	}
	var acks, foreign []protocol.Ack
	sent := &response{connection: r.Connection, deadline: r.Deadline}
	sent.prefetched = slices.ContainsFunc(all, func(resp popped) bool { return len(resp.Records) > protocol.MaxPopMessages })
	for resp, record := range recordsOf(all) {
		m, err := s.codec.DecodeExt(record, broker, resp.topic)
		var receipt protocol.Receipt
		var origin string
		if err == nil {
			origin = m.Topic
			receipt, err = resp.Resolve(resp.topic, m)
		}
		if err != nil { // it expires until it is a dead letter
			s.log.Warn("a popped message cannot be decoded", "topic", resp.topic, "broker", broker, "err", err)
			continue
		}
		ack := protocol.Ack{Group: r.Group, Topic: resp.topic, Receipt: receipt}
		if lite.IsQueue(resp.topic) {
			m.Topic = origin
		} else if resp.topic != r.Subscription.Topic {
			name := m.Property(lite.Property)
			m.Topic = origin
			if !s.subscribes(r.Group, origin) || r.lite && name != "" && !s.readsLite(r.Group, r.Subscription.Topic, name) {
				foreign = append(foreign, ack)
				continue
			}
		}
		acks = append(acks, ack)
		if failed != nil {
			continue
		}
		if r.Renew { // before the client can settle it
			s.leases.add(ack, r.assignment(), sent)
		}
		if failed = deliver(Delivery{m, handle{ack, m.CommitLogOffset}.String(), resp.Invisible}); failed == nil {
			n++
		}
	}
	if n > 0 && errors.Is(failed, ErrNoRoom) {
		failed = nil
	} else if failed != nil {
		n = 0
	}
	s.release(ctx, acks[n:], 0)
	delay := foreignDelay
	if r.lite { // most members lack a given name, and the same one must not get it every time
		delay = time.Second + rand.N(pollSlice)
	}
	s.release(ctx, foreign, delay)
	return n, failed
}

func recordsOf(all []popped) iter.Seq2[popped, []byte] {
	return func(yield func(popped, []byte) bool) {
		for _, resp := range all {
			for _, record := range resp.Records {
				if !yield(resp, record) {
					return
				}
			}
		}
	}
}

// release hands back messages that the client has not got. They use up no attempt.
func (s *Session) release(ctx context.Context, acks []protocol.Ack, invisible time.Duration) {
	if len(acks) == 0 {
		return
	}
	for _, a := range acks {
		s.leases.drop(a)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	s.extend(ctx, acks, invisible, true)
}
