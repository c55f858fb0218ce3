package pocketmq_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

const (
	// diskTime is the virtual time that a write or an fsync of a durableLoad takes.
	diskTime = 200 * time.Microsecond
	// durableWorkers is the number of handlers of a consumer, as in bench/durable.
	durableWorkers = 8
)

// durableMode is a way to consume.
type durableMode struct {
	pop     bool
	keys    int // lite topics; 0 = none
	members int // of a drain; 0 = 1
}

// durableLoad runs the workloads of bench/durable in virtual time.
type durableLoad struct {
	durableMode
	t       *testing.T
	c       *pocketmq.Cluster
	p       *pocketmq.Producer
	handled chan struct{} // a value for each message; it has room for all
}

func startDurableLoad(t *testing.T, mode durableMode, messages int) *durableLoad {
	l := &durableLoad{durableMode: mode, t: t, handled: make(chan struct{}, messages+1)}
	l.c = rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Topics: map[string]int{"T": 4}})
	l.p = rig.Producer(t, l.c, pocketmq.ProducerConfig{})
	require.NoError(t, l.consume().Shutdown(t.Context())) // the group subscribes before the first send
	return l
}

func (l *durableLoad) sendAlone(messages int) int {
	return l.countFsyncs(func() { l.sendAll(1, messages) })
}

func (l *durableLoad) sendTogether(messages int) int {
	return l.countFsyncs(func() { l.sendAll(8, messages) })
}

// chain sends each message when the previous one has reached its handler.
func (l *durableLoad) chain(messages int) int {
	l.warmUp()
	return l.countFsyncs(func() {
		for n := range messages {
			l.send(n)
			l.await(1)
		}
	})
}

// jobs sends and consumes concurrently.
func (l *durableLoad) jobs(messages int) int {
	l.warmUp()
	return l.countFsyncs(func() {
		l.sendAll(8, messages)
		l.await(messages)
	})
}

// drain consumes a backlog.
func (l *durableLoad) drain(messages int) int {
	l.sendAll(256, messages)
	return l.countFsyncs(func() {
		l.consumeWithAll()
		l.await(messages)
	})
}

// countFsyncs returns the fsyncs of the commit log during work, and until its last acknowledgement.
// Each takes diskTime, so no two end between two samples of the synced position.
func (l *durableLoad) countFsyncs(work func()) (fsyncs int) {
	require.NoError(l.t, l.c.SlowDisk("broker-a", 0, diskTime))
	master := l.c.Master("broker-a")
	synced := master.Status().SyncedPosition
	var done atomic.Bool
	go func() {
		defer done.Store(true)
		work()
		time.Sleep(10 * time.Millisecond)
	}()
	for !done.Load() {
		time.Sleep(diskTime - time.Nanosecond)
		previous := synced
		synced = master.Status().SyncedPosition
		if synced > previous {
			fsyncs++
		}
	}
	require.NoError(l.t, l.c.SlowDisk("broker-a", 0, 0))
	return fsyncs
}

func (l *durableLoad) warmUp() {
	l.consume()
	l.send(0)
	l.await(1)
	time.Sleep(10 * time.Millisecond)
}

func (l *durableLoad) consumeWithAll() {
	for range max(l.members, 1) {
		l.consume()
	}
}

func (l *durableLoad) consume() *pocketmq.Consumer {
	return rig.Consumer(l.t, l.c, pocketmq.ConsumerConfig{
		Group: "G", Subscriptions: rig.All("T"), Concurrency: durableWorkers, Pop: l.pop, LiteTopics: l.keys > 0,
		Handler: pocketmq.EachMessage(func(context.Context, *pocketmq.MessageExt) error {
			l.handled <- struct{}{}
			return nil
		}),
	})
}

func (l *durableLoad) send(n int) {
	m := rig.Text("T", "%d", n)
	if l.keys > 0 {
		m.LiteTopic = fmt.Sprint("key", n%l.keys)
	}
	assert.NoError(l.t, rig.ErrorOf(l.p.Send(l.t.Context(), m)))
}

func (l *durableLoad) sendAll(senders, messages int) {
	var wg sync.WaitGroup
	for first := range senders {
		wg.Go(func() {
			for n := first; n < messages; n += senders {
				l.send(n)
			}
		})
	}
	wg.Wait()
}

func (l *durableLoad) await(messages int) {
	for range messages {
		<-l.handled
	}
}
