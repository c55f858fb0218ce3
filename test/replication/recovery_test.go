package replication_test

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	"math"
	"net"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// killAndElect kills the master, and waits until another one is master.
func killAndElect(t *testing.T, c *pocketmq.Cluster) int64 {
	t.Helper()
	old := rig.MasterOf(c)
	require.NoError(t, c.Kill("broker-a", old))
	for begin := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		if m := rig.MasterOf(c); m >= 0 && m != old {
			return m
		}
		require.Less(t, time.Since(begin), 7*time.Second, "LeaseExpire + 2 x LeaseRenew")
	}
}

func TestGarbageAtTheReplicationPortIsIgnored(t *testing.T) {
	t.Parallel()
	offset := func(n int64) []byte { return binary.BigEndian.AppendUint64(nil, uint64(n)) }
	for name, bytes := range map[string][]byte{
		"an offset beyond the end": offset(1 << 20), "-1": offset(-1), "the largest offset": offset(math.MaxInt64),
		"three bytes, then silence": {0, 0, 1}, "nothing": {}, "a text": []byte("GET / HTTP/1.1\r\nHost: broker\r\n\r\n"),
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Pair(1, pocketmq.BrokerConfig{Replication: pocketmq.SyncReplication}), Topics: map[string]int{"T": 1}})
				synctest.Wait()
				p := rig.Producer(t, c, pocketmq.ProducerConfig{SendTimeout: 10 * time.Second})
				rig.SendNumbers(t, p, 0, 1)
				at := c.Broker("broker-a", 1).Status().Master.Addr
				require.NoError(t, c.Kill("broker-a", 1))
				conn, err := c.Transport().DialStream(t.Context(), protocol.Dial{Node: "stranger", Addr: at})
				require.NoError(t, err)
				begun := time.Now()
				_, err = conn.Write(bytes)
				require.NoError(t, err)
				synctest.Wait()
				for range 2 {
					r, err := p.SendTo(t.Context(), rig.Queue("T", "broker-a", 0), rig.Text("T", "x"))
					require.Error(t, err)
					require.NotNil(t, r)
					assert.NotEqual(t, pocketmq.SendOK, r.Status)
				}
				_, err = io.Copy(io.Discard, conn)
				assert.True(t, err == nil || !errors.Is(err, os.ErrDeadlineExceeded), "%v", err)
				assert.LessOrEqual(t, time.Since(begun), 25*time.Second, "the housekeeping time, and what the sends have taken")
				require.NoError(t, conn.Close())

				require.NoError(t, c.Restart(t.Context(), "broker-a", 1))
				time.Sleep(time.Second)
				rig.SendNumbers(t, p, 3, 1)
				assert.Equal(t, []string{"0", "x", "x", "3"}, rig.AwaitEqualLogs(t, c, time.Second))
			})
		})
	}
}

func TestSlaveThatWasDownTooLongRestartsItsLog(t *testing.T) {
	t.Parallel()
	for _, failover := range []bool{false, true} {
		t.Run(strconv.FormatBool(failover), func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				var events rig.EventLog
				cfg := pocketmq.BrokerConfig{Failover: failover, CommitLogFileSize: 4 << 10, RetentionBytes: 16 << 10}
				c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Pair(2, cfg), Topics: map[string]int{"T": 1}, OnEvent: events.Add})
				p := rig.Producer(t, c, pocketmq.ProducerConfig{})
				time.Sleep(time.Second)
				rig.SendNumbers(t, p, 0, 10)
				time.Sleep(time.Second)
				require.NoError(t, c.Kill("broker-a", 2))
				for i := range 40 {
					rig.SendNumbers(t, p, 10+10*i, 10)
					time.Sleep(time.Second) // expired files are deleted
				}
				require.Greater(t, c.Broker("broker-a", 0).Status().MinPosition, int64(11))
				require.NoError(t, c.Restart(t.Context(), "broker-a", 2))
				time.Sleep(10 * time.Second)
				rig.SendNumbers(t, p, 410, 1)
				time.Sleep(2 * time.Second)
				master, slave := c.Broker("broker-a", 0).Status(), c.Broker("broker-a", 2).Status()
				assert.Equal(t, master.WrittenPosition, slave.WrittenPosition, "%+v", slave)
				assert.Equal(t, master.WrittenPosition, slave.DispatchedPosition)
				require.Len(t, rig.EventsOf[pocketmq.LogRestarted](&events), 1)
				assert.Equal(t, int64(10), rig.EventsOf[pocketmq.LogRestarted](&events)[0].From)

				// From its first message on the slave has what the master has.
				first := slave.MinPosition - 1
				conn := rig.DialMember(t, c, "broker-a", 2)
				for next := first; next <= 410; next++ {
					r, err := rig.LongPoll(t.Context(), conn, next, "*")
					require.NoError(t, err)
					require.NotEmpty(t, r.Records, "at %d", next)
				}
				if failover { // it may be elected again
					for begin := time.Now(); !rig.InSyncAt(c, 0, 2); time.Sleep(100 * time.Millisecond) {
						require.Less(t, time.Since(begin), 30*time.Second)
					}
				}
			})
		})
	}
}

