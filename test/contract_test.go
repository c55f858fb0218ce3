package pocketmq_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// way is one way to consume.
type way struct {
	name               string
	push, pop, orderly bool
}

var (
	pushPull      = way{name: "push on pulls", push: true}
	pushPop       = way{name: "push on POP", push: true, pop: true}
	orderlyPull   = way{name: "orderly on pulls", push: true, orderly: true}
	orderlyPop    = way{name: "orderly on POP", push: true, pop: true, orderly: true}
	simplePlain   = way{name: "SimpleConsumer", pop: true}
	simpleOrdered = way{name: "ordered SimpleConsumer", pop: true, orderly: true}
	byPoll        = way{name: "PullConsumer"}

	pushWays     = []way{pushPull, pushPop, orderlyPull, orderlyPop}
	retryingWays = append(slices.Clip(pushWays), simplePlain, simpleOrdered)
	allWays      = append(slices.Clip(retryingWays), byPoll)
)

const (
	noFailure     = "a PullConsumer reports no failure: it commits a message or reads it again"
	noHandlerTime = "a PullConsumer's messages never expire"
	noOwnError    = "a SimpleConsumer reports no error, and has the limit of its group"
	noOrder       = "its messages do not wait for earlier ones"
	noHandBack    = "a SimpleConsumer's caller owns the receipts, which stay valid for other members"
)

// contractCases is the delivery contract of docs/reference/delivery.md. Each case runs for its ways, and
// gives the reason for every other way.
var contractCases = []struct {
	name   string
	run    func(*trial)
	ways   []way
	except map[way]string
	broker []pocketmq.BrokerGroup
}{
	{name: "a slow success is finished", run: (*trial).slowSuccess, ways: allWays},
	{name: "a failure ends at the consumer's limit", run: (*trial).ownLimit, ways: pushWays,
		except: map[way]string{simplePlain: noOwnError, simpleOrdered: noOwnError, byPoll: noFailure}},
	{name: "a failure ends at the group's limit", run: (*trial).groupLimit, ways: []way{pushPull, pushPop, simplePlain, simpleOrdered},
		except: map[way]string{orderlyPull: "without MaxReconsume it retries forever", orderlyPop: "without MaxReconsume it retries forever", byPoll: noFailure}},
	{name: "an ordered failure has no default limit", run: (*trial).noLimit, ways: []way{orderlyPull, orderlyPop},
		except: map[way]string{pushPull: noOrder, pushPop: noOrder, simplePlain: noOrder, simpleOrdered: noOwnError, byPoll: noFailure}},
	{name: "an expiry is an attempt", run: (*trial).expiry, ways: []way{pushPull, pushPop, simplePlain, simpleOrdered},
		except: map[way]string{orderlyPull: "ConsumeTimeout would break the order", orderlyPop: "ConsumeTimeout would break the order", byPoll: noHandlerTime}},
	{name: "a failure costs later messages no attempt", run: (*trial).behindAFailure, ways: retryingWays, except: map[way]string{byPoll: noFailure}},
	{name: "Close costs no attempt", run: func(r *trial) { r.interrupted(r.close) }, ways: append(slices.Clip(pushWays), byPoll),
		except: map[way]string{simplePlain: noHandBack, simpleOrdered: noHandBack}},
	{name: "a Shutdown that times out costs no attempt", run: func(r *trial) { r.interrupted(r.shutDown) }, ways: pushWays,
		except: map[way]string{simplePlain: noHandBack, simpleOrdered: noHandBack, byPoll: "it has no handler to wait for"}},
	{name: "a success during Close is finished", run: (*trial).successDuringClose, ways: pushWays,
		except: map[way]string{simplePlain: "Ack fails after Close", simpleOrdered: "Ack fails after Close", byPoll: "Commit fails after Close"}},
	{name: "a rebalance costs no attempt", run: (*trial).rebalance, ways: allWays},
	{name: "a retry is not filtered again", run: (*trial).filterChange, ways: retryingWays, except: map[way]string{byPoll: noFailure}},
	{name: "a successor continues the count of attempts", run: (*trial).continuedCount, ways: retryingWays, except: map[way]string{byPoll: noFailure}},
	{name: "a retry survives Subscribe", run: (*trial).resubscribe, ways: retryingWays, except: map[way]string{byPoll: noFailure}},
	{name: "after POP only unfinished messages are repeated", run: func(r *trial) { r.takeOverFrom(simplePlain) }, ways: allWays},
	{name: "after pulls only unfinished messages are repeated", run: func(r *trial) { r.takeOverFrom(pushPull) }, ways: allWays},
	{name: "after orderly pulls a failure keeps its count", run: (*trial).takeOverFromOrderly, ways: allWays},
	{name: "after an interrupted handler on pulls only its message is repeated", run: (*trial).takeOverFromInterrupted, ways: allWays},
	{name: "after unordered POP no acknowledged message is reopened", run: (*trial).sameFilter, ways: allWays},
	{name: "a resent dead letter arrives", run: (*trial).resend, ways: allWays},
	{name: "a handover causes no pause", run: (*trial).handover, ways: allWays, broker: rig.Trio()},
	{name: "a last attempt survives an outage of the broker", run: (*trial).outage, ways: pushWays,
		except: map[way]string{simplePlain: "its caller renews", simpleOrdered: "its caller renews", byPoll: noHandlerTime}},
	{name: "a success survives a restart of the broker", run: (*trial).brokerRestart, ways: pushWays,
		except: map[way]string{simplePlain: "Ack returns the error to its caller", simpleOrdered: "Ack returns the error to its caller", byPoll: "Commit returns the error to its caller"}},
}

