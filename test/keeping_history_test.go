package pocketmq_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// TestKeepingHistories varies what users and operators do. Its model knows only what they know:
// what was sent, who subscribed, what was consumed, and which losses were reported. A group must
// receive what was sent during its subscription, or get a report. With KeepUnconsumed, only a
// subscription that may have expired can lose messages at all. A message that was sent with Durable
// is never lost, whatever the config of later starts.
func TestKeepingHistories(t *testing.T) {
	t.Parallel()
	testenv.Histories(t, testenv.Seeds(1, testenv.Size(4, 12)), func(t *testing.T, rec *testenv.Run) {
		h := newKeepingHistory(t, rec)
		operations := []func(){
			h.send, h.send, h.send, h.send, h.runGroup, h.runGroup, h.runGroup, h.visit, h.wait, h.wait,
			h.declare, h.giveUp, h.grow, h.fillDisk, h.restartMember, h.restartMember, h.restoreBackup,
			h.deleteTopic, h.setRetention, h.whileConsuming, h.whileConsuming, h.visitSlave, h.peek, h.postpone, h.makeDeadLetters, h.resolveDeadLetters,
			h.reconfigure, h.reconfigure, h.reconfigure, h.shrink, h.withOtherGroups, h.withOtherGroups, h.appendEvent, h.appendEvent,
		}
		for range 30 {
			rig.Pick(h.rng, operations)()
			h.checkEvents()
		}
		h.check()
		h.checkProgress()
	})
}

// subscriptionModel is what a user knows about one group and topic.
type subscriptionModel struct {
	begun, declared bool
	unused          time.Duration   // for which the group has run since it read the topic
	owed            map[string]bool // by body; true: it must not even be lost with a report
	sentBack        []string        // bodies that have moved to the retry topic
}

// certain reports whether the subscription is in force.
func (s *subscriptionModel) certain() bool {
	return s.begun && (s.declared || s.unused < rig.ShortRetention)
}

type groupTopic struct{ group, topic string }

type keepingHistory struct {
	t      *testing.T
	rec    *testenv.Run
	rng    *rand.Rand
	cfg    pocketmq.ClusterConfig
	c      *pocketmq.Cluster
	p      *pocketmq.Producer
	events rig.EventLog

	groups, topics []string
	hasLate        bool // topic "late" exists
	sent           int
	queues         map[string]int  // by topic; the config may have fewer
	durable        map[string]bool // the bodies that were sent with Durable
	logged         []loggedEvent

	mu    sync.Mutex // guards owed and letters, while consumers run
	model map[groupTopic]*subscriptionModel

	unclaimed map[string][]string // by topic: what a durable cluster keeps for its first subscription
	letters   map[string]bool     // the dead letters of group "failing", by body; false: deleted
}

func newKeepingHistory(t *testing.T, rec *testenv.Run) *keepingHistory {
	h := &keepingHistory{
		t: t, rec: rec, rng: rand.New(rand.NewPCG(rec.Seed, 0)), model: make(map[groupTopic]*subscriptionModel),
		groups: []string{"g", "h"}, topics: []string{"T", "U", "late"}, unclaimed: make(map[string][]string), letters: make(map[string]bool),
		queues: map[string]int{"T": 1, "U": 2, "late": 2}, durable: make(map[string]bool),
	}
	for _, group := range h.groups {
		for _, topic := range h.topics {
			h.model[groupTopic{group, topic}] = &subscriptionModel{owed: make(map[string]bool)}
		}
	}
	broker := pocketmq.BrokerConfig{Flush: pocketmq.SyncFlush, CommitLogFileSize: rig.SmallFile, Retention: rig.ShortRetention, KeepUnconsumed: rec.Seed%4 > 1}
	h.cfg = pocketmq.ClusterConfig{
		Logger: rec.Logger(), OnEvent: h.events.Add, Dir: t.TempDir(), Topics: map[string]int{"T": 1, "U": 2, "noise": 1, "doomed": 1, "log": 1},
		TopicMaxAge: map[string]time.Duration{"log": logAge},
		Groups:      rig.Pair(int(rec.Seed%3), broker), Durable: rec.Seed%4 == 1, Subscriptions: map[string][]string{"failing": {"doomed"}},
	}
	if rec.Seed%5 == 1 {
		h.cfg.Groups[0].Config.MaxBytes = 4 << 20
	}
	for _, topic := range h.topics {
		h.unclaimed[topic] = nil
	}
	if rec.Seed%3 == 2 {
		rig.WithFailover(&h.cfg)
	}
	h.start()
	return h
}

