package pocketmq_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestPausedBrokerIsUnresponsiveAndResumes(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: over, Topics: map[string]int{"T": 1}})
		hasty := rig.Producer(t, c, rig.OneTry)
		patient := rig.Producer(t, c, pocketmq.ProducerConfig{Group: "patient", Retries: pocketmq.NoRetries, SendTimeout: time.Hour})
		in := &rig.Inbox{}
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: in.Handler("c")})
		b := c.Broker("broker-a", 0)
		_, err := hasty.Send(t.Context(), rig.Text("T", "before"))
		require.NoError(t, err)
		require.NoError(t, rig.PatientSend(patient, "too"))
		time.Sleep(65 * time.Second)

		require.NoError(t, c.Pause("broker-a", 0))
		require.NoError(t, c.Pause("broker-a", 0), "it is paused already")
		st := b.Status()
		assert.False(t, st.Writable)
		assert.Equal(t, "paused until Cluster.Resume", st.Reason)
		begin := time.Now()
		_, err = hasty.Send(t.Context(), rig.Text("T", "no caller waits"))
		require.ErrorIs(t, err, pocketmq.ErrUnknownOutcome)
		assert.Equal(t, time.Second, time.Since(begin))
		sent := make(chan error, 1)
		go func() { sent <- rig.PatientSend(patient, "a caller waits") }()
		time.Sleep(20 * time.Second) // the clients time out at the next heartbeat
		assert.Empty(t, sent)
		assert.Equal(t, int64(2), b.Status().WrittenPosition)

		require.NoError(t, c.Resume("broker-a", 0))
		require.NoError(t, <-sent)
		require.NoError(t, c.Resume("broker-a", 0), "it is already resumed")
		time.Sleep(2 * time.Minute)
		assert.True(t, b.Status().Writable)
		assert.Equal(t, []string{"before", "too", "a caller waits"}, rig.BodiesOf(rig.QueueContent(t, c, rig.Queue("T", "broker-a", 0))))
		assert.ElementsMatch(t, []string{"before", "too", "a caller waits"}, in.Bodies())
	})
}

func TestRequestWhoseResponseAPauseDelaysTakesEffect(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: over, Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, rig.OneTry)
		h := c.Inject(pocketmq.Fault{Code: protocol.CodeSendMessage, Delay: time.Second / 2})
		sent := make(chan error, 1)
		go func() { sent <- rig.PatientSend(p, "x") }()
		require.NoError(t, h.Wait(t.Context(), 1))
		require.NoError(t, c.Pause("broker-a", 0)) // it is being served
		require.ErrorIs(t, <-sent, pocketmq.ErrUnknownOutcome)
		h.Remove()
		require.NoError(t, c.Resume("broker-a", 0))
		synctest.Wait()
		assert.Equal(t, []string{"x"}, rig.BodiesOf(rig.QueueContent(t, c, rig.Queue("T", "broker-a", 0))))
	})
}

func TestOnewayRequestsToAPausedBrokerKeepTheirOrder(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: over, Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		q := rig.Queue("T", "broker-a", 0)
		_, err := p.SendTo(t.Context(), q, rig.Text("T", "0"))
		require.NoError(t, err)
		require.NoError(t, c.Pause("broker-a", 0))
		begin := time.Now()
		want := []string{"0"}
		for i := range 20 {
			want = append(want, fmt.Sprint(i+1))
			require.NoError(t, p.SendOneway(t.Context(), rig.Text("T", "%d", i+1)))
		}
		assert.Zero(t, time.Since(begin), "no caller waits")
		require.NoError(t, p.Close())
		time.Sleep(time.Minute)
		require.NoError(t, c.Resume("broker-a", 0))
		time.Sleep(time.Second)
		assert.Equal(t, want, rig.BodiesOf(rig.QueueContent(t, c, q)))
	})
}