func TestDeliveryContract(t *testing.T) {
	t.Parallel()
	for _, tc := range contractCases {
		for _, w := range allWays {
			t.Run(tc.name+"/"+w.name, func(t *testing.T) {
				reason := tc.except[w]
				require.NotEqual(t, slices.Contains(tc.ways, w), reason != "", "a cell has either a run or a reason")
				if reason != "" {
					t.Log("does not apply:", reason)
					return
				}
				rig.Bubble(t, func(t *testing.T) {
					c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Groups: tc.broker, Timings: pocketmq.Timings{DelayLevels: slices.Repeat([]time.Duration{5 * time.Second}, 3)}})
					r := &trial{t: t, c: c, way: w, tries: map[string][]int{}}
					defer r.close()
					tc.run(r)
				})
			})
		}
	}
}

// trial is one cell of the contract: group G on topic T.
type trial struct {
	t   *testing.T
	c   *pocketmq.Cluster
	way way

	// Settings of the next member.
	filter  pocketmq.Filter
	limit   int
	timeout time.Duration

	members []trialMember

	mu    sync.Mutex
	tries map[string][]int // ReconsumeTimes of each handler call, by body
}

type trialMember struct {
	subscribe func(context.Context, string, pocketmq.Filter) error
	shutdown  func(context.Context) error
	close     func()
}

type trialHandler func(ctx context.Context, body string) error

func succeedAtOnce(context.Context, string) error { return nil }

func failOn(bad string) trialHandler {
	return func(_ context.Context, body string) error {
		if body == bad {
			return rig.ErrTrial
		}
		return nil
	}
}