func (h *keepingHistory) start() {
	h.c = rig.Run(h.t, h.cfg)
	h.p = rig.Producer(h.t, h.c, pocketmq.ProducerConfig{})
	if h.mayBeDurable() { // or it would keep the noise
		rig.Consumer(h.t, h.c, pocketmq.ConsumerConfig{Group: "noise", Subscriptions: rig.All("noise"), Handler: new(rig.Inbox).Handler("")})
	}
}

func (h *keepingHistory) mayBeDurable() bool { return h.rec.Seed%4 != 3 && h.rec.Seed%8 != 4 }

// nextBody returns the body of the next message.
func (h *keepingHistory) nextBody() string {
	h.sent++
	body := fmt.Sprint(h.sent)
	h.durable[body] = h.cfg.Durable
	return body
}

func (h *keepingHistory) keeps() bool { return h.cfg.Durable || h.cfg.Groups[0].Config.KeepUnconsumed }

func (h *keepingHistory) exists(topic string) bool { return topic != "late" || h.hasLate }

func (h *keepingHistory) send() { h.sendTo(rig.Pick(h.rng, h.topics)) }

func (h *keepingHistory) sendTo(topic string) {
	if !h.exists(topic) {
		h.putTopic(topic, 0)
	}
	for range 1 + h.rng.IntN(6) {
		body := h.nextBody()
		h.eachGroup(topic, func(s *subscriptionModel) { // first, because a consumer may be running
			if s.certain() {
				s.owed[body] = h.keeps()
			}
		})
		_, err := h.p.Send(h.t.Context(), rig.Text(topic, "%s", body))
		h.rec.Op("send %s to %s: %v", body, topic, err)
		if err != nil {
			h.eachGroup(topic, func(s *subscriptionModel) { delete(s.owed, body) })
		} else if unclaimed, waits := h.unclaimed[topic]; waits && h.cfg.Durable {
			h.unclaimed[topic] = append(unclaimed, body)
		}
		_, _ = h.p.Send(h.t.Context(), &pocketmq.Message{Topic: "noise", Body: make([]byte, 2000)}) // it only takes space
	}
}

func (h *keepingHistory) eachGroup(topic string, f func(*subscriptionModel)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, group := range h.groups {
		f(h.model[groupTopic{group, topic}])
	}
}

// putTopic creates or updates a topic. A retention of 0 changes none.
func (h *keepingHistory) putTopic(topic string, retention time.Duration) {
	config := pocketmq.TopicConfig{Name: topic, ReadQueues: h.queues[topic], Retention: retention}
	h.rec.Op("give %s %d queues and the retention %v", topic, config.ReadQueues, retention)
	require.NoError(h.t, h.c.Admin().CreateTopic(h.t.Context(), config))
	h.hasLate = h.hasLate || topic == "late"
}

func (h *keepingHistory) setRetention() {
	h.putTopic(rig.Pick(h.rng, h.topics), rig.Pick(h.rng, []time.Duration{5 * time.Second, 3 * rig.ShortRetention, -1}))
}

// deleteTopic discards the messages of a topic, but not its subscriptions. U is created again at once.
func (h *keepingHistory) deleteTopic() {
	topic := rig.Pick(h.rng, h.topics[1:])
	if !h.exists(topic) {
		return
	}
	h.rec.Op("delete topic %s", topic)
	require.NoError(h.t, h.c.Admin().DeleteTopic(h.t.Context(), topic))
	h.eachGroup(topic, func(s *subscriptionModel) { clear(s.owed) })
	if _, waits := h.unclaimed[topic]; waits {
		h.unclaimed[topic] = nil
	}
	if topic == "late" {
		h.hasLate = false
	} else {
		h.putTopic(topic, 0)
	}
}