// The second variant: the slave's log is the longer one, since the master lost power.
func TestSlaveThatIsAheadTruncatesWhatItsMasterLost(t *testing.T) {
	t.Parallel()
	for name, full := range map[string]bool{"at once": false, "once its disk has space": true} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) { aheadOfItsMaster(t, full) })
		})
	}
}

// And the master was full when it started, so that its epoch began later: no message comes
// before that.
func TestAMasterThatStartsOnAFullDiskAppendsNothingBeforeItsEpoch(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		for wait := range 20 {
			c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Pair(1, pocketmq.BrokerConfig{}), Topics: map[string]int{"T": 1}, Dir: t.TempDir()})
			p := rig.Producer(t, c, pocketmq.ProducerConfig{Retries: pocketmq.NoRetries})
			rig.SendNumbers(t, p, 0, 5)
			time.Sleep(1100 * time.Millisecond)
			rig.SendNumbers(t, p, 5, 5)
			synctest.Wait()
			require.NoError(t, c.PowerOff("broker-a", 0))
			require.NoError(t, c.Kill("broker-a", 1))
			require.NoError(t, c.FullDisk("broker-a", 0, true))
			require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
			time.Sleep(time.Duration(wait) * 100 * time.Millisecond)
			require.NoError(t, c.FullDisk("broker-a", 0, false))
			end := c.Broker("broker-a", 0).Status().WrittenPosition
			require.Less(t, end, int64(10))
			for err := errors.New("not sent"); err != nil; time.Sleep(10 * time.Millisecond) {
				_, err = p.SendTo(t.Context(), rig.Queue("T", "broker-a", 0), rig.Text("T", "10"))
			}
			assert.Equal(t, end+1, c.Broker("broker-a", 0).Status().WrittenPosition)
			require.NoError(t, c.Restart(t.Context(), "broker-a", 1))
			assert.Equal(t, append(rig.NumbersInOrder(int(end)), "10"), rig.AwaitEqualLogs(t, c, 10*time.Second))
			require.NoError(t, c.Close())
		}
	})
}

func aheadOfItsMaster(t *testing.T, full bool) {
	var events rig.EventLog
	c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Pair(1, pocketmq.BrokerConfig{}), Topics: map[string]int{"T": 1}, Dir: t.TempDir(), OnEvent: events.Add})
	p := rig.Producer(t, c, pocketmq.ProducerConfig{Retries: pocketmq.NoRetries})
	rig.SendNumbers(t, p, 0, 5)
	time.Sleep(1100 * time.Millisecond) // the log is synced each 500 ms, and not just when what follows is written
	rig.SendNumbers(t, p, 5, 5)
	synctest.Wait()
	require.Equal(t, int64(10), c.Broker("broker-a", 1).Status().WrittenPosition)
	require.NoError(t, c.PowerOff("broker-a", 0))
	require.NoError(t, c.FullDisk("broker-a", 1, full))
	require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
	time.Sleep(6 * time.Second)
	require.NoError(t, c.FullDisk("broker-a", 1, false))
	time.Sleep(11 * time.Second)
	lost := 10 - c.Broker("broker-a", 0).Status().WrittenPosition
	require.Positive(t, lost)
	time.Sleep(31 * time.Second) // routes have been refreshed
	rig.SendNumbers(t, p, 10, 1)
	want := append(rig.NumbersInOrder(int(10-lost)), "10")
	assert.Equal(t, want, rig.AwaitEqualLogs(t, c, 2*time.Second))
	require.Len(t, rig.EventsOf[pocketmq.Truncated](&events), 1)
	assert.Equal(t, int64(10), rig.EventsOf[pocketmq.Truncated](&events)[0].From)
}

