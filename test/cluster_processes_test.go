package pocketmq_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// toolEnv holds the number of a run and the directory.
const toolEnv = "POCKETMQ_TOOL_RUN"

// toolSends is the number of messages of one run.
const toolSends = 3

// toolConfig omits Durable in every third run.
func toolConfig(dir string, run int) pocketmq.ClusterConfig {
	return pocketmq.ClusterConfig{
		Dir: dir, Durable: run%3 != 2, WaitForDir: run%4 != 3,
		Topics: map[string]int{"T": 2}, Subscriptions: map[string][]string{"g": {"T"}},
	}
}

// TestToolChild is one run of a command-line tool. It prints a line for each step.
func TestToolChild(t *testing.T) {
	number, dir, isChild := strings.Cut(os.Getenv(toolEnv), " ")
	if !isChild {
		t.Skip("a child process of TestConcurrentShortRunsOnOneDirectoryLoseNothing")
	}
	run, err := strconv.Atoi(number)
	require.NoError(t, err)
	cfg := toolConfig(dir, run)
	fmt.Println("starting")
	c, err := pocketmq.StartCluster(t.Context(), cfg)
	if !cfg.WaitForDir && errors.Is(err, pocketmq.ErrInUse) {
		cfg.WaitForDir = true
		c, err = pocketmq.StartCluster(t.Context(), cfg)
	}
	require.NoError(t, err)
	fmt.Println("started")
	p, err := c.StartProducer(t.Context(), pocketmq.ProducerConfig{SendTimeout: time.Minute})
	require.NoError(t, err)
	for i := range toolSends {
		require.NoError(t, rig.ErrorOf(p.Send(t.Context(), rig.Text("T", "%d-%d", run, i))))
		fmt.Printf("acknowledged %d-%d\n", run, i)
	}
	require.NoError(t, c.Close())
}

// runTool returns the acknowledged bodies. It kills the child a delay after its line number killAt; 0 = never.
func runTool(ctx context.Context, dir string, run, killAt int, delay time.Duration) (bodies []string, _ error) {
	ctx, kill := context.WithCancel(ctx)
	defer kill()
	cmd := exec.CommandContext(ctx, os.Args[0], "-test.run=^TestToolChild$", "-test.timeout=5m")
	cmd.Env = append(os.Environ(), fmt.Sprintf("%s=%d %s", toolEnv, run, dir))
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	cmd.Stderr = cmd.Stdout
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	var lines []string
	for scanner := bufio.NewScanner(stdout); scanner.Scan(); {
		lines = append(lines, scanner.Text())
		if len(lines) == killAt {
			time.AfterFunc(delay, kill)
		}
		body, acknowledged := strings.CutPrefix(scanner.Text(), "acknowledged ")
		if acknowledged {
			bodies = append(bodies, body)
		}
	}
	err = cmd.Wait()
	output := strings.Join(lines, "\n")
	onlyKilled := ctx.Err() != nil && !strings.Contains(output, "FAIL") && !strings.Contains(output, "panic")
	if err != nil && !onlyKilled {
		return nil, fmt.Errorf("run %d: %w\n%s", run, err, output)
	}
	return bodies, nil
}

func TestConcurrentShortRunsOnOneDirectoryLoseNothing(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	rnd := rand.New(rand.NewPCG(testenv.Seed(t), 0))
	var mu sync.Mutex
	var acknowledged []string
	var runs errgroup.Group
	runs.SetLimit(8)
	for run := range testenv.Size(8, 1000) {
		killAt := 0
		if run%5 == 1 {
			killAt = 1 + rnd.IntN(2+toolSends)
		}
		delay := time.Duration(rnd.IntN(3000)) * time.Microsecond
		runs.Go(func() error {
			bodies, err := runTool(t.Context(), dir, run, killAt, delay)
			mu.Lock()
			defer mu.Unlock()
			acknowledged = append(acknowledged, bodies...)
			return err
		})
	}
	require.NoError(t, runs.Wait())

	c := rig.Run(t, toolConfig(dir, 0))
	var got rig.Inbox
	rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: got.Handler("c")})
	require.NoError(t, c.WaitConsumed(t.Context(), "g"))
	assert.Subset(t, got.Bodies(), acknowledged)
	t.Logf("%d messages acknowledged, %d delivered", len(acknowledged), len(got.Bodies()))
}