func TestAPausedBrokerNeitherWritesNorSyncs(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		_, err := p.Send(t.Context(), rig.Text("T", "synced"))
		require.NoError(t, err)
		time.Sleep(time.Second + 100*time.Millisecond) // between two flushes
		_, err = p.Send(t.Context(), rig.Text("T", "written"))
		require.NoError(t, err)
		require.NoError(t, c.Pause("broker-a", 0))
		before := tree(t, c.Broker("broker-a", 0).Dir())
		time.Sleep(time.Hour)
		st := c.Broker("broker-a", 0).Status()
		assert.Equal(t, []int64{2, 1}, []int64{st.WrittenPosition, st.SyncedPosition})
		assert.Equal(t, before, tree(t, c.Broker("broker-a", 0).Dir()), "its files")

		require.NoError(t, c.PowerOff("broker-a", 0), "and so a loss of power takes it")
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		assert.True(t, c.Broker("broker-a", 0).Status().Writable, "a restarted broker is not paused")
		assert.Equal(t, []string{"synced"}, rig.BodiesOf(rig.QueueContent(t, c, rig.Queue("T", "broker-a", 0))))
	})
}

func TestAPausedBrokerEndsAtOnce(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*pocketmq.Cluster) error{
		"Close":    func(c *pocketmq.Cluster) error { return c.Broker("broker-a", 0).Close() },
		"Kill":     func(c *pocketmq.Cluster) error { return c.Kill("broker-a", 0) },
		"PowerOff": func(c *pocketmq.Cluster) error { return c.PowerOff("broker-a", 0) },
		"Cluster":  func(c *pocketmq.Cluster) error { return c.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
				c := rig.Run(t, pocketmq.ClusterConfig{Transport: over, Dir: t.TempDir(), Topics: map[string]int{"T": 1}, Groups: syncFlush()})
				p := rig.Producer(t, c, pocketmq.ProducerConfig{Retries: pocketmq.NoRetries, SendTimeout: time.Hour})
				rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: (&rig.Inbox{}).Handler("c")})
				require.NoError(t, rig.PatientSend(p, "a"))
				time.Sleep(time.Minute)
				require.NoError(t, c.SlowDisk("broker-a", 0, time.Second))
				writing := make(chan error, 1)
				go func() { writing <- rig.PatientSend(p, "being written") }()
				time.Sleep(time.Second / 2)
				require.NoError(t, c.Pause("broker-a", 0))
				waiting := make(chan error, 1)
				go func() { waiting <- rig.PatientSend(p, "waiting") }()
				require.NoError(t, p.SendOneway(t.Context(), rig.Text("T", "oneway")))
				time.Sleep(time.Minute)
				begin := time.Now()
				require.NoError(t, end(c))
				if name != "Cluster" { // which ends its clients first
					assert.Zero(t, time.Since(begin))
					require.ErrorIs(t, <-writing, pocketmq.ErrUnknownOutcome)
					require.ErrorIs(t, <-waiting, pocketmq.ErrUnknownOutcome)
					require.NoError(t, c.SlowDisk("broker-a", 0, 0))
					require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
					got := rig.BodiesOf(rig.QueueContent(t, c, rig.Queue("T", "broker-a", 0)))
					assert.NotContains(t, got, "waiting")
					assert.NotContains(t, got, "oneway")
					assert.Contains(t, got, "a")
				}
			})
		})
	}
}

func TestAPausedBrokerIsForgottenByNameServersAndComesBack(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: over, Groups: groups("broker-a", "broker-b"), Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		require.NoError(t, c.Pause("broker-a", 0))
		time.Sleep(5 * time.Minute)
		assert.Len(t, c.NameServer(0).Status().Brokers, 1)
		for range 4 {
			res, err := p.Send(t.Context(), rig.Text("T", "x"))
			require.NoError(t, err)
			assert.Equal(t, "broker-b", res.Queue.BrokerName)
		}
		require.NoError(t, c.Resume("broker-a", 0))
		time.Sleep(time.Second)
		assert.Len(t, c.NameServer(0).Status().Brokers, 2, "at once")
	})
}