func TestOffsetsBeyondTheLogOfTheNewMasterAreLowered(t *testing.T) {
	t.Parallel()
	for _, live := range []bool{false, true} {
		name := "between two runs of the consumer"
		if live {
			name = "under a consumer that runs"
		}
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				var before, after rig.Inbox
				now := &before
				c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Duo(pocketmq.BrokerConfig{}), Topics: map[string]int{"T": 1}})
				start := func() *pocketmq.Consumer {
					return rig.Consumer(t, c, pocketmq.ConsumerConfig{
						Group: "g", Subscriptions: rig.All("T"), From: pocketmq.FromFirstOffset,
						Handler: func(ctx context.Context, msgs []*pocketmq.MessageExt) error { return now.Handler("c")(ctx, msgs) },
					})
				}
				rig.AwaitInSync(t, c, 1)
				co := start()
				p := rig.Producer(t, c, pocketmq.ProducerConfig{SendTimeout: 30 * time.Second, Retries: 30})
				rig.SendNumbers(t, p, 0, 90)
				time.Sleep(20 * time.Second) // offsets are committed and copied
				rig.Links(t, c).Drop("broker-a/0", "broker-a/1")
				rig.SendNumbers(t, p, 90, 10)
				time.Sleep(30 * time.Second) // the slave is not in sync any more
				require.Len(t, before.Bodies(), 100)
				if !live {
					require.NoError(t, co.Close())
				}
				committed, err := c.Broker("broker-a", 0).Group("g")
				require.True(t, err)
				require.Equal(t, int64(100), committed.Queues[0].Committed)
				require.NoError(t, c.Kill("broker-a", 0))
				rig.Links(t, c).HealAll()
				time.Sleep(10 * time.Second)
				require.Equal(t, int64(-1), rig.MasterOf(c), "no replica is elected that lacks in-sync records")
				now = &after
				synctest.Wait()
				require.NoError(t, c.ElectUnclean(t.Context(), "broker-a", 1))
				g, _ := c.Broker("broker-a", 1).Group("g")
				assert.LessOrEqual(t, g.Queues[0].Committed, int64(90))
				assert.Equal(t, int64(90), g.Queues[0].Max)
				rig.SendNumbers(t, p, 100, 20)
				if !live {
					start()
				}
				time.Sleep(time.Minute)
				var want []string
				for i := range 20 {
					want = append(want, strconv.Itoa(100+i))
				}
				assert.ElementsMatch(t, want, after.Bodies(), "each of them once")
				g, _ = c.Broker("broker-a", 1).Group("g")
				assert.Equal(t, int64(110), g.Queues[0].Committed)
			})
		})
	}
}

func TestProgressMadeAtASlaveSurvivesTheReturnOfItsMaster(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var in rig.Inbox
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Pair(1, pocketmq.BrokerConfig{}), Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		start := func() *pocketmq.Consumer {
			return rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), From: pocketmq.FromFirstOffset, Handler: in.Handler("c")})
		}
		rig.SendNumbers(t, p, 0, 40)
		co := start()
		time.Sleep(10 * time.Second)
		require.NoError(t, co.Close())
		require.Len(t, in.Bodies(), 40)
		rig.SendNumbers(t, p, 40, 60)
		time.Sleep(10 * time.Second) // the slave has the log and the offsets
		require.NoError(t, c.Kill("broker-a", 0))
		start()
		time.Sleep(time.Minute)
		require.Len(t, in.Bodies(), 100, "40 from the master, 60 from the slave")
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		time.Sleep(time.Minute)
		assert.Len(t, in.Bodies(), 100, "nothing is redelivered")
		for id := range int64(2) {
			g, ok := c.Broker("broker-a", id).Group("g")
			require.True(t, ok)
			assert.Equal(t, int64(100), g.Queues[0].Committed, "at %d", id)
		}
	})
}

// errorCount counts what is logged as an error.
type errorCount struct {
	slog.Handler
	n *atomic.Int64
}

