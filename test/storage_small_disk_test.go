package pocketmq_test

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// The promises of a broker on a small disk, in real time.
const (
	// smallDiskDrainTime includes the retry delay that a message has reached after the outage.
	smallDiskDrainTime = 5 * time.Minute
	// smallDiskRefillTime is the time after that in which the broker takes half as many messages again.
	smallDiskRefillTime = 2 * time.Minute
)

// TestASmallDiskDrainsAfterAnOutage fills a real file system, fails every handler for three minutes,
// kills the broker, and expects it to drain and to accept sends again. All settings are the defaults.
//
// It needs the right to mount, which .ci/long smalldisk gives it. POCKETMQ_OUTAGE shortens the outage.
func TestASmallDiskDrainsAfterAnOutage(t *testing.T) {
	mounts := os.Getenv("POCKETMQ_MOUNTS")
	if mounts == "" {
		t.Skip("set POCKETMQ_MOUNTS to a directory in which the test may mount file systems")
	}
	outage, err := time.ParseDuration(cmp.Or(os.Getenv("POCKETMQ_OUTAGE"), "3m"))
	require.NoError(t, err, "POCKETMQ_OUTAGE")
	webhook := filepath.Join(t.TempDir(), "webhook")
	output, err := exec.CommandContext(t.Context(), "go", "build", "-o", webhook, "../examples/webhook").CombinedOutput()
	require.NoError(t, err, "%s", output)

	programs := map[string]smallDiskProgram{
		"pull":    embeddedBroker(pocketmq.ConsumerConfig{}),
		"orderly": embeddedBroker(pocketmq.ConsumerConfig{Orderly: true}),
		"POP":     embeddedBroker(pocketmq.ConsumerConfig{Pop: true}),
		"lite":    embeddedBroker(pocketmq.ConsumerConfig{LiteTopics: true}),
		"webhook": webhookProcess(webhook),
	}
	for megabytes, bodyBytes := range map[int]int{32: 1000, 200: 4000} { // producers do not compress these
		for name, program := range programs {
			t.Run(fmt.Sprintf("%dMB/%s", megabytes, name), func(t *testing.T) {
				t.Parallel()
				r := &smallDiskRun{t: t, dir: mountSmallDisk(t, mounts, megabytes), bodyBytes: bodyBytes, owed: make(map[uint64]bool)}
				r.run(program, outage)
			})
		}
	}
}

// mountSmallDisk returns a directory on a new file system.
func mountSmallDisk(t *testing.T, mounts string, megabytes int) string {
	disk, err := os.MkdirTemp(mounts, "")
	require.NoError(t, err)
	output, err := exec.Command("mount", "-t", "tmpfs", "-o", fmt.Sprint("size=", megabytes*1_000_000), "tmpfs", disk).CombinedOutput()
	require.NoError(t, err, "%s", output)
	t.Cleanup(func() {
		output, err := exec.Command("umount", disk).CombinedOutput()
		assert.NoError(t, err, "%s", output)
	})
	return filepath.Join(disk, "data")
}

// smallDiskProgram starts a broker in the run's directory, with a consumer that calls handle.
// send returns ErrDiskFull for a refusal.
type smallDiskProgram func(*smallDiskRun) (send func(key string, body []byte) error, kill func())

// smallDiskRun is one case. A body begins with its number.
type smallDiskRun struct {
	t         *testing.T
	dir       string
	bodyBytes int
	sent      uint64

	mu       sync.Mutex // guards the rest
	succeeds bool       // the outage is over
	failures int
	owed     map[uint64]bool
}

func (r *smallDiskRun) run(start smallDiskProgram, outage time.Duration) {
	t := r.t
	send, kill := start(r)
	var err error
	for err == nil {
		err = r.sendNext(send)
	}
	require.ErrorIs(t, err, pocketmq.ErrDiskFull)
	backlog := r.sent
	t.Logf("%d messages fill %d KiB: %v", backlog, rig.DiskUsage(r.dir)>>10, err)

	time.Sleep(outage)
	kill()
	r.mu.Lock()
	r.succeeds = true
	failures := r.failures
	r.mu.Unlock()
	t.Logf("killed after %d failures, with %d KiB", failures, rig.DiskUsage(r.dir)>>10)
	require.Positive(t, failures)

	restarted := time.Now()
	send, _ = start(r)
	r.await(restarted.Add(smallDiskDrainTime), r.drained)
	t.Logf("drained in %v", time.Since(restarted).Round(time.Second))

	deadline := time.Now().Add(smallDiskRefillTime)
	for range backlog / 2 {
		r.await(deadline, func() error { return r.sendNext(send) })
	}
	r.await(deadline, r.drained)
}