func (h *keepingHistory) wait() {
	d := time.Duration(1+h.rng.IntN(150)) * time.Second
	h.rec.Op("wait %v", d)
	time.Sleep(d)
}

func (h *keepingHistory) received(group string, msgs []*pocketmq.MessageExt) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, m := range msgs {
		h.rec.Op("group %s receives %s", group, m.Body)
		delete(h.model[groupTopic{group, m.Topic}].owed, string(m.Body))
	}
}

// claim gives the first subscription of some topics what they have kept. Call it before the group reads.
func (h *keepingHistory) claim(group string, topics ...string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, topic := range topics {
		for _, body := range h.unclaimed[topic] {
			h.model[groupTopic{group, topic}].owed[body] = true
		}
		delete(h.unclaimed, topic)
	}
}

// postpone has a group put off all that it receives with RetryIn. It still owes those messages.
func (h *keepingHistory) postpone() {
	group, topics, wait := rig.Pick(h.rng, h.groups), h.someTopics(), time.Duration(1+h.rng.IntN(120))*time.Second
	cfg := pocketmq.ConsumerConfig{Group: group, Subscriptions: rig.All(topics...), Pop: h.rng.IntN(2) == 0, Orderly: h.rng.IntN(2) == 0, MaxReconsume: 1000}
	sendsBack := !cfg.Pop && !cfg.Orderly
	cfg.Handler = pocketmq.EachMessage(func(_ context.Context, m *pocketmq.MessageExt) error {
		h.mu.Lock()
		defer h.mu.Unlock()
		if s := h.model[groupTopic{group, m.Topic}]; sendsBack {
			s.sentBack = append(s.sentBack, string(m.Body))
		}
		return pocketmq.RetryIn(rig.ErrTrial, wait)
	})
	h.rec.Op("group %s postpones %v by %v, pop %v, orderly %v", group, topics, wait, cfg.Pop, cfg.Orderly)
	h.claim(group, topics...)
	defer h.ran(group, topics, time.Now())
	c := rig.Consumer(h.t, h.c, cfg)
	time.Sleep(500 * time.Millisecond)
	require.NoError(h.t, c.Shutdown(h.t.Context()))
}

// makeDeadLetters also repeats the messages whose commits a failover has lost. Each is a new dead letter,
// even if its first one was deleted.
func (h *keepingHistory) makeDeadLetters() {
	stays := func(body string) {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.letters[body] = true
	}
	giveUp := pocketmq.EachMessage(func(_ context.Context, m *pocketmq.MessageExt) error {
		stays(string(m.Body))
		return pocketmq.DeadLetter(rig.ErrTrial)
	})
	c := rig.Consumer(h.t, h.c, pocketmq.ConsumerConfig{Group: "failing", Subscriptions: rig.All("doomed"), Pop: h.rng.IntN(2) == 0, Handler: giveUp})
	for range 1 + h.rng.IntN(5) {
		body := h.nextBody()
		_, err := h.p.Send(h.t.Context(), rig.Text("doomed", "%s", body))
		h.rec.Op("make the dead letter %s: %v", body, err)
		if err == nil {
			stays(body)
		}
	}
	time.Sleep(5 * time.Second)
	require.NoError(h.t, c.Shutdown(h.t.Context()))
}

// deadLetters lists them, and checks that none is back after its deletion.
func (h *keepingHistory) deadLetters() []*pocketmq.MessageExt {
	letters, err := h.c.Admin().DeadLetters(h.t.Context(), "failing", pocketmq.Query{Max: -1})
	require.NoError(h.t, err)
	bodies := textsOfLetters(letters)
	for body, stays := range h.letters {
		if !stays || h.durable[body] || h.cfg.Groups[0].Config.KeepUnconsumed {
			assert.Equal(h.t, stays, slices.Contains(bodies, body), "dead letter %s is listed", body)
		}
	}
	return letters
}

