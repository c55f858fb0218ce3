package full_test

import (
	"errors"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// resetDuringFaults makes each group read its topic and its retries again.
func (h *fullHistory) resetDuringFaults() {
	h.rec.Op("reset the topics and the retries")
	for _, g := range h.groups {
		for _, topic := range []string{g.topic(), message.RetryTopic(g.name)} {
			h.allowRepeats(g)
			_, err := h.c.Admin().ResetOffsets(h.t.Context(), g.name, topic, time.Time{})
			if lacksRetries := topic != g.topic() && errors.Is(err, pocketmq.ErrNoRoute); !lacksRetries {
				require.NoError(h.t, err)
			}
		}
	}
	h.sleep(2500 * time.Millisecond)
	h.allowRepeats(h.groups...)
}

// seekDuringFaults does the same with a PullConsumer, for the groups that pull.
func (h *fullHistory) seekDuringFaults() {
	ctx := h.t.Context()
	for _, g := range h.groups {
		if g.kind != pullReader || g.runsAs != pullReader {
			continue
		}
		h.stopGroup(g)
		h.rec.Op("seek group %s to the beginning", g.name)
		co, err := h.c.StartPullConsumer(ctx, pocketmq.PullConsumerConfig{Group: g.name, Subscriptions: rig.All("T"), ManualCommit: true})
		require.NoError(h.t, err)
		h.sleep(50 * time.Millisecond)
		for _, q := range co.Assignment() {
			stats, err := h.c.Admin().TopicStats(ctx, q.Topic)
			require.NoError(h.t, err)
			require.NoError(h.t, co.Seek(ctx, q, stats[q].MinOffset))
		}
		require.NoError(h.t, co.Commit(ctx))
		require.NoError(h.t, co.Close())
		h.startGroup(g)
	}
	h.sleep(2500 * time.Millisecond)
}
