package pocketmq_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// A slave has the POP state at once, and the committed offset only at its next sync.
func TestASlaveDoesNotFilterAFailedMessageThatItsGroupHasPopped(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx := t.Context()
		c := rig.Run(t, rig.WithSlaves(1))
		sendBodies(t, c, "finished", "failed")
		popper := rig.SimpleConsumer(t, c, pocketmq.SimpleConsumerConfig{})
		popped := receiveFor(t, popper, 4*time.Second)
		require.Len(t, popped, 2)
		require.NoError(t, popper.Ack(ctx, popped[0]))
		require.NoError(t, popper.ChangeInvisibleDuration(ctx, popped[1], 50*time.Millisecond)) // it expires
		require.NoError(t, popper.Close())
		time.Sleep(100 * time.Millisecond)
		require.NoError(t, c.Kill("broker-a", 0))

		var got rig.Inbox
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: map[string]pocketmq.Filter{"T": pocketmq.Tags("other")}, Handler: got.Handler("")})
		time.Sleep(time.Minute)
		assert.Equal(t, []string{"failed"}, got.Bodies())
	})
}