func TestMembersOfAPausedBrokerStayMembers(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var log rig.EventLog
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 4}, OnEvent: log.Add})
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", InstanceName: "stays", Subscriptions: rig.All("T"), Handler: (&rig.Inbox{}).Handler("c")})
		leaves := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", InstanceName: "leaves", Subscriptions: rig.All("T"), Handler: (&rig.Inbox{}).Handler("c")})
		time.Sleep(65 * time.Second)
		require.NoError(t, c.Pause("broker-a", 0))
		_ = leaves.Close() // its last commit has no response
		time.Sleep(10 * time.Second)
		assert.Empty(t, rig.EventsOf[pocketmq.MemberLeft](&log), "no consumer has noticed")
		require.NoError(t, c.Resume("broker-a", 0))
		time.Sleep(time.Minute)
		left := rig.EventsOf[pocketmq.MemberLeft](&log)
		require.Len(t, left, 1)
		assert.Contains(t, left[0].Client, "leaves")
		st, ok := c.Broker("broker-a", 0).Group("g")
		require.True(t, ok)
		require.Len(t, st.Members, 1)
		assert.Len(t, st.Members[0].Assigned, 4)
	})
}

func TestPauseOverTCP(t *testing.T) {
	t.Parallel()
	c := rig.Run(t, pocketmq.ClusterConfig{Transport: pocketmq.TCP("127.0.0.1"), Topics: map[string]int{"T": 1}})
	p := rig.Producer(t, c, pocketmq.ProducerConfig{Retries: pocketmq.NoRetries, SendTimeout: time.Minute})
	require.NoError(t, rig.PatientSend(p, "a"))
	require.NoError(t, c.Pause("broker-a", 0))
	sent := make(chan error, 1)
	go func() { sent <- rig.PatientSend(p, "b") }()
	select {
	case err := <-sent:
		t.Fatal("a paused broker responded", err)
	case <-time.After(50 * time.Millisecond):
	}
	require.NoError(t, c.Resume("broker-a", 0))
	require.NoError(t, <-sent)
	assert.Equal(t, []string{"a", "b"}, rig.BodiesOf(rig.QueueContent(t, c, rig.Queue("T", "broker-a", 0))))
}

func TestFaultsOfMembersThatAreNotThere(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{})
		for name, do := range map[string]func(group string, id int64) error{
			"Pause":    c.Pause,
			"Resume":   c.Resume,
			"SlowDisk": func(g string, id int64) error { return c.SlowDisk(g, id, time.Second) },
			"FullDisk": func(g string, id int64) error { return c.FullDisk(g, id, true) },
		} {
			require.ErrorIs(t, do("nobody", 0), pocketmq.ErrNotFound, name)
			require.ErrorIs(t, do("broker-a", 7), pocketmq.ErrNotFound, name)
		}
		for name, do := range map[string]func() error{
			"name server":        func() error { return c.PauseNameServer(1) },
			"resume":             func() error { return c.ResumeNameServer(-1) },
			"controller":         func() error { return c.PauseController("broker-a") },
			"resume, controller": func() error { return c.ResumeController("nobody") },
		} {
			require.ErrorIs(t, do(), pocketmq.ErrNotFound, name)
		}
		require.NoError(t, c.KillNameServer(0))
		require.ErrorContains(t, c.PauseNameServer(0), "name server 0 is not running")
		require.ErrorContains(t, c.ResumeNameServer(0), "name server 0 is not running")
		require.NoError(t, c.RestartNameServer(t.Context(), 0))
		require.NoError(t, c.Kill("broker-a", 0))
		require.ErrorContains(t, c.Pause("broker-a", 0), "broker broker-a/0 is not running")
		require.ErrorContains(t, c.Resume("broker-a", 0), "broker broker-a/0 is not running")
		require.NoError(t, c.SlowDisk("broker-a", 0, 0), "the disk is there")
		require.NoError(t, c.Close())
		require.ErrorIs(t, c.Pause("broker-a", 0), pocketmq.ErrClosed)
		require.ErrorIs(t, c.FullDisk("broker-a", 0, false), pocketmq.ErrClosed)
	})
}

