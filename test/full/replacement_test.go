package full_test

import (
	"os"
	"path/filepath"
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

// replacementRig is a full broker whose share of outcomes is used up. Group G has finished no message.
type replacementRig struct {
	t       *testing.T
	c       *pocketmq.Cluster
	request protocol.ConsumerSendMsgBackRequest
	backlog []*pocketmq.MessageExt
}

func newReplacementRig(t *testing.T, request protocol.ConsumerSendMsgBackRequest, changes ...func(*pocketmq.ClusterConfig)) *replacementRig {
	cfg := pocketmq.ClusterConfig{
		Dir: t.TempDir(), Durable: true, MaxBytes: rig.SmallLimit, Groups: rig.Pair(0, pocketmq.BrokerConfig{}),
		Topics: map[string]int{"T": 1}, Subscriptions: map[string][]string{"G": {"T"}},
	}
	for _, change := range changes {
		change(&cfg)
	}
	r := &replacementRig{t: t, c: rig.Run(t, cfg), request: request}
	p := rig.Producer(t, r.c, pocketmq.ProducerConfig{CompressOver: -1})
	// Under this limit, the first blocks of the offsets' files would cause a deficit if they followed the sends.
	r.commit(0)
	time.Sleep(time.Minute)
	light := cfg.Subscriptions["G"][1:]
	r.untilRefused(func() error {
		return rig.ErrorOf(p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: make([]byte, 8<<10), LightQueues: light}))
	})
	r.backlog = mqtest.Messages(t, r.c, "T")
	r.untilRefused(func() error { return r.sendBack(len(r.backlog) - 1) })
	return r
}

func (r *replacementRig) untilRefused(call func() error) {
	for range 3 {
		var err error
		for err == nil {
			err = call()
			synctest.Wait() // an unmeasured burst can cause a small deficit, in which a first outcome waits
		}
		require.ErrorIs(r.t, err, pocketmq.ErrDiskFull)
		time.Sleep(time.Second)
	}
}

func (r *replacementRig) sendBack(offset int) error {
	q := r.request
	q.Group = "G"
	q.Position = r.backlog[offset].CommitLogOffset
	return rig.ErrorOf(protocol.Call(r.t.Context(), rig.MasterConn(r.t, r.c), &q))
}

func (r *replacementRig) commit(offset int64) {
	synctest.Wait() // a running survey would see the commit, and have the finished messages deleted
	q := &protocol.UpdateConsumerOffsetRequest{Group: "G", Topic: "T", Offset: offset}
	require.NoError(r.t, rig.ErrorOf(protocol.Call(r.t.Context(), rig.MasterConn(r.t, r.c), q)))
}

// outcomes counts the retries and dead letters.
func (r *replacementRig) outcomes() int64 {
	synctest.Wait()
	counts, err := r.c.Admin().JobCounts(r.t.Context(), "G")
	require.NoError(r.t, err)
	return counts.Retrying + counts.Dead
}

func (r *replacementRig) outcomesAddedBy(offset int) int64 {
	before := r.outcomes()
	require.NoError(r.t, r.sendBack(offset))
	return r.outcomes() - before
}

// assertNotMerged expects the broker to store or to refuse a send-back.
func (r *replacementRig) assertNotMerged(offset int) {
	before := r.outcomes()
	if err := r.sendBack(offset); err != nil {
		assert.ErrorIs(r.t, err, pocketmq.ErrDiskFull)
		return
	}
	assert.Equal(r.t, before+1, r.outcomes())
}

func (r *replacementRig) restartAfter(stop func(group string, id int64) error) {
	require.NoError(r.t, stop("broker-a", 0))
	require.NoError(r.t, r.c.Restart(r.t.Context(), "broker-a", 0))
}

var sendBackKinds = map[string]protocol.ConsumerSendMsgBackRequest{
	"timer":       {Delay: time.Hour},
	"delay level": {DelayLevel: 18},
	"dead letter": {DelayLevel: -1},
}

// A crash or a lost response prevents the commit, so the consumer sends the message back again.
func TestAFullBrokerStoresAReplacementOnce(t *testing.T) {
	rig.EachInBubble(t, sendBackKinds, func(t *testing.T, request protocol.ConsumerSendMsgBackRequest) {
		r := newReplacementRig(t, request)
		require.EqualValues(t, 1, r.outcomesAddedBy(0))
		r.restartAfter(r.c.Kill)
		assert.Zero(t, r.outcomesAddedBy(0), "after a kill")
		time.Sleep(5 * time.Minute)
		assert.Zero(t, r.outcomesAddedBy(0), "after a long stop of the group")
		r.restartAfter(r.c.PowerOff)
		assert.Zero(t, r.outcomesAddedBy(0), "after a power failure")

		require.NoError(t, rig.ErrorOf(r.c.Admin().ResetOffsets(t.Context(), "G", "T", time.UnixMilli(1))))
		r.assertNotMerged(0)
	})
}

func TestTheNextMasterKnowsAReplacement(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newReplacementRig(t, sendBackKinds["timer"], rig.WithFailover)
		require.EqualValues(t, 1, r.outcomesAddedBy(0))
		require.NoError(t, r.c.Kill("broker-a", r.c.Master("broker-a").ID()))
		time.Sleep(time.Minute)
		assert.Zero(t, r.outcomesAddedBy(0))
	})
}

