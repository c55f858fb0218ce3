package full_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// shortRunTime is less than the interval of every periodic task of a broker.
const shortRunTime = 3 * time.Second

// nextRun ends the whole program, by a kill or not, and starts it again a while later.
func (h *fullHistory) nextRun() {
	running := h.runningGroups()
	killed := h.rng.IntN(2) == 0
	h.rec.Op("the next run, killed: %v", killed)
	if killed {
		require.NoError(h.t, h.c.Kill("broker-a", 0))
	}
	h.stopGroups()
	resumes := h.resumer != nil
	if resumes {
		h.stopResumer()
	}
	require.NoError(h.t, h.c.Close())
	time.Sleep(10 * time.Second)
	h.start()
	if resumes {
		h.startResumer()
	}
	for _, g := range running {
		h.startGroup(g)
	}
}

// A scheduled job or a crash loop never reaches the periodic tasks.
func TestShortRunsFreeAFullBroker(t *testing.T) {
	t.Parallel()
	readers := testenv.Size([]readerKind{pullReader}, []readerKind{pullReader, orderlyReader, popReader, liteReader, lightReader, lightPopReader})
	timings := testenv.Size([]messageTiming{afterLevel}, []messageTiming{atOnce, afterLevel, afterTimer, inTransaction})
	for _, reader := range readers {
		for _, timing := range timings {
			t.Run(fmt.Sprint(reader, ",", timing), func(t *testing.T) {
				mix := fullMix{
					Readers: []readerKind{reader}, Timings: []messageTiming{timing}, Bodies: []int{32 << 10},
					LiteNames: 4, Bursts: true, ShortRuns: true,
				}
				growthHistories(t, mix, func(h *fullHistory) {
					for _, failure := range []handlerFailure{"", plainFailure, deadLetterFailure} {
						h.setFailure(failure)
						h.sendUntilRefused()
						h.nextRun()
						h.drain()
					}
				})
			})
		}
	}
}

func TestADeliveredMessageOfADelayLevelKeepsNoFile(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewUnreadBroker(t)
		r.Send(1, pocketmq.Message{DelayLevel: 1})
		const runs = 8
		for range runs {
			co := r.Consume(pocketmq.ConsumerConfig{Group: "G"})
			time.Sleep(shortRunTime / 2)
			r.Send(2*rig.UnreadLimit/rig.UnreadBody/runs, pocketmq.Message{})
			time.Sleep(shortRunTime / 2)
			require.NoError(t, co.Close())
			require.NoError(t, r.Cluster.Kill("broker-a", 0))
			require.NoError(t, r.Cluster.Restart(t.Context(), "broker-a", 0))
		}
		r.Drain(pocketmq.ConsumerConfig{Group: "G"})
		assert.Empty(t, rig.EventsOf[pocketmq.UnconsumedDeleted](&r.Events))
	})
}

func TestAShortRunFreesTheSpaceOfDeletedSubscriptions(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewUnreadBroker(t)
		const groups = 26
		for i := range groups {
			filters := make(map[string]pocketmq.Filter)
			for _, name := range rig.InboxNames(100*i, 100) {
				filters[name+strings.Repeat("x", 110)] = pocketmq.Filter{}
			}
			require.NoError(t, r.Consume(pocketmq.ConsumerConfig{Group: fmt.Sprint("G", i), LightParent: "T", Subscriptions: filters}).Close())
		}
		time.Sleep(time.Minute)
		send := func() error { return rig.ErrorOf(r.Producer.Send(t.Context(), rig.WithBody(pocketmq.Message{}))) }
		restart := func() {
			require.NoError(t, r.Cluster.Kill("broker-a", 0))
			require.NoError(t, r.Cluster.Restart(t.Context(), "broker-a", 0))
		}
		restart()
		require.ErrorIs(t, send(), pocketmq.ErrDiskFull)

		for i := range groups {
			require.NoError(t, r.Cluster.Admin().DeleteGroup(t.Context(), fmt.Sprint("G", i)))
		}
		restart()
		_ = send() // a refusal starts the work that frees space
		time.Sleep(shortRunTime)
		assert.NoError(t, send())
	})
}