// resolveDeadLetters deletes some. The resent ones fail again, and stay.
func (h *keepingHistory) resolveDeadLetters() {
	synctest.Wait() // retention that is due now would delete a letter between its listing and its deletion
	resend, ids := h.rng.IntN(3) == 0, []string{}
	for _, m := range h.deadLetters() {
		if h.rng.IntN(2) == 0 {
			ids, h.letters[string(m.Body)] = append(ids, m.MsgID), resend
			h.rec.Op("delete the dead letter %s, after a resend: %v", m.Body, resend)
		}
	}
	if !resend {
		require.NoError(h.t, rig.ErrorOf(h.c.Admin().DeleteDeadLetters(h.t.Context(), "failing", ids)))
		return
	}
	require.NoError(h.t, rig.ErrorOf(h.c.Admin().ResendAndDeleteDeadLetters(h.t.Context(), "failing", ids)))
	h.makeDeadLetters()
}

// ran notes that a group has read some topics since a time, and no others.
func (h *keepingHistory) ran(group string, topics []string, since time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, topic := range h.topics {
		s := h.model[groupTopic{group, topic}]
		if slices.Contains(topics, topic) {
			s.begun, s.unused = true, 0
		} else {
			s.unused += time.Since(since)
			if !s.certain() {
				for body := range s.owed {
					s.owed[body] = h.durable[body]
				}
			}
		}
	}
}

func (h *keepingHistory) someTopics() []string {
	if topics := slices.DeleteFunc(slices.Clone(h.topics), func(string) bool { return h.rng.IntN(2) == 0 }); len(topics) > 0 {
		return topics
	}
	return h.topics[:1]
}

func (h *keepingHistory) runGroup() {
	group, topics, d := rig.Pick(h.rng, h.groups), h.someTopics(), rig.Pick(h.rng, []time.Duration{0, time.Second, 3 * time.Second, 25 * time.Second, 90 * time.Second})
	if kind := h.rng.IntN(3); kind < 2 {
		h.push(group, topics, kind == 1, d)
	} else {
		h.assign(group, topics, d)
	}
}

func (h *keepingHistory) push(group string, topics []string, pop bool, d time.Duration) {
	h.pushDuring(group, topics, pop, func() { time.Sleep(d) })
}

// pushDuring runs a consumer of a group during some operations.
func (h *keepingHistory) pushDuring(group string, topics []string, pop bool, operations ...func()) {
	h.rec.Op("start group %s on %v, pop %v", group, topics, pop)
	h.claim(group, topics...)
	since := time.Now()
	c := rig.Consumer(h.t, h.c, pocketmq.ConsumerConfig{Group: group, Subscriptions: rig.All(topics...), Pop: pop, Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error {
		h.received(group, msgs)
		return nil
	}})
	for _, operation := range operations {
		h.ran(group, topics, since)
		since = time.Now()
		operation()
	}
	h.rec.Op("stop group %s", group)
	require.NoError(h.t, c.Close())
	h.ran(group, topics, since)
}

func (h *keepingHistory) whileConsuming() {
	change := rig.Pick(h.rng, []func(){h.deleteTopic, h.deleteTopic, h.setRetention, h.grow, h.fillDisk, h.restartMember})
	h.pushDuring(rig.Pick(h.rng, h.groups), h.someTopics(), h.rng.IntN(2) == 0, h.send, change, h.send, func() { time.Sleep(time.Second) })
}

// assign gives a consumer one queue of each topic.
func (h *keepingHistory) assign(group string, topics []string, d time.Duration) {
	var queues []pocketmq.MessageQueue
	for _, topic := range topics {
		queues = append(queues, rig.Queue(topic, "broker-a", 0))
	}
	h.rec.Op("assign %v to group %s for %v", queues, group, d)
	h.claim(group, topics...)
	defer h.ran(group, topics, time.Now())
	c, err := h.c.StartPullConsumer(h.t.Context(), pocketmq.PullConsumerConfig{Group: group})
	require.NoError(h.t, err)
	require.NoError(h.t, c.Assign(h.t.Context(), queues...))
	for end := time.Now().Add(d); time.Now().Before(end); {
		h.poll(group, c)
	}
	require.NoError(h.t, c.Close())
}

