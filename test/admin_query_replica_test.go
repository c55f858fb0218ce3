package pocketmq_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestLookupsFindAMessageAtAnyMember(t *testing.T) {
	t.Parallel()
	kill := func(t *testing.T, c *pocketmq.Cluster) {
		require.NoError(t, c.Kill("broker-a", 0))
		time.Sleep(20 * time.Second)
	}
	failing := func(f pocketmq.Fault) func(*testing.T, *pocketmq.Cluster) {
		return func(_ *testing.T, c *pocketmq.Cluster) {
			f.Node = "broker-a/0"
			for _, f.Code = range []protocol.Code{protocol.CodeViewMessage, protocol.CodeQueryMessage} {
				c.Inject(f)
			}
		}
	}
	for name, tc := range map[string]struct {
		failover bool
		fail     func(*testing.T, *pocketmq.Cluster)
		missing  error // for a message that does not exist
	}{
		"a new master":           {true, kill, pocketmq.ErrNotFound},
		"no master":              {false, kill, pocketmq.ErrUnreachable},
		"an unresponsive master": {false, failing(pocketmq.Fault{Drop: true}), pocketmq.ErrUnknownOutcome},
		"a busy master":          {false, failing(pocketmq.Fault{Err: protocol.Errorf(protocol.SystemBusy, "busy")}), pocketmq.ErrBrokerBusy},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Groups: []pocketmq.BrokerGroup{
					{Name: "broker-a", Slaves: 2, Config: pocketmq.BrokerConfig{Replication: pocketmq.SyncReplication, Failover: tc.failover}}, {Name: "broker-b"},
				}})
				p := rig.Producer(t, c, pocketmq.ProducerConfig{})
				_, err := p.SendTo(t.Context(), rig.Queue("T", "broker-b", 0), rig.Text("T", "at the same position"))
				require.NoError(t, err)
				sent, err := p.SendTo(t.Context(), rig.Queue("T", "broker-a", 0), keyed("T", "wanted", "k"))
				require.NoError(t, err)
				time.Sleep(time.Minute) // the slaves register the topic
				tc.fail(t, c)

				byID, err := c.Admin().MessageByID(t.Context(), sent.OffsetMsgID)
				require.NoError(t, err)
				byUniqueKey, err := c.Admin().MessageByUniqueKey(t.Context(), "T", sent.MsgID)
				require.NoError(t, err)
				ms := append(byKey(t, c, "T", "k", 0), byID, byUniqueKey)
				assert.Equal(t, []string{"wanted", "wanted", "wanted"}, found(ms))
				for _, m := range ms {
					assert.Equal(t, sent.Queue, m.Queue)
				}
				_, err = c.Admin().MessageByUniqueKey(t.Context(), "T", "missing")
				assert.ErrorIs(t, err, tc.missing)
			})
		})
	}
}
