package pocketmq_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/pipenet"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/remoting"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestAClientOfAnotherClusterUsesOnlyItsNameServers(t *testing.T) {
	t.Parallel()
	for name, added := range map[string]bool{"at its start": false, "after AddNameServer": true} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				network := pipenet.New()
				own := rig.Run(t, pocketmq.ClusterConfig{Transport: remoting.NewTransport("127.0.0.1", network), Topics: map[string]int{"T": 1}})
				other := rig.Run(t, pocketmq.ClusterConfig{Transport: remoting.NewTransport("127.0.0.1", network)})
				p := rig.Producer(t, own, pocketmq.ProducerConfig{NameServers: other.NameServerAddrs()})
				if added {
					require.NoError(t, own.AddNameServer(t.Context()))
				}
				_, err := p.Send(t.Context(), rig.Text("T", "x"))
				require.NoError(t, err)
				require.Empty(t, mqtest.Messages(t, own, "T"))
				assert.Len(t, mqtest.Messages(t, other, "T"), 1)
			})
		})
	}
}

func TestAClientThatNamesItsOwnClusterLearnsOfANewNameServer(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{NameServers: c.NameServerAddrs()})
		require.NoError(t, c.AddNameServer(t.Context()))
		require.NoError(t, c.KillNameServer(0))
		_, err := p.Send(t.Context(), rig.Text("T", "x"))
		assert.NoError(t, err)
	})
}
