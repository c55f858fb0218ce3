package pocketmq_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// leaveWindow closes a consumer on pulls that has finished b and c, but not a.
func (r *trial) leaveWindow() {
	r.beginSlowMessage()
	r.close()
}

// beginSlowMessage starts a consumer that finishes b and c while it works on a.
func (r *trial) beginSlowMessage() {
	r.start(func(ctx context.Context, body string) error {
		if body == "a" {
			return succeedAfter(time.Hour)(ctx, body)
		}
		return nil
	})
	r.send("a", "b", "c")
	time.Sleep(time.Second)
}

func (r *trial) commit(offset int64, w *protocol.Window) error {
	conn, err := r.c.Transport().DialBroker(r.t.Context(), protocol.Dial{Node: "probe", Addr: r.c.Master("broker-a").Addr()})
	require.NoError(r.t, err)
	defer conn.Close()
	_, err = conn.UpdateConsumerOffset(r.t.Context(), &protocol.UpdateConsumerOffsetRequest{Group: "G", Topic: "T", Offset: offset, Window: w})
	return err
}

func (r *trial) restart() {
	require.NoError(r.t, r.c.Broker("broker-a", 0).Close())
	require.NoError(r.t, r.c.Restart(r.t.Context(), "broker-a", 0))
}

// seekAndRestart commits an offset without reading from it.
func (r *trial) seekAndRestart(offset int64) {
	ctx := r.t.Context()
	co, err := r.c.StartPullConsumer(ctx, pocketmq.PullConsumerConfig{Group: "G", Subscriptions: trialTopic})
	require.NoError(r.t, err)
	co.Pause(trialQueue)
	require.NoError(r.t, co.Seek(ctx, trialQueue, offset))
	require.NoError(r.t, co.Commit(ctx))
	require.NoError(r.t, co.Close())
	lags, err := r.c.Admin().Lag(ctx, "G")
	require.NoError(r.t, err)
	assert.Equal(r.t, 3-offset, lags[len(lags)-1].Lag)
	r.restart()
}

func TestLightQueueKeepsItsCountOfAttempts(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		mqtest.Publish(t, c, rig.Text("T", "other"), &pocketmq.Message{Topic: "T", Body: []byte("a"), LightQueues: []string{"%LMQ%box"}})
		var in rig.Inbox
		cfg := pocketmq.ConsumerConfig{
			Group: "G", Subscriptions: rig.All("%LMQ%box"), LightParent: "T", From: pocketmq.FromFirstOffset, MaxReconsume: 4, Orderly: true,
			Handler: failingHandler(&in, "", func(*pocketmq.MessageExt) error { return errFails }),
		}
		co := rig.Consumer(t, c, cfg)
		time.Sleep(1500 * time.Millisecond)
		require.NoError(t, co.Close())
		cfg.Orderly = false
		rig.Consumer(t, c, cfg)
		time.Sleep(10 * time.Minute)
		var counts []int
		for _, a := range in.Arrivals() {
			counts = append(counts, a.Msg.ReconsumeTimes)
		}
		assert.Equal(t, countsUpTo(4), counts)
	})
}

func TestWindowOfAClosedConsumer(t *testing.T) {
	t.Parallel()
	onlyA, every := map[string][]int{"a": {0, 0}, "b": {0}, "c": {0}}, map[string][]int{"a": {0, 0}, "b": {0, 0}, "c": {0, 0}}
	for name, tc := range map[string]struct {
		groups  []pocketmq.BrokerGroup
		between func(*trial)
		want    map[string][]int
	}{
		"counts as progress": {want: onlyA, between: func(r *trial) {
			lags, err := r.c.Admin().Lag(r.t.Context(), "G")
			require.NoError(r.t, err)
			assert.EqualValues(r.t, 1, lags[len(lags)-1].Lag)
			requireLagViewsAgree(r.t, r.c, "G")
			time.Sleep(10 * time.Minute)
		}},
		"survives a restart": {want: onlyA, between: (*trial).restart},
		"survives a failover": {want: onlyA, groups: rig.Trio(), between: func(r *trial) {
			require.NoError(r.t, r.c.Kill("broker-a", rig.MasterOf(r.c)))
			time.Sleep(time.Minute)
		}},
		"ends at a reset": {want: every, between: func(r *trial) {
			require.NoError(r.t, r.c.Admin().SetOffset(r.t.Context(), "G", rig.Queue("T", "broker-a", 0), 0))
		}},
		"ends at a lower commit": {want: every, between: func(r *trial) {
			require.NoError(r.t, r.commit(3, nil))
			require.NoError(r.t, r.commit(0, nil))
		}},
		"ends at a seek to its start": {want: every, between: func(r *trial) { r.seekAndRestart(0) }},
		"ends at a seek into it":      {want: map[string][]int{"a": {0}, "b": {0, 0}, "c": {0, 0}}, between: func(r *trial) { r.seekAndRestart(1) }},
		"ends at a commit into it": {want: map[string][]int{"a": {0}, "b": {0}, "c": {0, 0}}, between: func(r *trial) {
			require.NoError(r.t, r.commit(2, nil))
		}},
		"ends at a seek after its messages are finished": {want: map[string][]int{"a": {0, 0}, "b": {0, 0}, "c": {0, 0}}, between: func(r *trial) {
			r.way = pushPop
			r.start(succeedAtOnce)
			time.Sleep(time.Second)
			r.close()
			r.seekAndRestart(1)
		}},
		"ends when a client with its own filter follows the queue": {want: every, between: func(r *trial) {
			_, err := rig.Dial(r.t, r.c, "broker-a").PullMessage(r.t.Context(), &protocol.PullMessageRequest{Group: "G", Topic: "T", MaxMessages: 1, HasExpression: true, Expression: "*", Suspend: time.Second})
			require.NoError(r.t, err)
			r.restart()
		}},
		"does not apply to a new topic of the name": {want: every, between: func(r *trial) {
			first := mqtest.Messages(r.t, r.c, "T")[0]
			require.NoError(r.t, r.c.Admin().DeleteTopic(r.t.Context(), "T"))
			require.NoError(r.t, r.c.Admin().CreateTopic(r.t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 1}))
			r.send("a", "b", "c")
			r.restart()
			require.NoError(r.t, r.commit(0, nil))
			require.NoError(r.t, r.commit(0, &protocol.Window{Position: first.CommitLogOffset, End: 3, Unfinished: map[int64]int32{0: 0}}))
		}},
		"ends with its topic": {want: every, between: func(r *trial) {
			require.NoError(r.t, r.c.Admin().DeleteTopic(r.t.Context(), "T"))
			require.NoError(r.t, r.c.Admin().CreateTopic(r.t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 1}))
			r.send("a", "b", "c")
		}},
		"finishes no message beyond the log": {want: map[string][]int{"a": {0, 0}, "b": {0}, "c": {0}, "d": {0}}, between: func(r *trial) {
			require.NoError(r.t, r.commit(0, &protocol.Window{Position: mqtest.Messages(r.t, r.c, "T")[0].CommitLogOffset, End: 4, Unfinished: map[int64]int32{0: 0}}))
			err := r.commit(0, &protocol.Window{End: 2, Unfinished: map[int64]int32{2: 0}})
			assert.ErrorContains(r.t, err, "the window of topic T queue 0 is invalid")
			r.send("d")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				r := &trial{t: t, way: pushPull, tries: map[string][]int{}, c: rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Groups: tc.groups})}
				defer r.close()
				if tc.groups != nil {
					rig.AwaitGroup(t, r.c)
				}
				r.leaveWindow()
				tc.between(r)
				r.start(succeedAtOnce)
				r.expect(15*time.Second, tc.want)
			})
		})
	}
}

