package pocketmq_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestASendWithTheDefaultTimeoutOutlastsAnElection(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		groups  []pocketmq.BrokerGroup
		timeout time.Duration
		want    error
	}{
		"failover":    {groups: rig.Trio()},
		"own timeout": {rig.Trio(), 3 * time.Second, pocketmq.ErrTimeout},
		"no election": {rig.Pair(1, pocketmq.BrokerConfig{}), 0, pocketmq.ErrTimeout},
	} {
		for _, key := range []string{"", "key"} {
			t.Run(name+"/"+key, func(t *testing.T) {
				rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
					c := rig.Run(t, pocketmq.ClusterConfig{Transport: over, ACL: shopACL(), Topics: map[string]int{"orders": 1}, Groups: tc.groups})
					p, m := rig.Producer(t, c, pocketmq.ProducerConfig{Credentials: rig.KeyOf("writer"), SendTimeout: tc.timeout}), rig.Text("orders", "x")
					m.ShardingKey = key
					_, err := p.Send(t.Context(), m)
					require.NoError(t, err)
					require.NoError(t, c.Kill("broker-a", rig.MasterOf(c)))
					began, async := time.Now(), make(chan error, 2)
					for range cap(async) {
						require.NoError(t, p.SendAsync(t.Context(), rig.Text("orders", "y"), func(_ *pocketmq.SendResult, err error) { async <- err }))
					}
					_, err = p.Send(t.Context(), m)
					assert.ErrorIs(t, err, tc.want)
					if tc.want != nil {
						assert.Equal(t, 3*time.Second, time.Since(began))
					}
					assert.ErrorIs(t, <-async, tc.want)
					assert.ErrorIs(t, <-async, tc.want)
				})
			})
		}
	}
}
