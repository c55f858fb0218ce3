//go:build linux || darwin

package pocketmq_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// inOwnProcess runs the test in a process of its own, because it changes limits
// that all of a process share. It is true in there.
func inOwnProcess(t *testing.T) bool {
	const env = "POCKETMQ_TEST_OWN_PROCESS"
	if os.Getenv(env) == t.Name() {
		return true
	}
	t.Parallel()
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v")
	cmd.Env = append(os.Environ(), env+"="+t.Name(), "GORACE=atexit_sleep_ms=0")
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
	return false
}

// limitFiles sets the size beyond which no file of this process grows.
func limitFiles(t *testing.T, bytes uint64) {
	signal.Ignore(syscall.SIGXFSZ)
	var limit syscall.Rlimit
	require.NoError(t, syscall.Getrlimit(syscall.RLIMIT_FSIZE, &limit))
	limit.Cur = bytes
	require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &limit))
}

func TestFailedWriteIsReportedEverywhere(t *testing.T) {
	if !inOwnProcess(t) {
		return
	}
	fenced := make(chan pocketmq.StoreFenced, 10)
	c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Topics: map[string]int{"T": 1}, OnEvent: func(e pocketmq.Event) {
		if e, ok := e.(pocketmq.StoreFenced); ok {
			fenced <- e
		}
	}})
	b := c.Broker("broker-a", 0)
	require.NoError(t, b.Status().Err)
	p := rig.Producer(t, c, pocketmq.ProducerConfig{Retries: pocketmq.NoRetries})
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	limitFiles(t, 100_000)
	var err error
	acked := 0
	for err == nil {
		if _, err = p.Send(ctx, rig.Text("T", "%s", strings.Repeat("x", 1000))); err == nil {
			acked++
		}
	}
	limitFiles(t, 1<<40)
	require.ErrorIs(t, err, pocketmq.ErrFenced)
	select {
	case e := <-fenced:
		assert.Equal(t, "broker-a/0", e.Node)
		assert.ErrorIs(t, e.Err, pocketmq.ErrFenced)
		assert.ErrorIs(t, e.Err, syscall.EFBIG)
	case <-ctx.Done():
		t.Error("no StoreFenced event")
	}
	st := b.Status()
	assert.ErrorIs(t, st.Err, pocketmq.ErrFenced)
	assert.ErrorIs(t, st.Err, syscall.EFBIG)
	assert.False(t, st.Writable)
	assert.NotEmpty(t, st.Reason)
	_, err = p.Send(ctx, rig.Text("T", "late"))
	assert.ErrorIs(t, err, pocketmq.ErrFenced, "it stays so")
	assert.Len(t, rig.QueueContent(t, c, rig.Queue("T", "broker-a", 0)), acked, "reads continue")

	rig.Check(t, c)
	require.NoError(t, b.Close())
	require.NoError(t, c.Restart(ctx, "broker-a", 0))
	assert.NoError(t, c.Broker("broker-a", 0).Status().Err)
	assert.Len(t, rig.QueueContent(t, c, rig.Queue("T", "broker-a", 0)), acked)
	_, err = p.Send(ctx, rig.Text("T", "again"))
	assert.NoError(t, err)
	assert.Empty(t, fenced, "one event")
}

func TestAFencedBrokerRecoversWhenThereIsSpace(t *testing.T) {
	if !inOwnProcess(t) {
		return
	}
	for _, flush := range []pocketmq.FlushMode{pocketmq.AsyncFlush, pocketmq.SyncFlush} {
		synctest.Test(t, func(t *testing.T) {
			events := make(chan pocketmq.Event, 10)
			cfg := oneQueue(t, pocketmq.BrokerConfig{Flush: flush})
			cfg.OnEvent = func(e pocketmq.Event) {
				switch e.(type) {
				case pocketmq.StoreFenced, pocketmq.StoreRepaired:
					events <- e
				}
			}
			c := rig.Run(t, cfg)
			p := rig.Producer(t, c, pocketmq.ProducerConfig{Retries: pocketmq.NoRetries})
			var in rig.Inbox
			rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: in.Handler("c"), From: pocketmq.FromFirstOffset})
			acked := map[string]bool{}
			send := func(n int) {
				for range n {
					body := fmt.Sprint(len(acked), strings.Repeat("x", 1000))
					if _, err := p.Send(t.Context(), rig.Text("T", "%s", body)); err == nil {
						acked[body] = true
					}
				}
			}
			send(10)
			limitFiles(t, 50_000)
			send(100) // during the episode
			require.Less(t, len(acked), 60)
			assert.False(t, c.Broker("broker-a", 0).Status().Writable)
			time.Sleep(time.Minute)
			limitFiles(t, 1<<40)
			time.Sleep(10 * time.Second) // one check of the disk
			synctest.Wait()
			st := c.Broker("broker-a", 0).Status()
			assert.True(t, st.Writable, st.Reason)
			before := len(acked)
			send(100)
			assert.Len(t, acked, before+100)
			time.Sleep(time.Minute)
			got := map[string]int{}
			for _, a := range in.Arrivals() {
				got[string(a.Msg.Body)]++
			}
			for body := range acked {
				assert.Equal(t, 1, got[body], body[:4])
			}
			require.Len(t, events, 2)
			require.IsType(t, pocketmq.StoreFenced{}, <-events)
			require.IsType(t, pocketmq.StoreRepaired{}, <-events)
			rig.Stop(t, c)
		})
	}
}

