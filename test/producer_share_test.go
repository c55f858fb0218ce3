package pocketmq_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// sharingOutcome is what a test can observe of concurrent sends.
type sharingOutcome struct {
	Sends        map[string]int // by duration and kinds of error
	Stored, Hits int
}

type sharingCase struct {
	fault   pocketmq.Fault // for the topic T; zero = none
	later   bool           // it is injected while the sends are in flight
	before  func(*pocketmq.Cluster)
	context func(context.Context) (context.Context, context.CancelFunc)
	stagger time.Duration // between the starts of two senders
}

// send sends concurrently over a link of 10 ms, with a producer that the cluster does not know.
// It also returns how many requests the broker has served.
func (tc sharingCase) send(t *testing.T, disableBatching bool) (out sharingOutcome, requests int64) {
	c := mqtest.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
	p, err := pocketmq.NewProducer(pocketmq.ProducerConfig{
		NameServers: c.NameServerAddrs(), Transport: c.Transport(), Retries: pocketmq.NoRetries, DisableBatching: disableBatching,
	})
	require.NoError(t, err)
	require.NoError(t, p.Start(t.Context()))
	defer func() { assert.NoError(t, p.Close()) }()
	require.NoError(t, rig.ErrorOf(p.Send(t.Context(), rig.Text("T", "route"))))
	c.Links().Delay(p.ClientID(), "broker-a", 10*time.Millisecond)
	c.Inject(pocketmq.Fault{Code: protocol.CodePopMessage, Drop: true}) // it selects no send
	if tc.before != nil {
		tc.before(c)
	}
	ctx := t.Context()
	if tc.context != nil {
		var cancel context.CancelFunc
		ctx, cancel = tc.context(ctx)
		defer cancel()
	}
	var fault *pocketmq.FaultHandle
	inject := func() {
		if tc.fault != (pocketmq.Fault{}) {
			fault = c.Inject(tc.fault)
		}
	}
	var wg sync.WaitGroup
	var mu sync.Mutex
	out.Sends = make(map[string]int)
	if tc.later {
		wg.Go(func() { time.Sleep(5 * time.Millisecond); inject() })
	} else {
		inject()
	}
	rig.SendConcurrently(func(i int) {
		time.Sleep(time.Duration(i) * tc.stagger)
		began := time.Now()
		_, err := p.Send(ctx, rig.Text("T", "%d", i))
		kinds := []string{time.Since(began).String(), fmt.Sprint(err == nil)}
		for _, kind := range []error{pocketmq.ErrTimeout, pocketmq.ErrUnknownOutcome, pocketmq.ErrIllegalMessage, context.Canceled, context.DeadlineExceeded} {
			if errors.Is(err, kind) {
				kinds = append(kinds, kind.Error())
			}
		}
		mu.Lock()
		defer mu.Unlock()
		out.Sends[strings.Join(kinds, ", ")]++
	})
	wg.Wait()
	time.Sleep(time.Second) // for a request that is still in flight
	if fault != nil {
		out.Hits = fault.Hits()
		fault.Remove()
	}
	c.Links().HealAll()
	out.Stored = len(rig.ContentAt(t, c, 0))
	return out, sendRequests(c)
}

// sendRequests returns how many the master of broker-a has served.
func sendRequests(c *pocketmq.Cluster) int64 {
	for _, r := range c.Master("broker-a").Metrics().Requests {
		if r.Code == protocol.CodeSendMessage {
			return r.Time.Count
		}
	}
	return 0
}