func TestAReplacementKeepsTheCommitBeforeIt(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		// Under SmallLimit, the first replacement and the blocks of new files can cause a deficit, in which the second waits.
		r := newReplacementRig(t, sendBackKinds["timer"], func(cfg *pocketmq.ClusterConfig) { cfg.MaxBytes = 3 * rig.SmallLimit })
		require.NoError(t, r.sendBack(0))
		r.commit(1)
		require.NoError(t, r.sendBack(1))
		dir := r.c.Master("broker-a").Dir()
		require.NoError(t, r.c.Kill("broker-a", 0))
		saved, err := filepath.Glob(filepath.Join(dir, "config", "consumerOffset.*"))
		require.NoError(t, err)
		for _, path := range saved { // as if the kill had preceded their first save
			require.NoError(t, os.Remove(path))
		}
		require.NoError(t, r.c.Restart(t.Context(), "broker-a", 0))

		got, err := protocol.Call(t.Context(), rig.MasterConn(t, r.c), &protocol.QueryConsumerOffsetRequest{Group: "G", Topic: "T"})
		require.NoError(t, err)
		assert.EqualValues(t, 1, got.Offset)
	})
}

// Each replacement is larger than its message, so some of them cause a deficit.
func TestAFirstOutcomeWaitsInADeficitUntilTheRetriesAreFinished(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newReplacementRig(t, sendBackKinds["timer"])
		next := 0
		r.untilRefused(func() error {
			err := r.sendBack(next)
			if err == nil {
				next++
				r.commit(int64(next))
			}
			return err
		})
		retries := r.outcomes()

		time.Sleep(2 * r.request.Delay)
		finished := &protocol.UpdateConsumerOffsetRequest{Group: "G", Topic: "%RETRY%G", Offset: retries}
		require.NoError(t, rig.ErrorOf(protocol.Call(t.Context(), rig.MasterConn(t, r.c), finished)))
		time.Sleep(time.Minute)
		assert.EqualValues(t, 1, r.outcomesAddedBy(next))
	})
}

// A send-back does not name its light queue, so the second one may be that of another delivery.
func TestAReplacementCoversNoOtherQueueOfItsGroup(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newReplacementRig(t, sendBackKinds["timer"], func(cfg *pocketmq.ClusterConfig) { cfg.Subscriptions["G"] = []string{"T", "%LMQ%q"} })
		require.EqualValues(t, 1, r.outcomesAddedBy(0))
		r.assertNotMerged(0)
	})
}

func TestACrashLoopDoesNotOverfillABroker(t *testing.T) {
	growthHistories(t, fullMix{Readers: []readerKind{pullReader}, Bodies: []int{128 << 10}}, func(h *fullHistory) {
		h.mix.RetryIn = time.Second
		h.setFailure(retryInFailure)
		h.sendUntilRefused()
		for range 30 {
			h.killAfterSendBacks()
			h.sleep(3 * time.Second)
		}
	})
}

// Each retry that a reset repeats would begin another chain of retries.
func TestResetsOfRetriesDoNotOverfillABroker(t *testing.T) {
	growthHistories(t, fullMix{Readers: []readerKind{pullReader}, Bodies: []int{128 << 10}}, func(h *fullHistory) {
		h.mix.RetryIn = time.Second
		h.setFailure(retryInFailure)
		h.sendUntilRefused()
		for range 30 {
			h.resetDuringFaults()
		}
		h.assertLowerSharesAreFree()
	})
}

func TestAResetSkipsAReplacedMessageWhileTheBrokerIsFull(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newReplacementRig(t, sendBackKinds["timer"])
		admin, queue := r.c.Admin(), pocketmq.MessageQueue{Topic: "T", BrokerName: "broker-a"}
		require.NoError(t, r.sendBack(0))
		r.commit(3)

		offsets, err := admin.ResetOffsets(t.Context(), "G", "T", time.Time{})
		require.NoError(t, err)
		assert.Equal(t, map[pocketmq.MessageQueue]int64{queue: 1}, offsets)
		assert.ErrorIs(t, admin.SetOffset(t.Context(), "G", queue, 0), pocketmq.ErrOffsetOutOfRange)
	})
}

// A consumer could otherwise hold a retry that the broker does not keep, and wait for the room to pass it on.
func TestASeekSkipsTheFinishedRetriesOfAFullBroker(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newReplacementRig(t, protocol.ConsumerSendMsgBackRequest{Delay: time.Minute})
		time.Sleep(2 * time.Minute)
		conn, topic := rig.MasterConn(t, r.c), "%RETRY%G"
		require.NoError(t, rig.ErrorOf(protocol.Call(t.Context(), conn, &protocol.UpdateConsumerOffsetRequest{Group: "G", Topic: topic, Offset: 1})))

		got, err := protocol.Call(t.Context(), conn, &protocol.PullMessageRequest{
			Group: "G", Topic: topic, MaxMessages: 1, HasExpression: true, Expression: "*", Suspend: time.Second,
		})
		require.NoError(t, err)
		assert.Equal(t, protocol.PullOffsetMoved, got.Code)
		assert.EqualValues(t, 1, got.NextBeginOffset)

		require.NoError(t, rig.ErrorOf(protocol.Call(t.Context(), conn, &protocol.UpdateConsumerOffsetRequest{Group: "G", Topic: topic, Replay: true})))
		committed, err := protocol.Call(t.Context(), conn, &protocol.QueryConsumerOffsetRequest{Group: "G", Topic: topic})
		require.NoError(t, err)
		assert.EqualValues(t, 1, committed.Offset)
	})
}