func (h errorCount) Enabled(context.Context, slog.Level) bool { return true }
func (h errorCount) WithAttrs([]slog.Attr) slog.Handler       { return h }
func (h errorCount) WithGroup(string) slog.Handler            { return h }
func (h errorCount) Handle(_ context.Context, r slog.Record) error {
	if r.Level >= slog.LevelError {
		h.n.Add(1)
	}
	return nil
}

func TestOnlyWholeRecordsAreReadFromASlave(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		count := errorCount{n: new(atomic.Int64)}
		cfg := pocketmq.BrokerConfig{Replication: pocketmq.SyncReplication, HATransferBytes: 1 << 10, MinInSyncReplicas: 1}
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Duo(cfg), Topics: map[string]int{"T": 1}, Logger: slog.New(count), Timings: pocketmq.Timings{HARedial: 200 * time.Millisecond}})
		rig.AwaitInSync(t, c, 1)
		p := rig.Producer(t, c, pocketmq.ProducerConfig{SendTimeout: 10 * time.Second, CompressOver: -1, Retries: pocketmq.NoRetries})
		body := func(i int) string {
			size := 700
			if i%2 == 1 {
				size = 10 << 10
			}
			return strings.Repeat(string(rune('a'+i%26)), size)
		}
		whole := func(bodies []string) {
			for i, b := range bodies {
				require.Equal(t, body(i), b, "message %d", i)
			}
		}
		time.Sleep(4 * time.Second) // topics have been copied
		rig.Links(t, c).Delay("broker-a/0", "broker-a/1", 20*time.Millisecond)
		for i := range 20 {
			_, err := p.SendTo(t.Context(), rig.Queue("T", "broker-a", 0), rig.Text("T", "%s", body(i)))
			require.NoError(t, err)
			whole(rig.ContentAt(t, c, 1))
		}
		// The link is cut while records are in flight, and comes back.
		for i := 20; i < 30; i++ {
			done := sendAsync(t, p, rig.Text("T", "%s", body(i)))
			time.Sleep(time.Duration(5*i-90) * time.Millisecond)
			rig.Links(t, c).Cut("broker-a/0", "broker-a/1")
			whole(rig.ContentAt(t, c, 1))
			time.Sleep(100 * time.Millisecond)
			rig.Links(t, c).Heal("broker-a/0", "broker-a/1")
			rig.Links(t, c).Delay("broker-a/0", "broker-a/1", 20*time.Millisecond)
			require.NoError(t, <-done)
		}
		synctest.Wait() // what is confirmed becomes readable a moment after the acknowledgement
		assert.Len(t, rig.ContentAt(t, c, 0), 30)
		assert.Zero(t, count.n.Load(), "errors were logged")

		// The master dies while a record is in flight.
		done := sendAsync(t, p, rig.Text("T", "%s", body(30)))
		time.Sleep(10 * time.Millisecond)
		assert.Equal(t, int64(1), killAndElect(t, c))
		require.Error(t, <-done)
		got := rig.ContentAt(t, c, 1)
		whole(got)
		assert.GreaterOrEqual(t, len(got), 30, "all that was acknowledged")
	})
}

func TestEachQueueOffsetNamesOneMessage(t *testing.T) {
	t.Parallel()
	t.Run("the master comes back", func(t *testing.T) {
		rig.Bubble(t, func(t *testing.T) {
			c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Pair(1, pocketmq.BrokerConfig{}), Topics: map[string]int{"T": 1}})
			p := rig.Producer(t, c, pocketmq.ProducerConfig{})
			rig.SendNumbers(t, p, 0, 8)
			synctest.Wait()
			rig.Links(t, c).Drop("broker-a/0", "broker-a/1")
			rig.SendNumbers(t, p, 8, 2)
			require.NoError(t, c.Kill("broker-a", 0))
			require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
			r, err := rig.Producer(t, c, pocketmq.ProducerConfig{}).SendTo(t.Context(), rig.Queue("T", "broker-a", 0), rig.Text("T", "10"))
			require.NoError(t, err)
			assert.Equal(t, int64(10), r.QueueOffset, "a crash of the process takes nothing back")
			rig.Links(t, c).HealAll()
			assert.Equal(t, rig.NumbersInOrder(11), rig.AwaitEqualLogs(t, c, 30*time.Second))
		})
	})
	t.Run("the slave becomes master", func(t *testing.T) {
		rig.Bubble(t, func(t *testing.T) {
			c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Duo(pocketmq.BrokerConfig{}), Topics: map[string]int{"T": 1}})
			rig.AwaitInSync(t, c, 1)
			p := rig.Producer(t, c, pocketmq.ProducerConfig{})
			rig.SendNumbers(t, p, 0, 8)
			synctest.Wait()
			rig.Links(t, c).Drop("broker-a/0", "broker-a/1")
			rig.SendNumbers(t, p, 8, 2) // asynchronous: that is no promise
			require.Equal(t, int64(1), killAndElect(t, c))
			rig.Links(t, c).HealAll()
			r, err := rig.Producer(t, c, pocketmq.ProducerConfig{}).SendTo(t.Context(), rig.Queue("T", "broker-a", 0), rig.Text("T", "new"))
			require.NoError(t, err)
			assert.Equal(t, int64(8), r.QueueOffset)
			require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
			assert.Equal(t, append(rig.NumbersInOrder(8), "new"), rig.AwaitEqualLogs(t, c, 30*time.Second))
		})
	})
}