// succeedAfter returns a handler that succeeds after d, unless it is cancelled.
func succeedAfter(d time.Duration) trialHandler {
	return func(ctx context.Context, _ string) error {
		select {
		case <-time.After(d):
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// start starts a member that consumes in the trial's way, as the manual shows.
func (r *trial) start(f trialHandler) {
	t, w, subs := r.t, r.way, map[string]pocketmq.Filter{"T": r.filter}
	handle := func(ctx context.Context, m *pocketmq.MessageExt) error {
		assert.Equal(t, "T", m.Topic)
		r.mu.Lock()
		r.tries[string(m.Body)] = append(r.tries[string(m.Body)], m.ReconsumeTimes)
		r.mu.Unlock()
		return f(ctx, string(m.Body))
	}
	if w.push {
		co := rig.Consumer(t, r.c, pocketmq.ConsumerConfig{
			Group: "G", Subscriptions: subs, Pop: w.pop, Orderly: w.orderly, MaxReconsume: r.limit, ConsumeTimeout: r.timeout,
			Handler: func(ctx context.Context, msgs []*pocketmq.MessageExt) error { return handle(ctx, msgs[0]) },
		})
		r.members = append(r.members, trialMember{co.Subscribe, co.Shutdown, func() { assert.NoError(t, co.Close()) }})
		return
	}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	var m trialMember
	var closeConsumer func() error
	if w.pop {
		co := rig.SimpleConsumer(t, r.c, pocketmq.SimpleConsumerConfig{Subscriptions: subs, Orderly: w.orderly, InvisibleDuration: 5 * time.Second})
		m.subscribe, closeConsumer = co.Subscribe, co.Close
		wg.Go(func() {
			for ctx.Err() == nil {
				msgs, _ := co.Receive(ctx, 16, 0)
				for _, m := range msgs {
					if r.timeout == 0 {
						assert.NoError(t, co.ChangeInvisibleDuration(ctx, m, time.Hour))
					}
					if handle(ctx, m.MessageExt) == nil {
						_ = co.Ack(ctx, m) // a failure shows as a redelivery
					} else {
						_ = co.ChangeInvisibleDuration(ctx, m, 5*time.Second)
						if w.orderly {
							break
						}
					}
				}
			}
		})
	} else {
		co, err := r.c.StartPullConsumer(ctx, pocketmq.PullConsumerConfig{Group: "G", Subscriptions: subs})
		require.NoError(t, err)
		m.subscribe, closeConsumer = co.Subscribe, co.Close
		wg.Go(func() {
			for m, err := range co.Messages(ctx) {
				if err != nil || handle(ctx, m) != nil {
					return
				}
			}
		})
	}
	m.close = func() {
		cancel()
		wg.Wait()
		assert.NoError(t, closeConsumer())
	}
	r.members = append(r.members, m)
}

func (r *trial) close() {
	synctest.Wait() // a handler that has returned at this instant reports its result first
	for _, m := range r.members {
		m.close()
	}
	r.members = nil
}

func (r *trial) shutDown() {
	ctx, cancel := context.WithTimeout(r.t.Context(), time.Second)
	defer cancel()
	assert.ErrorIs(r.t, r.members[0].shutdown(ctx), pocketmq.ErrHandlersRunning)
	r.close()
}

// limitTo sets the retry limit of the group and of its push consumers.
func (r *trial) limitTo(n int) {
	r.limit = n
	require.NoError(r.t, r.c.Admin().CreateGroup(r.t.Context(), pocketmq.GroupConfig{Name: "G", MaxReconsume: n}))
}

func (r *trial) send(bodies ...string) {
	for _, body := range bodies {
		mqtest.Publish(r.t, r.c, &pocketmq.Message{Topic: "T", Tag: "old", Body: []byte(body)})
	}
}

func (r *trial) triesSoFar() map[string][]int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.tries)
}

// awaitTries waits until the handlers have had a message n times.
func (r *trial) awaitTries(body string, n int) {
	for len(r.triesSoFar()[body]) < n {
		time.Sleep(70 * time.Millisecond)
		require.Less(r.t, time.Now().Minute(), 2, "no retry")
	}
}

// expect waits for d. It then compares the handler calls and the dead letters, as "body: error",
// and requires that nothing is left.
func (r *trial) expect(d time.Duration, tries map[string][]int, dead ...string) {
	r.t.Helper()
	time.Sleep(d)
	if tries != nil {
		assert.Equal(r.t, tries, r.triesSoFar())
	}
	var got []string
	for _, m := range mqtest.DeadLetters(r.t, r.c, "G") {
		got = append(got, fmt.Sprintf("%s: %s", m.Body, m.LastError()))
	}
	assert.Equal(r.t, dead, got, "dead letters")
	lags, err := r.c.Admin().Lag(r.t.Context(), "G")
	require.NoError(r.t, err)
	for _, q := range lags {
		assert.Zero(r.t, q.Lag, "%v", q.Queue)
	}
}

// failed returns the dead letter of a message whose handler has failed.
func (r *trial) failed(body string) string {
	if r.way.push {
		return body + ": " + rig.ErrTrial.Error()
	}
	return body + ": the message was not acknowledged within its invisible time"
}

func countsUpTo(n int) (counts []int) {
	for i := range n + 1 {
		counts = append(counts, i)
	}
	return counts
}

func (r *trial) slowSuccess() {
	r.limitTo(pocketmq.NoRetries)
	r.start(succeedAfter(150 * time.Second))
	r.send("a")
	r.expect(160*time.Second, map[string][]int{"a": {0}})
}

func (r *trial) ownLimit() {
	r.limit = 18
	r.start(failOn("a"))
	r.send("a")
	r.expect(100*time.Second, map[string][]int{"a": countsUpTo(18)}, r.failed("a"))
}

func (r *trial) groupLimit() {
	r.limitTo(18)
	r.limit = 0
	r.start(failOn("a"))
	r.send("a")
	r.expect(105*time.Second, map[string][]int{"a": countsUpTo(18)}, r.failed("a"))
}

func (r *trial) noLimit() {
	var calls atomic.Int32
	r.start(func(context.Context, string) error {
		if calls.Add(1) <= 20 {
			return rig.ErrTrial
		}
		return nil
	})
	r.send("a", "b")
	r.expect(30*time.Second, map[string][]int{"a": countsUpTo(20), "b": {0}})
}

func (r *trial) expiry() {
	r.limitTo(1)
	r.timeout = time.Minute
	r.start(succeedAfter(61 * time.Second))
	r.send("a")
	dead := r.failed("a")
	if r.way.push {
		dead = "a: the handler did not return within ConsumeTimeout"
	}
	r.expect(135*time.Second, map[string][]int{"a": {0, 1}}, dead)
}

func (r *trial) behindAFailure() {
	r.limitTo(2)
	r.send("a", "b", "c", "d")
	r.start(failOn("b"))
	r.expect(30*time.Second, map[string][]int{"a": {0}, "b": {0, 1, 2}, "c": {0}, "d": {0}}, r.failed("b"))
}

func (r *trial) interrupted(stop func()) {
	r.limitTo(pocketmq.NoRetries)
	r.send("a")
	r.start(succeedAfter(time.Hour))
	time.Sleep(time.Second)
	stop()
	r.start(succeedAtOnce)
	r.expect(90*time.Second, map[string][]int{"a": {0, 0}})
}

func (r *trial) successDuringClose() {
	r.send("a")
	r.start(func(ctx context.Context, _ string) error {
		<-ctx.Done()
		time.Sleep(7 * time.Second)
		return nil
	})
	time.Sleep(time.Second)
	r.close()
	r.expect(0, map[string][]int{"a": {0}})
}

func (r *trial) rebalance() {
	r.limitTo(pocketmq.NoRetries)
	require.NoError(r.t, r.c.Admin().CreateTopic(r.t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 4}))
	r.start(succeedAfter(time.Second))
	r.send("a", "b", "c", "d")
	time.Sleep(time.Millisecond)
	r.start(succeedAtOnce)
	r.expect(20*time.Second, nil)
	tries := r.triesSoFar()
	assert.Len(r.t, tries, 4)
	for body, counts := range tries {
		assert.Zero(r.t, slices.Max(counts), body)
	}
}