func (h *keepingHistory) poll(group string, c *pocketmq.PullConsumer) (read bool) {
	ctx, cancel := context.WithTimeout(h.t.Context(), 2*time.Second)
	defer cancel()
	msgs, _ := c.Poll(ctx) // there may be none
	h.received(group, msgs)
	return len(msgs) > 0
}

// visit does what pocketmq consume --group does.
func (h *keepingHistory) visit() {
	group, topic := rig.Pick(h.rng, h.groups), rig.Pick(h.rng, h.topics[:2])
	h.rec.Op("visit %s as group %s", topic, group)
	h.claim(group, topic)
	defer h.ran(group, []string{topic}, time.Now())
	c, err := h.c.StartPullConsumer(h.t.Context(), pocketmq.PullConsumerConfig{Group: group, From: pocketmq.FromFirstOffset, Subscriptions: rig.All(topic)})
	require.NoError(h.t, err)
	h.poll(group, c)
	require.NoError(h.t, c.Commit(h.t.Context()))
	require.NoError(h.t, c.Close())
}

// peek reads the noise with Pull, which must not keep it.
func (h *keepingHistory) peek() {
	group := rig.Pick(h.rng, []string{"g", "viewer"})
	h.rec.Op("pull noise as group %s", group)
	c, err := h.c.StartPullConsumer(h.t.Context(), pocketmq.PullConsumerConfig{Group: group})
	require.NoError(h.t, err)
	require.NoError(h.t, errors.Join(rig.ErrorOf(c.Pull(h.t.Context(), rig.Queue("noise", "broker-a", 0), 0, 1)), c.Close()))
}

// visitSlave reads and commits while the master is down. The master then runs without that slave for a
// while. With KeepUnconsumed, a commit without a report shows that the subscription is in force.
func (h *keepingHistory) visitSlave() {
	if h.cfg.Groups[0].Slaves != 1 {
		return
	}
	ctx, at := h.t.Context(), groupTopic{rig.Pick(h.rng, h.groups), rig.Pick(h.rng, h.topics[:2])}
	delete(h.unclaimed, at.topic) // its subscription may or may not begin
	h.sendTo(at.topic)
	h.settle()
	require.NoError(h.t, h.c.Kill("broker-a", 0))
	time.Sleep(2 * time.Second)
	since := time.Now()
	c, err := h.c.StartPullConsumer(ctx, pocketmq.PullConsumerConfig{Group: at.group, From: pocketmq.FromFirstOffset, ManualCommit: true})
	require.NoError(h.t, err)
	require.NoError(h.t, c.Assign(ctx, rig.Queue(at.topic, "broker-a", 0)))
	read := h.poll(at.group, c)
	require.NoError(h.t, c.Commit(ctx))
	synctest.Wait()
	reported := slices.ContainsFunc(rig.EventsOf[pocketmq.SubscriptionUnconfirmed](&h.events), func(e pocketmq.SubscriptionUnconfirmed) bool {
		return at == groupTopic{e.Group, e.Topic}
	})
	h.rec.Op("commit %v at the slave, unconfirmed: %v", at, reported)
	require.NoError(h.t, errors.Join(c.Close(), h.c.Kill("broker-a", 1), h.c.Restart(ctx, "broker-a", 0)))
	h.ran(at.group, nil, since)
	if read && !reported && h.keeps() {
		h.model[at].begun = true
	}
	h.p = rig.Producer(h.t, h.c, pocketmq.ProducerConfig{}) // it has the new routes
	h.sendTo(at.topic)
	h.wait()
	require.NoError(h.t, h.c.Restart(ctx, "broker-a", 1))
	h.settle()
}