func TestSharingChangesNoVirtualTimeAndNoFault(t *testing.T) {
	t.Parallel()
	const send = protocol.CodeSendMessage
	illegal := &pocketmq.Error{Code: protocol.MessageIllegal}
	for name, tc := range map[string]sharingCase{
		"no fault":           {},
		"staggered":          {stagger: 100 * time.Microsecond},
		"counted":            {fault: pocketmq.Fault{Code: send}},
		"one error":          {fault: pocketmq.Fault{Code: send, Times: 1, Err: assert.AnError}},
		"illegal":            {fault: pocketmq.Fault{Code: send, Times: 12, Err: illegal}},
		"dropped":            {fault: pocketmq.Fault{Topic: "T", Times: 12, Drop: true}},
		"lost responses":     {fault: pocketmq.Fault{Code: send, Times: 12, DropReply: true}},
		"delayed":            {fault: pocketmq.Fault{Code: send, Times: 12, Delay: time.Second}},
		"injected in flight": {fault: pocketmq.Fault{Code: send, Times: 12, Err: assert.AnError}, later: true},
		"one-way link":       {fault: pocketmq.Fault{Code: send}, before: func(c *pocketmq.Cluster) { c.Links().CutOneWay("broker-a", "*") }},
		"short deadline": {context: func(ctx context.Context) (context.Context, context.CancelFunc) {
			return context.WithTimeout(ctx, 2*time.Millisecond)
		}},
		"prompt cancellation": {context: func(ctx context.Context) (context.Context, context.CancelFunc) {
			ctx, cancel := context.WithCancel(ctx)
			time.AfterFunc(time.Millisecond, cancel)
			return ctx, cancel
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var alone, shared sharingOutcome
			synctest.Test(t, func(t *testing.T) { alone, _ = tc.send(t, true) })
			synctest.Test(t, func(t *testing.T) { shared, _ = tc.send(t, false) })
			assert.Equal(t, alone, shared)
		})
	}
}

func TestSendsShareRequestsInVirtualTimeAndUnderOtherFaults(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var requests int64
		for range 5 { // the scheduler decides how many senders are ready at once
			_, n := sharingCase{}.send(t, false)
			requests += n - 1
		}
		assert.Less(t, requests, int64(5*rig.ConcurrentSenders))
	})
}

func TestAFaultActsOnOneSharedSendOverTheWire(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c, p := burstProducer(t, pocketmq.ProducerConfig{Retries: pocketmq.NoRetries}, "a")
		fault := c.Inject(pocketmq.Fault{Code: protocol.CodeSendMessage, Times: 50, Err: assert.AnError})
		assert.EqualValues(t, 50, sendConcurrently(t, p, false, 200))
		assert.Equal(t, 50, fault.Hits())
	})
}

func TestChaosFailsOneSharedSend(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		mqtest.Chaos(t, c, "1:busy")
		p := rig.Producer(t, c, pocketmq.ProducerConfig{Retries: pocketmq.NoRetries})
		require.NoError(t, c.SlowDisk("broker-a", 0, time.Millisecond)) // chaos spares the sends on a slow link
		failed := sendConcurrently(t, p, false, 200)
		require.Positive(t, failed)
		assert.Len(t, c.Chaos().Faults, int(failed))
	})
}

func TestChaosDuplicatesOneSharedSend(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		mqtest.Chaos(t, c, "7:duplicate")
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		c.Links().Delay(p.ClientID(), "broker-a", time.Millisecond)
		require.Zero(t, sendConcurrently(t, p, false, 200))
		assert.Len(t, rig.ContentAt(t, c, 0), 200+len(c.Chaos().Faults))
	})
}

// A write waits briefly for as many senders as the last fsync has released.
func TestAWriteCountsEachSenderOfASharedRequest(t *testing.T) {
	rig.SkipUnlessMemory(t, "over a wire, a shared request waits for the previous one")
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Topics: map[string]int{"T": 1}, Groups: rig.Pair(0, pocketmq.BrokerConfig{Flush: pocketmq.SyncFlush})})
		alone, shared := rig.Producer(t, c, pocketmq.ProducerConfig{DisableBatching: true}), rig.Producer(t, c, pocketmq.ProducerConfig{})
		send := func(p *pocketmq.Producer) { assert.NoError(t, rig.ErrorOf(p.Send(t.Context(), rig.Text("T", "x")))) }
		send(alone)
		send(shared)
		require.NoError(t, c.SlowDisk("broker-a", 0, 10*time.Millisecond))
		go send(alone) // the next senders gather during its write
		synctest.Wait()
		rig.SendConcurrently(func(int) { send(alone) })
		for range 5 {
			synctest.Wait()
			began := time.Now()
			rig.SendConcurrently(func(int) { send(shared) })
			assert.Equal(t, 20*time.Millisecond, time.Since(began), "a write and an fsync")
		}
	})
}

func TestSharedSendsRotateExactlyInVirtualTime(t *testing.T) {
	rig.SkipUnlessMemory(t, "over a wire, a long burst fills one queue at a time")
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 2}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		c.Links().Delay(p.ClientID(), "broker-a", time.Millisecond)
		counts := make(map[int]int)
		for _, q := range sendBurst(t, p, 64, 2002, nil) {
			counts[q.QueueID]++
		}
		assert.Equal(t, map[int]int{0: 1001, 1: 1001}, counts)
	})
}
