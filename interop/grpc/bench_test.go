package grpc

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	rmq "github.com/apache/rocketmq-clients/golang/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
)

var benchRound = flag.Duration("round", 0, "how long TestBesideApache sends in each round; enables it")

const (
	benchRounds  = 4 // the first ones warm the JVM up
	benchWorkers = 32
	benchBody    = 1024
)

// figures of one server. Rates and CPU times are those of its best round.
type figures struct {
	firstMessage        float64 // seconds
	idleRSS, loadedRSS  float64 // MiB
	sendRate, ackRate   float64 // messages per second
	sendCPU, receiveCPU float64 // microseconds per message
}

// TestBesideApache measures each server in turn with the Go SDK. Both run as processes with
// their default settings, on disk with asynchronous flush. It needs Linux.
func TestBesideApache(t *testing.T) {
	needInstalled(t)
	if *benchRound == 0 {
		t.Skip("skipped: .ci/long grpcbench runs it")
	}
	var ours, theirs figures
	t.Run("PocketMQ", func(t *testing.T) {
		home, ports, begin := t.TempDir(), freePorts(t, 3), time.Now()
		s := server{endpoint: loopback(ports[0]), nameServers: []string{loopback(ports[1])}}
		p := startProcess(t, inHome(home, []string{
			filepath.Join(*installed, "pocketmq"), "serve", "-dir", home + "/data", "-grpc", s.endpoint, "-namesrv", s.nameServers[0], "-group", "broker-a@" + loopback(ports[2]),
		}), s.endpoint)
		s.startAdmin(t)
		ours = measure(t, s, begin, p)
	})
	t.Run("Apache", func(t *testing.T) {
		begin := time.Now()
		a := startApache(t, acl.Credentials{}, nil)
		theirs = measure(t, a.server, begin, a.names, a.broker)
	})
	require.False(t, t.Failed())
	fmt.Printf("bench: Go SDK, %d callers, %d-byte bodies, best of %d rounds of %v\n", benchWorkers, benchBody, benchRounds, *benchRound)
	fmt.Printf("bench: %-44s %10s %10s %8s\n", "", "PocketMQ", "Apache", "ratio")
	row := func(name string, ours, theirs float64) {
		fmt.Printf("bench: %-44s %10.1f %10.1f %8.3f\n", name, ours, theirs, ours/theirs)
	}
	row("first message, with the SDK's 1 s start (s)", ours.firstMessage, theirs.firstMessage)
	row("RSS after the first message (MiB)", ours.idleRSS, theirs.idleRSS)
	row("RSS after all rounds (MiB)", ours.loadedRSS, theirs.loadedRSS)
	row("send (messages/s)", ours.sendRate, theirs.sendRate)
	row("receive and acknowledge (messages/s)", ours.ackRate, theirs.ackRate)
	row("server CPU per send (µs)", ours.sendCPU, theirs.sendCPU)
	row("server CPU per receive and acknowledge (µs)", ours.receiveCPU, theirs.receiveCPU)
}

func measure(t *testing.T, s server, begin time.Time, processes ...process) (f figures) {
	p, c := benchClients(t, s, "first")
	require.NoError(t, benchSend(t.Context(), p, "first"))
	benchReceive(t, c, 1, 1)
	f.firstMessage = time.Since(begin).Seconds()
	f.idleRSS, _ = usage(t, processes)

	// timed returns the rate and the CPU time of the messages that work counts.
	timed := func(work func() int64) (rate, cpu float64) {
		_, before := usage(t, processes)
		begin := time.Now()
		n := float64(work())
		rate = n / time.Since(begin).Seconds()
		_, after := usage(t, processes)
		return rate, float64((after - before).Microseconds()) / n
	}
	for _, topic := range numbered("round", benchRounds) { // an abandoned poll would take messages of a reused topic
		p, c := benchClients(t, s, topic)
		var sent, refused atomic.Int64
		sendRate, sendCPU := timed(func() int64 {
			end := time.Now().Add(*benchRound)
			inParallel(benchWorkers, func() {
				for time.Now().Before(end) {
					if benchSend(t.Context(), p, topic) == nil {
						sent.Add(1)
					} else {
						refused.Add(1)
					}
				}
			})
			return sent.Load()
		})
		require.NotZero(t, sent.Load())
		ackRate, receiveCPU := timed(func() int64 { return benchReceive(t, c, benchWorkers, sent.Load()) })
		fmt.Printf("bench: %s %s: %d sent, %d refused, %.0f sends/s, %.0f acknowledgements/s\n", t.Name(), topic, sent.Load(), refused.Load(), sendRate, ackRate)
		if sendRate > f.sendRate {
			f.sendRate, f.sendCPU = sendRate, sendCPU
		}
		if ackRate > f.ackRate {
			f.ackRate, f.receiveCPU = ackRate, receiveCPU
		}
	}
	f.loadedRSS, _ = usage(t, processes)
	return f
}

// benchClients creates a topic and a group, and starts their clients concurrently.
func benchClients(t *testing.T, s server, name string) (rmq.Producer, rmq.SimpleConsumer) {
	require.NoError(t, s.admin.CreateTopic(t.Context(), pocketmq.TopicConfig{Name: name, ReadQueues: 8, MessageType: pocketmq.MessageTypeNormal}))
	require.NoError(t, s.admin.CreateGroup(t.Context(), pocketmq.GroupConfig{Name: name}))
	var clients []sdkClient
	var starts sync.WaitGroup
	for _, kind := range []string{"producer", "simple"} {
		c, err := new(goDriver).create("", fields{"op": kind, "endpoint": s.endpoint, "topic": name, "group": name})
		require.NoError(t, err)
		clients = append(clients, c)
		starts.Go(func() { assert.NoError(t, c.Start()) })
		t.Cleanup(func() { _ = c.GracefulStop() })
	}
	starts.Wait()
	require.False(t, t.Failed())
	return clients[0].(rmq.Producer), clients[1].(rmq.SimpleConsumer)
}

func benchSend(ctx context.Context, p rmq.Producer, topic string) error {
	_, err := p.Send(ctx, &rmq.Message{Topic: topic, Body: make([]byte, benchBody)})
	return err
}

// benchReceive receives and acknowledges n different messages.
func benchReceive(t *testing.T, c rmq.SimpleConsumer, workers int, n int64) int64 {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	var seen sync.Map
	var count atomic.Int64
	inParallel(workers, func() {
		for ctx.Err() == nil {
			ms, _ := receive(ctx, c, 32, time.Minute) // the count shows a lasting failure
			for _, m := range ms {
				if c.Ack(ctx, m) != nil {
					continue
				}
				if _, again := seen.LoadOrStore(m.GetMessageId(), true); !again && count.Add(1) == n {
					cancel()
				}
			}
		}
	})
	require.GreaterOrEqual(t, count.Load(), n)
	return n
}

func inParallel(n int, work func()) {
	var all sync.WaitGroup
	for range n {
		all.Go(work)
	}
	all.Wait()
}

// usage returns the resident MiB and the CPU time of processes.
func usage(t *testing.T, processes []process) (rss float64, cpu time.Duration) {
	const utime, stime, pages, tick = 14, 15, 24, 10 * time.Millisecond // see proc_pid_stat(5)
	for _, p := range processes {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.pid))
		require.NoError(t, err)
		columns := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:])) // from the third
		number := func(i int) int {
			n, err := strconv.Atoi(columns[i-3])
			require.NoError(t, err)
			return n
		}
		rss += float64(number(pages)*os.Getpagesize()) / (1 << 20)
		cpu += time.Duration(number(utime)+number(stime)) * tick
	}
	return rss, cpu
}