func (h *keepingHistory) declare() {
	at := groupTopic{rig.Pick(h.rng, h.groups), rig.Pick(h.rng, h.topics)}
	h.rec.Op("declare %v", at)
	h.claim(at.group, at.topic)
	require.NoError(h.t, h.c.Admin().CreateSubscription(h.t.Context(), at.group, at.topic))
	h.model[at].begun, h.model[at].declared = true, true
}

func (h *keepingHistory) giveUp() {
	ctx, admin, at := h.t.Context(), h.c.Admin(), groupTopic{rig.Pick(h.rng, h.groups), rig.Pick(h.rng, h.topics)}
	end := func(topic string) {
		h.model[groupTopic{at.group, topic}] = &subscriptionModel{owed: make(map[string]bool)}
	}
	switch kind := h.rng.IntN(4); {
	case kind == 0:
		h.rec.Op("delete group %s", at.group)
		require.NoError(h.t, admin.DeleteGroup(ctx, at.group))
		for _, topic := range h.topics {
			end(topic)
		}
	case kind == 1 && h.exists(at.topic):
		err := admin.SkipBacklog(ctx, at.group, at.topic) // a broker may not know the group
		h.rec.Op("skip the backlog of %v: %v", at, err)
		clear(h.model[at].owed)
		delete(h.unclaimed, at.topic)
	default:
		h.rec.Op("delete the subscription %v", at)
		require.NoError(h.t, admin.DeleteSubscription(ctx, at.group, at.topic))
		end(at.topic)
	}
}

// grow adds a broker group, or else a queue.
func (h *keepingHistory) grow() {
	if len(h.cfg.Groups) == 1 {
		h.rec.Op("add broker-b")
		g := h.plainGroup("broker-b")
		require.NoError(h.t, h.c.AddGroup(h.t.Context(), g))
		h.cfg.Groups = append(h.cfg.Groups, g)
	} else {
		h.queues["T"]++
		h.putTopic("T", 0)
	}
	h.p = rig.Producer(h.t, h.c, pocketmq.ProducerConfig{}) // it has the new routes
}

// shrink asks for one queue. Brokers may refuse that, or keep the others readable.
func (h *keepingHistory) shrink() {
	topic, unprotected := rig.Pick(h.rng, h.topics[:2]), false
	h.eachGroup(topic, func(s *subscriptionModel) {
		unprotected = unprotected || !s.certain() && slices.Contains(slices.Collect(maps.Values(s.owed)), false)
	})
	if unprotected { // the backlog of an expired subscription may be removed without a report
		return
	}
	err := h.c.Admin().CreateTopic(h.t.Context(), pocketmq.TopicConfig{Name: topic, ReadQueues: 1})
	h.rec.Op("give %s one queue: %v", topic, err)
	if err == nil {
		h.queues[topic], h.cfg.Topics[topic] = 1, 1
		h.reopen() // or a member's restart would apply the former config
		return
	}
	require.ErrorIs(h.t, err, pocketmq.ErrIllegalOperation)
	h.putTopic(topic, 0)
}

// reconfigure starts the cluster with another Durable, limit and number of queues.
func (h *keepingHistory) reconfigure() {
	h.cfg.Durable = h.mayBeDurable() && !h.cfg.Durable
	limit, topic := rig.Pick(h.rng, []int64{0, 4 << 20, 8 << 20}), rig.Pick(h.rng, h.topics[:2])
	h.cfg.Groups[0].Config.MaxBytes = limit
	h.cfg.Topics[topic] = 1 + h.rng.IntN(3)
	h.queues[topic] = max(h.queues[topic], h.cfg.Topics[topic])
	h.rec.Op("configure Durable %v, the limit %d and the topics %v", h.cfg.Durable, limit, h.cfg.Topics)
	rig.Pick(h.rng, []func(){h.reopen, h.reopen, h.restoreBackup})()
}

