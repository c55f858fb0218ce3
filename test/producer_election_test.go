package pocketmq_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

func TestASendWithTheDefaultTimeoutOutlastsAnElection(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		groups  []pocketmq.BrokerGroup
		timeout time.Duration
		want    error
	}{
		"failover":    {groups: trio()},
		"own timeout": {trio(), 3 * time.Second, pocketmq.ErrTimeout},
		"no election": {pair(1, pocketmq.BrokerConfig{}), 0, pocketmq.ErrTimeout},
	} {
		for _, key := range []string{"", "key"} {
			t.Run(name+"/"+key, func(t *testing.T) {
				inBubbles(t, func(t *testing.T, over pocketmq.Transport) {
					c := run(t, pocketmq.ClusterConfig{Transport: over, ACL: shopACL(), Topics: map[string]int{"orders": 1}, Groups: tc.groups})
					p, m := producer(t, c, pocketmq.ProducerConfig{Credentials: keyOf("writer"), SendTimeout: tc.timeout}), text("orders", "x")
					m.ShardingKey = key
					_, err := p.Send(t.Context(), m)
					require.NoError(t, err)
					require.NoError(t, c.Kill("broker-a", masterOf(c)))
					began, async := time.Now(), make(chan error, 2)
					for range cap(async) {
						require.NoError(t, p.SendAsync(t.Context(), text("orders", "y"), func(_ *pocketmq.SendResult, err error) { async <- err }))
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
