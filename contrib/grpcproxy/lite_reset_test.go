package grpcproxy_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/grpcproxy"
)

func TestADryRunOfALiteResetShowsItsResult(t *testing.T) {
	for name, ownOffsets := range map[string]bool{"only lite topics": false, "also the parent's queues": true} {
		t.Run(name, func(t *testing.T) {
			bubble(t, twoBrokers(), grpcproxy.Config{}, func(c *client) {
				c.setUpLite(pocketmq.LiteGroup{})
				if ownOffsets {
					require.NoError(c, c.Admin().UpdateGroup(c.ctx, "G", pocketmq.GroupUpdate{Lite: &pocketmq.LiteGroup{Parent: "other"}}))
					must(c.Admin().ResetOffsets(c.ctx, "G", "T", time.Time{}))
					require.NoError(c, c.Admin().UpdateGroup(c.ctx, "G", pocketmq.GroupUpdate{Lite: &pocketmq.LiteGroup{Parent: "T"}}))
				}
				c.sendLite("a1", "a2", "b1", "c1")
				time.Sleep(time.Second)
				middle := time.Now().Add(time.Microsecond)
				c.sendLite("a3", "d1")
				for _, move := range []pocketmq.OffsetMove{{To: pocketmq.FromEnd}, {To: pocketmq.FromTime(middle)}, {To: pocketmq.FromFirstOffset}, {Broker: "broker-a"}} {
					before, dry := must(c.Admin().Offsets(c.ctx, "G", "T")), move
					dry.DryRun = true
					shown, dryErr := c.Admin().MoveOffsets(c.ctx, "G", "T", dry)
					assert.Equal(c, before, must(c.Admin().Offsets(c.ctx, "G", "T")))
					moved, err := c.Admin().MoveOffsets(c.ctx, "G", "T", move)
					assert.Equal(c, moved, shown)
					assert.Equal(c, err == nil, dryErr == nil, "%v, %v", err, dryErr)
				}
			})
		})
	}
}
