package judge

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/examples/internal/walk"
	"github.com/pocketmq/pocketmq/internal/text/i18n"
)

const (
	handling             = 320 * time.Millisecond // of one message
	slowHandling         = 20 * time.Second       // outlasts a customer's pause
	slowEvery            = 50                     // messages, in the fixed scenario
	growEvery            = 8 * time.Second        // twice
	scoredFrom, routeEnd = 60 * time.Second, 90 * time.Second
)

const inOrder rule = 1

func routeExercise(s Solutions) exercise {
	return exercise{
		name:  "route",
		title: i18n.T("Keep the order of each customer while queues are added"),
		goal: i18n.T("18 customers send bursts of messages through one producer, with pauses of 5 to 15 s. Route chooses the queue of each message. " +
			"An orderly consumer handles one message of each queue at a time, and cannot keep up with two queues, so an operator adds four. " +
			"A message can take up to 20 s. " +
			"Each element of queues has Next, the offset that its next message gets, and Consumed, below which the consumer has finished every offset."),
		rules: []i18n.Text{i18n.T("The consumer begins a customer's message only after it has finished that customer's previous one.")},
		hint: i18n.T("Any hash moves some customers while their messages still wait in the old queue. Remember where each customer's last " +
			"message went. When is that customer free to move, and where to?"),
		java:    "MessageQueueSelector, SelectMessageQueueByHash, ConsumeMessageOrderlyService",
		unit:    i18n.T("seconds that a message waits, in the last 30 s of 90"),
		target:  2,
		fixed:   1,
		yours:   func(r *run) error { return playRoute(r, s.NewRouter) },
		builtIn: []entry{{name: "ShardingKey", play: func(r *run) error { return playRoute(r, nil) }}},
	}
}

// event is one message of a customer.
type event struct {
	customer string
	number   int
	due      time.Duration
	previous *event

	queue       string
	offset      int64
	queues      int // in the topic, at the send
	sent, began time.Duration
	finished    bool
}

// shopping is the state of the scenario.
type shopping struct {
	*run
	cluster  *pocketmq.Cluster
	producer *pocketmq.Producer
	router   Router
	next     map[pocketmq.MessageQueue]int64

	mu       sync.Mutex // guards consumed, and the second group of each event's fields
	consumed map[pocketmq.MessageQueue]int64
	events   []*event // by due time
}

// playRoute uses Message.ShardingKey if newRouter is nil.
func playRoute(r *run, newRouter func() Router) (err error) {
	s := &shopping{run: r, next: make(map[pocketmq.MessageQueue]int64), consumed: make(map[pocketmq.MessageQueue]int64)}
	for _, customer := range r.names() {
		var previous *event
		for due, number := r.between(0, 10*time.Second), 1; due < routeEnd; number++ {
			previous = &event{customer: customer, number: number, due: due, previous: previous}
			s.events = append(s.events, previous)
			due += r.between(50*time.Millisecond, 500*time.Millisecond)
			if number%5 == 0 {
				due += r.between(5*time.Second, 15*time.Second)
			}
		}
	}
	slices.SortStableFunc(s.events, func(a, b *event) int { return cmp.Compare(a.due, b.due) })
	quick := pocketmq.Timings{RouteRefresh: 2 * time.Second, Rebalance: 2 * time.Second}
	if s.cluster, err = r.cluster(1, quick, "broker-a", "broker-b"); err != nil {
		return err
	}
	defer s.cluster.Close()
	if s.producer, err = s.cluster.StartProducer(r.ctx, pocketmq.ProducerConfig{}); err != nil {
		return err
	}
	_, err = s.cluster.StartConsumer(r.ctx, pocketmq.ConsumerConfig{
		Group: group, Subscriptions: map[string]pocketmq.Filter{topic: {}}, Orderly: true, Handler: pocketmq.EachMessage(s.handle),
	})
	if err != nil || newRouter != nil && !r.call("", "newRouter", func() { s.router = newRouter() }) {
		return err
	}
	perBroker := 1
	for i := 0; i < len(s.events) && err == nil && r.sleep(s.events[i].due-r.clock.Now()); i++ {
		if perBroker < 3 && r.clock.Now() >= time.Duration(perBroker)*growEvery {
			perBroker++
			err = s.cluster.Admin().UpdateTopic(r.ctx, topic, pocketmq.TopicUpdate{ReadQueues: &perBroker})
		}
		err = cmp.Or(err, s.send(i))
	}
	if err == nil {
		err = s.cluster.WaitConsumed(r.ctx, group)
	}
	if err == nil {
		s.rate()
	}
	return err
}

