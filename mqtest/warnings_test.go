package mqtest_test

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
)

func TestRunPrintsTheWarningsOfAPassedTest(t *testing.T) {
	t.Parallel()
	if os.Getenv("MQTEST_MISTAKE") != "" {
		c := mqtest.Run(t, pocketmq.ClusterConfig{})
		mqtest.Publish(t, c, &pocketmq.Message{Topic: "T", Body: []byte("x"), LightQueues: []string{"%LMQ%a"}})
		for _, topic := range []string{"U", "U", "V"} {
			require.NoError(t, c.Reset(t.Context()))
			mqtest.Publish(t, c, &pocketmq.Message{Topic: topic, Body: []byte("x"), LightQueues: []string{"%LMQ%a"}})
		}
		c.Inject(pocketmq.Fault{Topic: "misspelt"})
		return
	}
	for _, verbose := range []string{"false", "true"} {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v="+verbose)
		cmd.Env = append(os.Environ(), "MQTEST_MISTAKE=1")
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
		assert.Contains(t, string(out), "mqtest: warning: topic misspelt: a fault had no effect")
		for _, topic := range []string{"T", "U", "V"} { // a Reset has followed all but the last
			assert.Equal(t, 1, strings.Count(string(out), "mqtest: warning: topic "+topic+": a message names light queues"), "%s", out)
		}
	}
}