// lossyStreams is a network that can drop what one address writes to its streams. The data never
// arrives, and the streams break afterwards.
type lossyStreams struct {
	pocketmq.Transport
	to atomic.Pointer[string] // nil: nothing is lost
}

func (n *lossyStreams) DialStream(ctx context.Context, d protocol.Dial) (net.Conn, error) {
	conn, err := n.Transport.DialStream(ctx, d)
	if err != nil {
		return nil, err
	}
	return &lossyStream{Conn: conn, net: n, addr: d.Addr}, nil
}

type lossyStream struct {
	net.Conn
	net  *lossyStreams
	addr string
	lost bool // data was dropped; used by the reader
}

func (c *lossyStream) Read(p []byte) (int, error) {
	for {
		n, err := c.Conn.Read(p)
		if err != nil {
			return 0, err
		}
		to := c.net.to.Load()
		switch losing := to != nil && *to == c.addr; {
		case losing:
			c.lost = true
		case c.lost:
			return 0, io.ErrUnexpectedEOF
		default:
			return n, nil
		}
	}
}

// A delayed message was delivered, and the master dies before the slaves have it. They must not get
// the delay progress before the message. The master reports none before the message is confirmed,
// and slaves adopt none that their log lacks.
func TestProgressThatTravelsFasterThanTheLogLosesNothing(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var in rig.Inbox
		over := &lossyStreams{Transport: pocketmq.InMemory()}
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: over, Groups: rig.Trio(), Topics: map[string]int{"T": 1}})
		rig.AwaitInSync(t, c, 2)
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), From: pocketmq.FromFirstOffset, Handler: in.Handler("c")})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{SendTimeout: 30 * time.Second, Retries: 30})
		progress := func(id int64) int64 {
			conn := rig.DialMember(t, c, "broker-a", id)
			resp, err := conn.GetAllDelayOffset(t.Context(), &protocol.GetAllDelayOffsetRequest{})
			require.NoError(t, err)
			return resp.Offsets[2]
		}
		time.Sleep(5500 * time.Millisecond)                                                                  // the consumer's first commit, at 5 s, adds a record to the log
		_, err := p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: []byte("delayed"), DelayLevel: 2}) // 5 s
		require.NoError(t, err)
		written := c.Broker("broker-a", 0).Status().WrittenPosition
		at := c.Broker("broker-a", 1).Status().Master.Addr
		over.to.Store(&at)
		time.Sleep(14 * time.Second) // delivered, and the progress queried several times; still in sync
		require.Equal(t, written+1, c.Broker("broker-a", 0).Status().WrittenPosition)
		for id := int64(1); id <= 2; id++ {
			require.True(t, rig.InSyncAt(c, 0, id))
			assert.Equal(t, written, c.Broker("broker-a", id).Status().WrittenPosition)
			assert.Zero(t, progress(id), "it stands for a message that is not there")
		}
		assert.Empty(t, in.Bodies(), "it is not confirmed")
		require.NoError(t, c.Kill("broker-a", 0))
		over.to.Store(nil)
		time.Sleep(time.Minute)
		require.Positive(t, rig.MasterOf(c))
		assert.Equal(t, []string{"delayed"}, in.Bodies())
		assert.Equal(t, int64(1), progress(rig.MasterOf(c)))
	})
}
