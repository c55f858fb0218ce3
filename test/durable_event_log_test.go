package pocketmq_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

const eventAge = 6 * time.Minute

func asEventLog(cfg *pocketmq.ClusterConfig) {
	cfg.TopicMaxAge = map[string]time.Duration{"T": eventAge}
	cfg.Groups[0].Config.RetentionBytes = 3 * rig.SmallFile
}

// readFrom polls once as a reader that saves its own position.
func (r *retentionRig) readFrom(offset int64) []*pocketmq.MessageExt {
	ctx, q := r.t.Context(), rig.Queue("T", "broker-a", 0)
	c, err := r.c.StartPullConsumer(ctx, pocketmq.PullConsumerConfig{Group: "reader", ManualCommit: true})
	require.NoError(r.t, err)
	defer c.Close()
	require.NoError(r.t, c.Assign(ctx, q))
	require.NoError(r.t, c.Seek(ctx, q, offset))
	msgs, err := c.Poll(ctx)
	require.NoError(r.t, err)
	return msgs
}

func TestAnEventLogKeepsItsMessagesForExactlyItsMaxAge(t *testing.T) {
	type use struct {
		do   func(*directoryRig)
		lost int64
	}
	rig.EachInBubble(t, map[string]use{
		"unread":       {do: func(*directoryRig) {}},
		"own position": {do: func(r *directoryRig) { r.readFrom(2) }},
		"consumed":     {do: func(r *directoryRig) { r.receive("T") }},
		"a stopped group": {lost: 3, do: func(r *directoryRig) {
			r.receive("T")
			require.NoError(r.t, r.c.Admin().SetOffset(r.t.Context(), "g", rig.Queue("T", "broker-a", 0), 2))
		}},
		"a start without the settings": {do: func(r *directoryRig) {
			r.cfg.TopicMaxAge = nil
			r.reopen(false)
		}},
	}, func(t *testing.T, tc use) {
		r := newDirectoryRig(t, asEventLog)
		r.send("T", 0, 5, 1)
		tc.do(r)
		r.outlastRetention()
		assert.EqualValues(t, 5, r.stored("T"))
		time.Sleep(time.Minute)
		assert.Zero(t, r.stored("T"))
		var lost int64
		for _, e := range rig.EventsOf[pocketmq.UnconsumedDeleted](&r.events) {
			if e.Topic == "T" {
				lost += e.Messages
			}
		}
		assert.Equal(t, tc.lost, lost)
	})
}

func TestAReaderOfAnEventLogCanTellThatItsPositionIsDeleted(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newDurableRig(t, asEventLog)
		r.send("T", 0, 5, 0)
		time.Sleep(eventAge + 15*time.Second)
		r.send("T", 5, 6, 0)
		c, err := r.c.StartPullConsumer(t.Context(), pocketmq.PullConsumerConfig{Group: "puller"})
		require.NoError(t, err)
		got, err := c.Pull(t.Context(), rig.Queue("T", "broker-a", 0), 2, 0)
		require.NoError(t, err)
		assert.Equal(t, pocketmq.PullOffsetIllegal, got.Status)
		assert.EqualValues(t, 5, got.NextOffset)

		assert.EqualValues(t, 5, r.readFrom(2)[0].QueueOffset)
		synctest.Wait()
		jumps := rig.EventsOf[pocketmq.OffsetJumped](&r.events)
		require.Len(t, jumps, 1)
		assert.Equal(t, [2]int64{2, 5}, [2]int64{jumps[0].From, jumps[0].To})
	})
}

func TestAFullEventLogAcceptsSendsOnceMessagesExpire(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newDurableRig(t, asEventLog, withSmallestLimit)
		_, err := r.sendLarge(100)
		assert.ErrorIs(t, err, pocketmq.ErrDiskFull)
		assert.ErrorContains(t, err, "maximum age")
		time.Sleep(eventAge + 30*time.Second)
		assert.NoError(t, rig.ErrorOf(r.sendLarge(1)))
	})
}

func TestMaxAgeIsASettingOfTheTopic(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx, admin := t.Context(), rig.Run(t, pocketmq.ClusterConfig{}).Admin()
		ages := func() [2]time.Duration {
			got, err := admin.TopicSettings(ctx, "T")
			require.NoError(t, err)
			return [2]time.Duration{got[0].Retention, got[0].MaxAge}
		}
		require.NoError(t, admin.CreateTopic(ctx, pocketmq.TopicConfig{Name: "T", Retention: time.Minute, MaxAge: time.Hour}))
		assert.Equal(t, [2]time.Duration{time.Minute, time.Hour}, ages())
		require.NoError(t, admin.UpdateTopic(ctx, "T", pocketmq.TopicUpdate{MaxAge: -1}))
		assert.Equal(t, [2]time.Duration{time.Minute, 0}, ages())
		assert.ErrorIs(t, admin.UpdateTopic(ctx, "T", pocketmq.TopicUpdate{MaxAge: time.Millisecond}), pocketmq.ErrInvalidConfig)
		assert.Error(t, admin.CreateTopic(ctx, pocketmq.TopicConfig{Name: "table", Compacted: true, MaxAge: time.Hour}))
		_, err := pocketmq.StartCluster(ctx, pocketmq.ClusterConfig{TopicMaxAge: map[string]time.Duration{"T": time.Hour}})
		assert.ErrorIs(t, err, pocketmq.ErrInvalidConfig)
	})
}

func TestAnEventLogReportsWhatAPopGroupMissesBeforeItsFirstMessage(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newDirectoryRig(t, asEventLog)
		require.Empty(t, r.consume(pocketmq.ConsumerConfig{Group: "g", Pop: true}))
		r.send("T", 0, 5, 0)
		time.Sleep(eventAge + time.Minute)
		assert.EqualValues(t, 5, r.lost()["g T age"])
	})
}

// Each bubble begins at the same time, so the second one has a clock that was set back by a day.
func TestAFullEventLogSaysThatItsClockWasSetBack(t *testing.T) {
	t.Parallel()
	cfg := pocketmq.ClusterConfig{
		Dir: t.TempDir(), Durable: true, MaxBytes: rig.SmallLimit, Topics: map[string]int{"T": 1}, TopicMaxAge: map[string]time.Duration{"T": eventAge},
	}
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(24 * time.Hour)
		require.NoError(t, rig.ErrorOf(rig.Producer(t, rig.Run(t, cfg), pocketmq.ProducerConfig{}).Send(t.Context(), rig.Text("T", "ahead"))))
	})
	synctest.Test(t, func(t *testing.T) {
		p := rig.Producer(t, rig.Run(t, cfg), pocketmq.ProducerConfig{CompressOver: -1})
		var err error
		for err == nil {
			_, err = p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: make([]byte, 32<<10)})
		}
		assert.ErrorContains(t, err, "none expires for 24h0m0s, because the clock was set back")
	})
}