func (r *trial) filterChange() {
	r.filter = pocketmq.Tags("old")
	r.start(failOn("a"))
	r.send("a")
	for i, f := range []pocketmq.Filter{pocketmq.Tags("new"), pocketmq.SQL("TAGS = 'new'")} {
		r.awaitTries("a", i+1)
		r.close()
		r.filter = f
		r.start([]trialHandler{failOn("a"), succeedAtOnce}[i])
	}
	r.expect(15*time.Second, map[string][]int{"a": {0, 1, 2}})
}

func (r *trial) resubscribe() {
	r.limitTo(2)
	r.start(failOn("a"))
	r.send("a")
	time.Sleep(100 * time.Millisecond)
	require.NoError(r.t, r.members[0].subscribe(r.t.Context(), "T", pocketmq.Tags("new")))
	r.expect(25*time.Second, map[string][]int{"a": {0, 1, 2}}, r.failed("a"))
}

// takeOverFrom replaces a member whose first message waits for its retry, and changes the filter.
func (r *trial) takeOverFrom(former way) {
	later := r.way
	r.way = former
	r.start(failOn("a"))
	r.send("a", "b", "c")
	time.Sleep(time.Second)
	r.close()
	r.way, r.filter = later, pocketmq.Tags("new")
	r.start(succeedAtOnce)
	r.expect(15*time.Second, map[string][]int{"a": {0, 1}, "b": {0}, "c": {0}})
}