func (s *shopping) send(i int) error {
	e, m := s.events[i], &pocketmq.Message{Topic: topic, Body: fmt.Append(nil, i)}
	queues, err := s.producer.Queues(s.ctx, topic)
	if err != nil {
		return err
	}
	var res *pocketmq.SendResult
	if s.router == nil {
		m.ShardingKey = e.customer
		res, err = s.producer.Send(s.ctx, m)
	} else {
		res, err = s.sendRouted(e, m, queues)
	}
	if err != nil {
		return err
	}
	s.next[res.Queue] = res.QueueOffset + 1
	s.mu.Lock()
	defer s.mu.Unlock()
	e.queue = queueName(res.Queue)
	e.offset = res.QueueOffset
	e.queues = len(queues)
	e.sent = s.clock.Now()
	return nil
}

func (s *shopping) sendRouted(e *event, m *pocketmq.Message, queues []pocketmq.MessageQueue) (*pocketmq.SendResult, error) {
	var states []Queue
	s.mu.Lock()
	for _, q := range queues {
		states = append(states, Queue{q, s.next[q], s.consumed[q]})
	}
	s.mu.Unlock()
	var q pocketmq.MessageQueue
	if !s.call("", "Route", func() { q = s.router.Route(e.customer, states) }) || !s.checkQueue("", "Route", q, queues) {
		return nil, s.ctx.Err()
	}
	return s.producer.SendTo(s.ctx, q, m)
}

func (s *shopping) handle(_ context.Context, m *pocketmq.MessageExt) error {
	var i int
	if _, err := fmt.Sscan(string(m.Body), &i); err != nil || !s.sleep(time.Millisecond) { // for send to finish
		return cmp.Or(err, s.ctx.Err())
	}
	e := s.events[i]
	s.mu.Lock()
	e.began = s.clock.Now()
	if e.previous != nil && !e.previous.finished {
		s.overtook(e)
	}
	s.mu.Unlock()
	isSlow := s.fixed != seeded && (i+1)%slowEvery == 0
	if isSlow {
		s.sleep(slowHandling)
	} else {
		s.sleep(handling)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	e.finished, s.consumed[m.Queue] = true, m.QueueOffset+1
	return nil
}

// overtook reports a message that has begun before its predecessor has finished. It needs the lock.
func (s *shopping) overtook(e *event) {
	var story []line
	for _, e := range []*event{e.previous, e} {
		story = append(story, line{e.sent, i18n.T("Message %d of %s goes to %s, one of %d queues, at offset %d.", e.number, e.customer, e.queue, e.queues,
			e.offset)})
	}
	state := i18n.T("still waits in %s", e.previous.queue)
	if e.previous.began > 0 {
		state = i18n.T("is still being handled")
	}
	story = append(story, line{e.began, i18n.T("The consumer begins message %d, while message %d %s.", e.number, e.previous.number, state)})
	s.update(func(res *result) {
		res.rules = append(res.rules, inOrder)
		res.broken = shorter(res.broken, &finding{s.seed, i18n.T("The messages of %s are out of order.", e.customer), story, inOrder})
	})
}

// rate computes the score.
func (s *shopping) rate() {
	s.mu.Lock()
	defer s.mu.Unlock()
	var waited time.Duration
	late, shares := slices.DeleteFunc(slices.Clone(s.events), func(e *event) bool { return e.due < scoredFrom }), make(map[string]int)
	for _, e := range late {
		waited += e.began - e.due
		shares[e.queue]++
	}
	busiest := slices.MaxFunc(late, func(a, b *event) int { return shares[a.queue] - shares[b.queue] }).queue
	s.explain("", i18n.T("From %s on, you used %d of 6 queues. %s got %d of the %d messages, and can handle %d in that time. "+
		"A customer cannot leave a queue while its last message waits there, so move customers away before a backlog builds up.",
		walk.Seconds(scoredFrom), len(shares), busiest, shares[busiest], len(late), int((routeEnd-scoredFrom)/handling)))
	s.update(func(res *result) { res.score = waited.Seconds() / float64(len(late)) })
}
