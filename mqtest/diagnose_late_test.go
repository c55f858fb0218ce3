package mqtest

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/cluster/testwait"
)

func TestAGroupOnTCPHasTheWholeTimeoutToStart(t *testing.T) {
	t.Parallel()
	diagnose := func(over pocketmq.Transport) error {
		c := Run(t, pocketmq.ClusterConfig{Transport: over})
		ctx, cancel := waitContext(t)
		defer cancel()
		return testwait.DiagnoseGroup(c, "billing")(ctx, 40*time.Second)
	}
	assert.NoError(t, diagnose(pocketmq.TCP("127.0.0.1")))
	assert.ErrorContains(t, diagnose(pocketmq.InMemory()), `no broker knows consumer group "billing"`)
}