// crash ends the consumers without a last commit.
func (r *trial) crash() {
	refusal := r.c.Inject(pocketmq.Fault{Code: protocol.CodeUpdateConsumerOffset, Err: rig.ErrTrial})
	defer refusal.Remove()
	for _, m := range r.members {
		ctx, cancel := context.WithTimeout(r.t.Context(), time.Second)
		_ = m.shutdown(ctx) // it reports the refusal
		cancel()
	}
	r.members = nil
}

func TestWindowOfASlowMessage(t *testing.T) {
	t.Parallel()
	const reportTime = 15 * time.Second
	onlyA := map[string][]int{"a": {0, 0}, "b": {0}, "c": {0}}
	for name, tc := range map[string]struct {
		groups []pocketmq.BrokerGroup
		during func(*trial)
		want   map[string][]int
	}{
		"survives its consumer": {want: onlyA, during: func(*trial) {}},
		"is stored once": {want: onlyA, during: func(r *trial) {
			written := r.c.Master("broker-a").Status().WrittenPosition
			time.Sleep(reportTime)
			assert.Equal(r.t, written, r.c.Master("broker-a").Status().WrittenPosition)
		}},
		"grows": {want: map[string][]int{"a": {0, 0}, "b": {0}, "c": {0}, "d": {0}}, during: func(r *trial) {
			r.send("d")
			time.Sleep(reportTime)
		}},
		"survives a failover": {want: onlyA, groups: rig.Trio(), during: func(r *trial) {
			require.NoError(r.t, r.c.Kill("broker-a", rig.MasterOf(r.c)))
			time.Sleep(time.Minute)
		}},
		"is not undone by a report that a reset overtakes": {
			want: map[string][]int{"a": {0, 0, 0}, "b": {0, 0}, "c": {0, 0}},
			during: func(r *trial) {
				delay := r.c.Inject(pocketmq.Fault{Code: protocol.CodeUpdateConsumerOffset, Topic: "T", Times: 1, Delay: time.Second})
				require.NoError(r.t, delay.Wait(r.t.Context(), 1))
				require.NoError(r.t, r.c.Admin().SetOffset(r.t.Context(), "G", trialQueue, 0))
				time.Sleep(reportTime)
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Groups: tc.groups})
				r := &trial{t: t, way: pushPull, tries: map[string][]int{}, c: c}
				defer r.close()
				if tc.groups != nil {
					rig.AwaitGroup(t, r.c)
				}
				r.beginSlowMessage()
				time.Sleep(reportTime)
				tc.during(r)
				r.crash()
				r.start(succeedAtOnce)
				r.expect(15*time.Second, tc.want)
			})
		})
	}
}

func TestWindowOfASlowMessageAddsNoAttempt(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := &trial{t: t, way: pushPull, tries: map[string][]int{}, c: rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})}
		defer r.close()
		r.c.Inject(pocketmq.Fault{Code: protocol.CodeConsumerSendMsgBack, Times: 1, Delay: 2 * time.Second})
		r.start(func(_ context.Context, body string) error {
			if body == "a" && len(r.triesSoFar()["a"]) == 1 {
				time.Sleep(14 * time.Second) // a report overlaps its send-back
				return rig.ErrTrial
			}
			return nil
		})
		r.send("a", "b")
		r.expect(time.Minute, map[string][]int{"a": {0, 1}, "b": {0}})
	})
}