// continuedCount replaces the member after each failure.
func (r *trial) continuedCount() {
	r.limitTo(2)
	r.send("a")
	for i := range 3 {
		r.start(failOn("a"))
		r.awaitTries("a", i+1)
		r.close()
	}
	r.expect(10*time.Second, map[string][]int{"a": {0, 1, 2}}, r.failed("a"))
}

func (r *trial) takeOverFromOrderly() {
	later := r.way
	r.way = orderlyPull
	r.start(failOn("a"))
	r.send("a")
	r.awaitTries("a", 2)
	r.close()
	r.way, r.filter = later, pocketmq.Tags("new")
	r.start(succeedAtOnce)
	r.expect(15*time.Second, map[string][]int{"a": {0, 1, 2}})
}

func (r *trial) takeOverFromInterrupted() {
	later := r.way
	r.way = pushPull
	r.start(func(ctx context.Context, body string) error {
		if body == "a" || body == "c" {
			return succeedAfter(time.Hour)(ctx, body)
		}
		return nil
	})
	r.send("a", "b", "c", "d")
	time.Sleep(time.Second)
	r.close()
	r.send("e")
	r.way = later
	r.start(succeedAtOnce)
	r.expect(15*time.Second, map[string][]int{"a": {0, 0}, "b": {0}, "c": {0, 0}, "d": {0}, "e": {0}})
}

func (r *trial) resend() {
	later := r.way
	r.way = pushPull
	r.limitTo(pocketmq.NoRetries)
	r.start(failOn("a"))
	r.send("a")
	time.Sleep(time.Second)
	r.close()
	dead, letter := r.failed("a"), mqtest.DeadLetters(r.t, r.c, "G")[0]
	require.NoError(r.t, r.c.Admin().ResendDeadLetter(r.t.Context(), letter), "while the group is stopped")
	r.way = later
	r.start(succeedAtOnce)
	r.expect(15*time.Second, map[string][]int{"a": {0, 2}}, dead)
	require.NoError(r.t, r.c.Admin().ResendDeadLetter(r.t.Context(), letter), "while it runs")
	r.expect(15*time.Second, map[string][]int{"a": {0, 2, 2}}, dead)
}

func (r *trial) handover() {
	t, c := r.t, r.c
	rig.AwaitGroup(t, c)
	r.start(succeedAtOnce)
	p := rig.Producer(t, c, pocketmq.ProducerConfig{})
	for i, handOver := range []func(master int64) error{
		func(master int64) error { return c.Elect(t.Context(), "broker-a", (master+1)%3) },
		func(master int64) error { return c.Broker("broker-a", master).Shutdown(t.Context()) },
	} {
		time.Sleep(7 * time.Second)
		require.NoError(t, handOver(rig.MasterOf(c)))
		_, err := p.Send(t.Context(), rig.Text("T", "%d", i))
		require.NoError(t, err)
		time.Sleep(time.Millisecond)
		assert.Len(t, r.triesSoFar(), i+1)
	}
	r.close()
}

func (r *trial) brokerRestart() {
	r.limitTo(pocketmq.NoRetries)
	r.send("a")
	r.start(succeedAfter(5 * time.Second))
	time.Sleep(2 * time.Second)
	require.NoError(r.t, r.c.Kill("broker-a", 0))
	time.Sleep(20 * time.Second)
	require.NoError(r.t, r.c.Restart(r.t.Context(), "broker-a", 0))
	r.expect(80*time.Second, nil)
}

func (r *trial) sameFilter() {
	later := r.way
	r.way = pushPop
	r.start(failOn("a"))
	r.send("a", "b", "c")
	time.Sleep(time.Second)
	r.close()
	r.way = later
	r.start(succeedAtOnce)
	r.expect(15*time.Second, map[string][]int{"a": {0, 1}, "b": {0}, "c": {0}})
}

func (r *trial) outage() {
	r.limitTo(pocketmq.NoRetries)
	r.send("a")
	r.start(succeedAfter(100 * time.Second))
	time.Sleep(19 * time.Second)
	require.NoError(r.t, r.c.Kill("broker-a", 0))
	time.Sleep(45 * time.Second)
	require.NoError(r.t, r.c.Restart(r.t.Context(), "broker-a", 0))
	r.expect(160*time.Second, nil)
}