func TestPausedNameServerBlocksNothingAndServesNewRoutesAfterwards(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: over, NameServers: 2, Groups: groups("broker-a", "broker-b"), Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{SendTimeout: 20 * time.Second})
		require.NoError(t, rig.PatientSend(p, "before"))
		require.NoError(t, c.PauseNameServer(0))
		require.NoError(t, c.PauseNameServer(0), "it is paused already")

		// Brokers: a registration waits for it once in a back-off, not each time.
		begin := time.Now()
		conn := rig.Dial(t, c, "broker-a")
		for i := range 10 {
			_, err := conn.CreateTopic(t.Context(), &protocol.CreateTopicRequest{Config: protocol.TopicConfig{Name: fmt.Sprint("U", i), ReadQueues: 1, WriteQueues: 1, Perm: pocketmq.PermRead | pocketmq.PermWrite}})
			require.NoError(t, err)
		}
		assert.LessOrEqual(t, time.Since(begin), 1500*time.Millisecond)
		// Clients: a lookup that gets no response moves to the next name server.
		q := pocketmq.MessageQueue{Topic: "U9", BrokerName: "broker-a"}
		begin = time.Now()
		_, err := p.SendTo(t.Context(), q, rig.Text("U9", "x"))
		require.NoError(t, err)
		assert.LessOrEqual(t, time.Since(begin), 4*time.Second)

		require.NoError(t, c.Kill("broker-b", 0))
		time.Sleep(5 * time.Minute)
		for _, b := range c.NameServer(0).Status().Brokers {
			assert.Contains(t, []string{"broker-a", "broker-b"}, b.Name, "it has noticed nothing")
		}
		for i := range 4 {
			res, err := p.Send(t.Context(), rig.Text("T", "%d", i))
			require.NoError(t, err)
			assert.Equal(t, "broker-a", res.Queue.BrokerName)
		}

		// Afterwards it has the changes, and expires no live broker.
		require.NoError(t, c.ResumeNameServer(0))
		require.NoError(t, c.ResumeNameServer(0), "it is already resumed")
		time.Sleep(time.Second)
		live := c.NameServer(0).Status().Brokers
		require.Len(t, live, 1)
		assert.Equal(t, "broker-a", live[0].Name)
		time.Sleep(pocketmq.DefaultTimings().BrokerRegister)
		require.NoError(t, c.KillNameServer(1))
		fresh := rig.Producer(t, c, pocketmq.ProducerConfig{Group: "fresh", SendTimeout: 20 * time.Second})
		_, err = fresh.SendTo(t.Context(), q, rig.Text("U9", "y"))
		require.NoError(t, err)
	})
}