// withOtherGroups runs the cluster for a while with any of its broker groups dropped or renamed.
// Afterwards all of them run, because the model owes their messages.
func (h *keepingHistory) withOtherGroups() {
	every := h.cfg.Groups
	running := slices.DeleteFunc(slices.Clone(every), func(pocketmq.BrokerGroup) bool { return h.rng.IntN(3) > 0 })
	renames := len(every) < 3 && (len(running) == 0 || h.rng.IntN(2) == 0)
	if renames {
		renamed := h.plainGroup(fmt.Sprint("renamed-", len(every)))
		every = append(every, renamed)
		running = append(running, renamed)
	}
	if len(running) == 0 {
		running = append(running, rig.Pick(h.rng, every))
	}
	h.cfg.Groups = running
	h.reopen()
	h.sendTo(rig.Pick(h.rng, h.topics[:2]))
	h.wait()
	h.cfg.Groups = every
	h.reopen()
}

// logAge is the MaxAge of topic "log", which has no subscription.
const logAge = 5 * rig.ShortRetention

// loggedEvent is a durable message of that topic.
type loggedEvent struct {
	body   string
	offset int64
	sent   time.Time
}

func (h *keepingHistory) appendEvent() {
	body, sent := h.nextBody(), time.Now()
	res, err := h.p.SendTo(h.t.Context(), rig.Queue("log", "broker-a", 0), rig.Text("log", "%s", body))
	h.rec.Op("append the event %s: %v", body, err)
	if err == nil && h.cfg.Durable {
		h.logged = append(h.logged, loggedEvent{body, res.QueueOffset, sent})
	}
}

// checkEvents reads the events that are younger than logAge.
func (h *keepingHistory) checkEvents() {
	h.logged = slices.DeleteFunc(h.logged, func(e loggedEvent) bool { return time.Since(e.sent) >= logAge })
	if len(h.logged) == 0 {
		return
	}
	c, err := h.c.StartPullConsumer(h.t.Context(), pocketmq.PullConsumerConfig{Group: "viewer"})
	require.NoError(h.t, err)
	for _, e := range h.logged {
		res, err := c.Pull(h.t.Context(), rig.Queue("log", "broker-a", 0), e.offset, 1)
		require.NoError(h.t, err)
		isWarnedOfLostTail := res.Status == pocketmq.PullOffsetIllegal && res.NextOffset < e.offset // once after a restore
		if isWarnedOfLostTail {
			res, err = c.Pull(h.t.Context(), rig.Queue("log", "broker-a", 0), e.offset, 1)
			require.NoError(h.t, err)
		}
		require.Len(h.t, res.Messages, 1, "event %s at offset %d after %v: %+v", e.body, e.offset, time.Since(e.sent), res)
		assert.Equal(h.t, e.body, string(res.Messages[0].Body))
	}
	require.NoError(h.t, c.Close())
}

func (h *keepingHistory) plainGroup(name string) pocketmq.BrokerGroup {
	g := pocketmq.BrokerGroup{Name: name, Config: h.cfg.Groups[0].Config}
	g.Config.Failover, g.Config.Replication = false, pocketmq.AsyncReplication
	return g
}

// reopen closes or kills the cluster, and starts it with the current config.
func (h *keepingHistory) reopen() {
	killed := h.rng.IntN(3) == 0
	var names []string
	for _, g := range h.cfg.Groups {
		names = append(names, g.Name)
	}
	h.rec.Op("restart with the broker groups %v; killed: %v", names, killed)
	if killed {
		for _, b := range slices.Collect(h.c.Brokers()) {
			require.NoError(h.t, h.c.Kill(b.Name(), b.ID()))
		}
	}
	rig.Stop(h.t, h.c)
	h.wait()
	h.start()
}

func (h *keepingHistory) fillDisk() {
	id := h.c.Master("broker-a").ID()
	h.rec.Op("fill the disk of member %d", id)
	require.NoError(h.t, h.c.FullDisk("broker-a", id, true))
	h.wait()
	require.NoError(h.t, h.c.FullDisk("broker-a", id, false))
	h.settle()
}

// settle waits until every member serves again, and clients know it.
func (h *keepingHistory) settle() {
	time.Sleep(35 * time.Second)
	ctx, cancel := context.WithTimeout(h.t.Context(), time.Minute)
	defer cancel()
	_, err := h.c.WaitInSync(ctx, "broker-a")
	require.NoError(h.t, err)
}

