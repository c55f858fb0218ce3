package pocketmq_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// spoolTests runs the recipes of embedding.md through an outage. It takes the bodies of startSpool,
// startDropping and consume.
const spoolTests = `package snippets

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/stretchr/testify/require"
)

func startSpool(ctx context.Context) (*pocketmq.Cluster, error) {
	%s
	return c, err
}

func startDropping(ctx context.Context) (*pocketmq.Cluster, error) {
	%s
	return c, err
}

func consume(ctx context.Context, c *pocketmq.Cluster, handle func(*pocketmq.MessageExt) error) error {
	%s
	_ = co
	return err
}

// outage sends n readings of 64 KiB over 90 minutes, of which the 10th is invalid. It returns
// those that have arrived a minute after the outage, and the number of failed uploads.
func outage(t *testing.T, start func(context.Context) (*pocketmq.Cluster, error), n int) (arrived []int, failures int) {
	t.Chdir(t.TempDir())
	synctest.Test(t, func(t *testing.T) {
		ctx, up := t.Context(), time.Now().Add(90*time.Minute)
		c, err := start(ctx)
		require.NoError(t, err)
		defer c.Close()
		var mu sync.Mutex
		require.NoError(t, consume(ctx, c, func(m *pocketmq.MessageExt) error {
			mu.Lock()
			defer mu.Unlock()
			if time.Now().Before(up) {
				failures++
				return errors.New("uplink down")
			}
			var i int
			err := json.Unmarshal(m.Body[:8], &i)
			arrived = append(arrived, i)
			return err
		}))
		p, err := c.StartProducer(ctx, pocketmq.ProducerConfig{CompressOver: -1})
		require.NoError(t, err)
		for i := range n {
			body := fmt.Appendf(nil, "%%-65536d", i)
			if i == 9 {
				body[0] = '{'
			}
			_, err := p.Send(ctx, &pocketmq.Message{Topic: "readings", Body: body})
			require.NoError(t, err, "reading %%d", i)
			time.Sleep(90 * time.Minute / time.Duration(n))
		}
		time.Sleep(time.Minute)
	})
	require.True(t, slices.IsSorted(arrived))
	require.Equal(t, n-1, arrived[len(arrived)-1])
	return arrived, failures
}

func TestSpoolWaitsAndResumes(t *testing.T) {
	arrived, failures := outage(t, startSpool, 300)
	require.Len(t, arrived, 299)
	require.LessOrEqual(t, failures, 181)
}

func TestSpoolDropsItsOldest(t *testing.T) {
	arrived, _ := outage(t, startDropping, 1500)
	newest := slices.DeleteFunc(arrived, func(i int) bool { return i < 64 })
	require.Greater(t, len(newest), 500, "half of the limit")
	require.Less(t, len(newest), 1024, "the limit")
	require.Equal(t, 1500-len(newest), newest[0], "they have no gap")
}
`

func TestDocsSpoolsOutlastAnOutage(t *testing.T) {
	t.Parallel()
	blocks := slices.DeleteFunc(goBlocks(markdownPages(t)["docs/embedding.md"]), func(block string) bool {
		return !strings.Contains(block, `"readings"`)
	})
	require.Len(t, blocks, 3)
	waiting, consumer, dropping := blocks[0], blocks[1], blocks[2]
	testSnippets(t, map[string]string{"spool_test.go": fmt.Sprintf(spoolTests, waiting, dropping, consumer)})
}