// await repeats a step until it succeeds. Nothing signals that a broker has room again.
func (r *smallDiskRun) await(deadline time.Time, step func() error) {
	r.t.Helper()
	for err := step(); err != nil; err = step() {
		if time.Now().After(deadline) {
			r.t.Fatalf("no progress, with %d KiB on the disk: %v", rig.DiskUsage(r.dir)>>10, err)
		}
		time.Sleep(200 * time.Millisecond)
	}
}

func (r *smallDiskRun) sendNext(send func(string, []byte) error) error {
	body := make([]byte, r.bodyBytes)
	binary.BigEndian.PutUint64(body, r.sent)
	r.mu.Lock()
	r.owed[r.sent] = true // first, because the consumer may be faster than the acknowledgement
	r.mu.Unlock()
	err := send(fmt.Sprint("customer", r.sent%100), body)
	if err == nil {
		r.sent++
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.owed, r.sent)
	return err
}

// handle reports whether a message is consumed.
func (r *smallDiskRun) handle(body []byte) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.succeeds {
		delete(r.owed, binary.BigEndian.Uint64(body))
	} else {
		r.failures++
	}
	return r.succeeds
}

func (r *smallDiskRun) drained() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.owed) > 0 {
		return fmt.Errorf("%d of %d messages are unfinished", len(r.owed), r.sent)
	}
	return nil
}

// embeddedBroker fails half of the messages with a plain error, and half with RetryIn.
func embeddedBroker(cfg pocketmq.ConsumerConfig) smallDiskProgram {
	return func(r *smallDiskRun) (func(string, []byte) error, func()) {
		t, cfg := r.t, cfg
		c, err := pocketmq.StartCluster(t.Context(), pocketmq.ClusterConfig{Dir: r.dir, Durable: true, Topics: map[string]int{"T": 4}})
		require.NoError(t, err)
		t.Cleanup(func() { assert.NoError(t, c.Close()) })
		cfg.Group = "G"
		cfg.Subscriptions = rig.All("T")
		cfg.Handler = pocketmq.EachMessage(func(_ context.Context, m *pocketmq.MessageExt) error {
			switch {
			case r.handle(m.Body):
				return nil
			case binary.BigEndian.Uint64(m.Body)%2 == 0:
				return rig.ErrTrial
			default:
				return pocketmq.RetryIn(rig.ErrTrial, time.Minute)
			}
		})
		co := rig.Consumer(t, c, cfg)
		if isFirstStart := r.sent == 0; isFirstStart { // the backlog alone fills the disk
			co.Pause()
		}
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		send := func(key string, body []byte) error {
			m := &pocketmq.Message{Topic: "T", Body: body}
			if cfg.LiteTopics {
				m.LiteTopic = key
			}
			_, err := p.Send(t.Context(), m)
			if err != nil {
				co.Resume()
			}
			return err
		}
		kill := func() {
			require.NoError(t, c.Kill("broker-a", 0))
			require.NoError(t, c.Close())
		}
		return send, kill
	}
}

// webhookProcess runs examples/webhook. Its customers are one mock server on loopback.
func webhookProcess(program string) smallDiskProgram {
	return func(r *smallDiskRun) (func(string, []byte) error, func()) {
		t := r.t
		customers := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
			body, err := io.ReadAll(request.Body)
			if err != nil || !r.handle(body) {
				w.WriteHeader(http.StatusServiceUnavailable)
			}
		}))
		t.Cleanup(customers.Close)
		free, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		addr := free.Addr().String()
		require.NoError(t, free.Close())

		var output bytes.Buffer
		process := exec.Command(program, "-dir", r.dir, "-listen", addr, "-to", customers.URL+"/")
		process.Stderr = &output
		require.NoError(t, process.Start())
		kill := sync.OnceFunc(func() {
			_ = process.Process.Kill() // it may have exited, which its output shows
			_ = process.Wait()
		})
		t.Cleanup(func() {
			kill()
			if t.Failed() {
				t.Logf("the output of webhook ends with:\n%s", output.Bytes()[max(output.Len()-4000, 0):])
			}
		})
		r.await(time.Now().Add(time.Minute), func() error {
			conn, err := net.Dial("tcp", addr)
			if err != nil {
				return err
			}
			return conn.Close()
		})
		client := &http.Client{Transport: &http.Transport{}, Timeout: time.Minute}
		t.Cleanup(client.CloseIdleConnections)
		return func(key string, body []byte) error { return postEvent(client, "http://"+addr+"/events/"+key, body) }, kill
	}
}

func postEvent(client *http.Client, url string, body []byte) error {
	resp, err := client.Post(url, "application/octet-stream", bytes.NewReader(body))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	reply, err := io.ReadAll(resp.Body)
	switch {
	case err != nil || resp.StatusCode == http.StatusOK:
		return err
	case strings.Contains(string(reply), "DISK_FULL"):
		return fmt.Errorf("%w: %s", pocketmq.ErrDiskFull, bytes.TrimSpace(reply))
	default:
		return errors.New(resp.Status + ": " + string(reply))
	}
}