func (h *keepingHistory) restartMember() {
	g := rig.Pick(h.rng, h.cfg.Groups)
	id, kind := h.rng.Int64N(int64(g.Slaves)+1), h.rng.IntN(3)
	if h.rng.IntN(2) == 0 {
		id = h.c.Master(g.Name).ID()
	}
	h.rec.Op("%s %s/%d", []string{"kill", "power off", "close"}[kind], g.Name, id)
	require.NoError(h.t, []func(string, int64) error{
		h.c.Kill, h.c.PowerOff, func(group string, id int64) error { return h.c.Broker(group, id).Close() },
	}[kind](g.Name, id))
	h.wait()
	require.NoError(h.t, h.c.Restart(h.t.Context(), g.Name, id))
	h.settle()
}

func (h *keepingHistory) restoreBackup() {
	h.rec.Op("back up")
	h.cfg.Dir = h.t.TempDir()
	require.NoError(h.t, h.c.Backup(h.t.Context(), h.cfg.Dir))
	rig.Stop(h.t, h.c)
	h.wait()
	h.start()
}

func (h *keepingHistory) checkProgress() {
	if len(h.cfg.Groups) > 1 && h.rng.IntN(2) == 0 { // their directories must block nothing
		h.cfg.Groups = h.cfg.Groups[:1]
		h.reopen()
	}
	phase := rig.ProgressPhase{Cluster: h.c, Topic: "T", Retention: rig.ShortRetention}
	for _, topic := range h.topics {
		h.putTopic(topic, rig.ShortRetention)
	}
	for _, group := range h.groups {
		phase.Readers = append(phase.Readers, pocketmq.ConsumerConfig{Group: group, Subscriptions: rig.All(h.topics...), Pop: h.rng.IntN(2) == 0})
	}
	phase.Readers = append(phase.Readers, pocketmq.ConsumerConfig{Group: "failing", Subscriptions: rig.All("doomed"), Pop: h.rng.IntN(2) == 0})
	phase.Run(h.t, h.rec)
}

func (h *keepingHistory) check() {
	time.Sleep(2 * rig.PastRetention)
	h.deadLetters()
	for b := range h.c.Brokers() {
		assert.Less(h.t, b.Metrics().Store.LogBytes, int64(60<<10), "%s/%d keeps the noise", b.Name(), b.ID())
	}
	for _, group := range h.groups {
		h.push(group, h.topics, h.rng.IntN(2) == 0, 5*time.Second)
	}
	synctest.Wait()
	reported := make(map[groupTopic]int)
	for _, e := range rig.EventsOf[pocketmq.UnconsumedDeleted](&h.events) {
		reported[groupTopic{e.Group, e.Topic}] += int(e.Messages)
	}
	for at, s := range h.model {
		lost := slices.Sorted(maps.Keys(s.owed))
		inTopic := slices.DeleteFunc(slices.Clone(lost), func(body string) bool { return slices.Contains(s.sentBack, body) })
		assert.LessOrEqual(h.t, len(inTopic), reported[at], "%v has lost %v without a report", at, inTopic)
		retries := groupTopic{at.group, message.RetryTopic(at.group)} // the others may be reported there
		assert.LessOrEqual(h.t, len(lost), reported[at]+reported[retries], "%v has lost %v without a report", at, lost)
		reported[retries] -= min(max(len(lost)-reported[at], 0), reported[retries])
		assert.Empty(h.t, slices.DeleteFunc(lost, func(body string) bool { return !s.owed[body] }), "%v has lost kept messages", at)
	}
	subscriptions, err := h.c.Admin().Subscriptions(h.t.Context(), "")
	require.NoError(h.t, err)
	for _, s := range subscriptions {
		assert.True(h.t, s.Topic != "noise" || s.Group == "noise", "group %s subscribes to the noise", s.Group)
	}
	rig.Check(h.t, h.c)
}
