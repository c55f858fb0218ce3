package pocketmq_test

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// The child of a test gets the address of a name server, or the directory of its own cluster.
const (
	holderAddrEnv = "POCKETMQ_HOLDER_ADDR"
	holderDirEnv  = "POCKETMQ_HOLDER_DIR"
)

// TestHolderChild prints the first message that it pops, and holds it until it is killed.
func TestHolderChild(t *testing.T) {
	cfg := pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), Pop: true, Concurrency: 1, InvisibleDuration: time.Hour}
	cfg.Handler = func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
		fmt.Printf("%s\n", msgs[0].Body)
		<-ctx.Done()
		return ctx.Err()
	}
	addr, dir := os.Getenv(holderAddrEnv), os.Getenv(holderDirEnv)
	switch {
	case addr != "":
		cfg.NameServers, cfg.Transport = []string{addr}, pocketmq.TCP("127.0.0.1")
		co, err := pocketmq.NewConsumer(cfg)
		require.NoError(t, err)
		require.NoError(t, co.Start(t.Context()))
	case dir != "":
		rig.Consumer(t, rig.Run(t, pocketmq.ClusterConfig{Dir: dir}), cfg)
	default:
		t.Skip("a child process of other tests")
	}
	select {}
}

// startHolder returns once a child process has the message "held".
func startHolder(t *testing.T, variable, value string) (kill func()) {
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestHolderChild$", "-test.timeout=5m")
	cmd.Env = append(os.Environ(), variable+"="+value, "TMPDIR="+t.TempDir())
	stdout, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	kill = func() {
		_ = cmd.Process.Kill() // it may have been killed before
		_ = cmd.Wait()
	}
	t.Cleanup(kill)
	line, err := bufio.NewReader(stdout).ReadString('\n')
	require.NoError(t, err)
	require.Equal(t, "held\n", line)
	return kill
}

// firstVisible sends the message "new" and pops one. A pop prefers expired messages.
func firstVisible(t *testing.T, c *pocketmq.Cluster) string {
	mqtest.Publish(t, c, rig.Text("T", "new"))
	co, err := c.StartSimpleConsumer(t.Context(), pocketmq.SimpleConsumerConfig{Group: "G", Subscriptions: rig.All("T")})
	require.NoError(t, err)
	got, err := co.Receive(t.Context(), 1, 0)
	require.NoError(t, err)
	require.NoError(t, co.Ack(t.Context(), got...))
	return string(got[0].Body)
}

func TestAClientInAnotherProcessKeepsItsInvisibleTime(t *testing.T) {
	t.Parallel()
	cfg := jobsCluster(t)
	rig.Stop(t, rig.Run(t, cfg)) // the directory has had a run in memory
	cfg.Transport = pocketmq.TCP("127.0.0.1")
	c := rig.Run(t, cfg)
	mqtest.Publish(t, c, rig.Text("T", "held"))
	startHolder(t, holderAddrEnv, c.NameServerAddrs()[0])
	require.NoError(t, c.Kill("broker-a", 0))
	require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
	assert.Equal(t, "new", firstVisible(t, c))
	for _, cfg.Transport = range []pocketmq.Transport{pocketmq.TCP("127.0.0.1"), nil, nil} {
		killCluster(t, c)
		c = rig.Run(t, cfg)
		assert.Equal(t, "new", firstVisible(t, c))
	}
}

func TestTheJobOfAKilledProcessIsVisibleAtTheNextStart(t *testing.T) {
	t.Parallel()
	cfg := jobsCluster(t)
	c := rig.Run(t, cfg)
	mqtest.Publish(t, c, rig.Text("T", "held"))
	rig.Stop(t, c)
	kill := startHolder(t, holderDirEnv, cfg.Dir)
	kill()
	assert.Equal(t, "held", firstVisible(t, rig.Run(t, cfg)))
}