func TestPausedControllerElectsNoMasterAndTheGroupRecovers(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: over, Groups: rig.Trio(), Topics: map[string]int{"T": 1}})
		synctest.Wait()
		p := rig.Producer(t, c, rig.OneTry)
		patient := rig.Producer(t, c, pocketmq.ProducerConfig{Group: "patient", SendTimeout: time.Minute})
		lease := pocketmq.DefaultTimings().LeaseExpire
		epoch := func() (at int64) {
			for b := range c.Brokers() {
				at = max(at, b.Epoch())
			}
			return at
		}
		require.NoError(t, rig.PatientSend(p, "0"))
		time.Sleep(time.Second / 2)

		// Shorter than a lease: no effect.
		require.NoError(t, c.PauseController("broker-a"))
		require.NoError(t, c.PauseController("broker-a"), "it is paused already")
		time.Sleep(lease / 2)
		require.NoError(t, rig.PatientSend(p, "1"))
		require.NoError(t, c.ResumeController("broker-a"))
		require.NoError(t, c.ResumeController("broker-a"), "it is already resumed")
		time.Sleep(2 * lease)
		assert.Equal(t, int64(1), epoch())
		require.NoError(t, rig.PatientSend(p, "2"))

		// Longer: the master stops when its lease expires, and none is elected.
		require.NoError(t, c.PauseController("broker-a"))
		before := tree(t, c.Broker("broker-a", 0).Dir()+"/../controller")
		time.Sleep(lease + time.Second)
		require.ErrorIs(t, rig.PatientSend(p, "refused"), pocketmq.ErrNotMaster)
		assert.False(t, c.Broker("broker-a", 0).Status().Writable)
		require.NoError(t, c.Kill("broker-a", 0))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		err := c.Elect(ctx, "broker-a", 1)
		cancel()
		require.ErrorIs(t, err, pocketmq.ErrUnreachable)
		time.Sleep(5 * time.Minute)
		assert.Equal(t, int64(1), epoch())
		assert.Equal(t, int64(-1), rig.MasterOf(c))
		assert.Equal(t, before, tree(t, c.Broker("broker-a", 0).Dir()+"/../controller"), "it stores nothing")

		// Afterwards a replica with the complete log is elected.
		require.NoError(t, c.ResumeController("broker-a"))
		begin := time.Now()
		require.NoError(t, rig.PatientSend(patient, "3"))
		assert.LessOrEqual(t, time.Since(begin), lease+2*pocketmq.DefaultTimings().LeaseRenew, "requests on connections that were closed meanwhile are ignored")
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		time.Sleep(10 * time.Second)
		for b := range c.Brokers() {
			assert.Equal(t, []string{"0", "1", "2", "3"}, rig.BodiesAt(t, c, b), "at %d", b.ID())
		}
	})
}

func TestNodesThatArePausedEndAtOnce(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*testing.T, *pocketmq.Cluster) error{
		"close": func(_ *testing.T, c *pocketmq.Cluster) error { return c.Close() },
		"shutdown": func(t *testing.T, c *pocketmq.Cluster) error {
			_ = c.Shutdown(t.Context()) // a group without a master may miss a consumer's last commit
			return nil
		},
		"kill": func(t *testing.T, c *pocketmq.Cluster) error {
			for i := range 2 {
				require.NoError(t, c.KillNameServer(i))
			}
			require.NoError(t, c.KillController("broker-a"))
			for i := range 2 {
				require.NoError(t, c.RestartNameServer(t.Context(), i))
			}
			require.NoError(t, c.RestartController(t.Context(), "broker-a"), "and are not paused after a restart")
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
				c := rig.Run(t, pocketmq.ClusterConfig{Transport: over, NameServers: 2, Groups: rig.Trio(), Topics: map[string]int{"T": 1}})
				p := rig.Producer(t, c, pocketmq.ProducerConfig{})
				in := &rig.Inbox{}
				rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), From: pocketmq.FromFirstOffset, Handler: in.Handler("c")})
				require.NoError(t, rig.PatientSend(p, "a"))
				for i := range 2 {
					require.NoError(t, c.PauseNameServer(i))
				}
				require.NoError(t, c.PauseController("broker-a"))
				time.Sleep(time.Minute) // registrations, lookups, renewals and the state of an election wait
				begin := time.Now()
				require.NoError(t, end(t, c))
				assert.LessOrEqual(t, time.Since(begin), 500*time.Millisecond)
				if name != "kill" {
					return
				}
				time.Sleep(time.Minute)
				require.NoError(t, rig.PatientSend(p, "b"))
				time.Sleep(10 * time.Second)
				assert.Equal(t, []string{"a", "b"}, in.Bodies())
			})
		})
	}
}