func TestABrokerWithoutHandlesReportsItAndIsRepairedByARestart(t *testing.T) {
	if !inOwnProcess(t) {
		return
	}
	limit := func() func() {
		var l syscall.Rlimit
		require.NoError(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l))
		was := l.Cur
		l.Cur = 0 // those that are open stay open
		require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &l))
		return func() {
			l.Cur = was
			require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &l))
		}
	}
	fenced := make(chan pocketmq.StoreFenced, 10)
	c := rig.Run(t, pocketmq.ClusterConfig{
		Dir: t.TempDir(), Topics: map[string]int{"T": 1},
		Groups: []pocketmq.BrokerGroup{{Name: "broker-a", Config: pocketmq.BrokerConfig{CommitLogFileSize: 4096}}},
		OnEvent: func(e pocketmq.Event) {
			if e, ok := e.(pocketmq.StoreFenced); ok {
				fenced <- e
			}
		},
	})
	b := c.Broker("broker-a", 0)
	p := rig.Producer(t, c, pocketmq.ProducerConfig{Retries: pocketmq.NoRetries})
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	acked := 0
	send := func() (err error) {
		if _, err = p.Send(ctx, rig.Text("T", "%s", strings.Repeat("x", 300))); err == nil {
			acked++
		}
		return err
	}
	require.NoError(t, send())
	restore := limit()
	var err error
	for err == nil {
		err = send()
	}
	st := b.Status()
	restore()
	require.ErrorIs(t, err, pocketmq.ErrFenced)
	assert.ErrorContains(t, err, syscall.EMFILE.Error())
	assert.ErrorIs(t, st.Err, pocketmq.ErrFenced)
	assert.ErrorIs(t, st.Err, syscall.EMFILE)
	assert.False(t, st.Writable)
	assert.Contains(t, st.Reason, b.Dir())
	select {
	case e := <-fenced:
		assert.ErrorIs(t, e.Err, syscall.EMFILE)
	case <-ctx.Done():
		t.Error("no StoreFenced event")
	}
	assert.Len(t, rig.QueueContent(t, c, rig.Queue("T", "broker-a", 0)), acked, "reads continue")
	rig.Check(t, c)
	require.NoError(t, b.Close())
	require.NoError(t, c.Restart(ctx, "broker-a", 0))
	assert.NoError(t, c.Broker("broker-a", 0).Status().Err)
	for range 30 {
		require.NoError(t, send())
	}
	assert.Len(t, rig.QueueContent(t, c, rig.Queue("T", "broker-a", 0)), acked)
}

func TestABrokerRecoversFromALackOfFileDescriptors(t *testing.T) {
	if !inOwnProcess(t) {
		return
	}
	synctest.Test(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Topics: map[string]int{"T": 1}, Groups: rig.Pair(0, pocketmq.BrokerConfig{CommitLogFileSize: 4096})})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{Retries: pocketmq.NoRetries})
		rig.SendNumbers(t, p, 0, 1)
		var limit syscall.Rlimit
		require.NoError(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit))
		require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Max: limit.Max}))
		acked, err := 0, error(nil)
		for ; err == nil; acked++ {
			_, err = p.Send(t.Context(), rig.Text("T", "%d", acked+1))
		}
		time.Sleep(15 * time.Second) // a repair fails meanwhile
		require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit))
		require.ErrorIs(t, err, pocketmq.ErrFenced)
		time.Sleep(11 * time.Second)
		rig.SendNumbers(t, p, acked, 50)
		assert.Equal(t, rig.NumbersInOrder(acked+50), rig.ContentAt(t, c, 0))
	})
}
