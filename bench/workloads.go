package main

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	warmUp       = 200 * time.Millisecond
	window       = time.Second // that is measured
	batchSize    = 256
	backlogBytes = 128_000_000 // of bodies, at most
	pacedRate    = 20_000      // per second
)

type workload struct {
	title   string
	unit    string // "" = messages per second; for any other, lower is better
	backlog int    // messages sent beforehand
	run     func(trial) (float64, error)
}

var workloads = map[string]workload{
	"ordinary-send":    {"ordinary: one sender", "", 0, func(t trial) (float64, error) { return t.senders(1) }},
	"ordinary-send64":  {"ordinary: 64 senders", "", 0, func(t trial) (float64, error) { return t.senders(64) }},
	"ordinary-async":   {"ordinary: asynchronous sends", "", 0, trial.produce},
	"ordinary-consume": {"ordinary: consumer", "", 250_000, trial.catchUp},

	"send":   {"one sender", "", 0, func(t trial) (float64, error) { return t.senders(1) }},
	"send64": {"64 senders", "", 0, func(t trial) (float64, error) { return t.senders(64) }},
	"fsync":  {"64 senders, fsync", "", 0, func(t trial) (float64, error) { return t.senders(64) }},
	"batch":  {"batches of 256", "", 0, trial.produce},
	"async": {"asynchronous sends", "", 0, func(t trial) (float64, error) {
		t.batch = nil
		return t.produce()
	}},
	"consume": {"send to consume", "", 0, func(t trial) (float64, error) { return t.deliver(1) }},
	"groups":  {"to five groups", "", 0, func(t trial) (float64, error) { return t.deliver(5) }},
	"catchup": {"reading a backlog", "", 1_000_000, trial.catchUp},
	"default": {"default consumer", "", 250_000, trial.catchUp},
	"latency": {"p99 to the handler", "µs", 0, trial.latency},
	"memory":  {"RSS with a backlog", "MiB", 1_000_000, trial.memory},
}

// trial is one workload's use of one broker.
type trial struct {
	*broker
	size     int
	backlog  int     // messages in the topic at the start
	baseline float64 // resident MiB before the broker started
}

// body is random, except for the room of latency's time stamp.
func (t trial) body() []byte {
	b := make([]byte, t.size)
	rand.Read(b[8:])
	return b
}

// senders runs n goroutines that each wait for every acknowledgement.
func (t trial) senders(n int) (float64, error) {
	begin := time.Now().Add(warmUp)
	var all sync.WaitGroup
	var total atomic.Int64
	errs := make([]error, n)
	for i := range n {
		all.Go(func() {
			body, sent := t.body(), int64(0)
			for at := time.Since(begin); at < window && errs[i] == nil; at = time.Since(begin) {
				errs[i] = t.send(body)
				if at >= 0 {
					sent++
				}
			}
			total.Add(sent)
		})
	}
	all.Wait()
	return float64(total.Load()) / window.Seconds(), errors.Join(errs...)
}

// fill sends in batches, or else asynchronously, up to a number of messages or a time.
func (t trial) fill(limit int, d time.Duration) (n int, err error) {
	bodies := slices.Repeat([][]byte{t.body()}, batchSize)
	for begin := time.Now(); n < limit && time.Since(begin) < d; n += batchSize {
		if t.batch != nil {
			err = t.batch(bodies)
		}
		for i := 0; t.batch == nil && i < batchSize && err == nil; i++ {
			err = t.async(bodies[i])
		}
		if err != nil {
			return n, err
		}
	}
	return n, t.flush()
}

func (t trial) produce() (float64, error) {
	if _, err := t.fill(math.MaxInt, warmUp); err != nil {
		return 0, err
	}
	begin := time.Now()
	n, err := t.fill(math.MaxInt, window)
	return float64(n) / time.Since(begin).Seconds(), err
}

// counter has a cache line of its own.
type counter struct {
	atomic.Int64
	_ [56]byte
}

// subscribe starts consumer groups that count their messages.
func (t trial) subscribe(groups int, handle func([]byte)) ([]counter, error) {
	counts := make([]counter, groups)
	for g := range counts {
		if err := t.consume(fmt.Sprint("group", g), func(body []byte) {
			handle(body)
			counts[g].Add(1)
		}); err != nil {
			return nil, err
		}
	}
	return counts, nil
}

// ready is subscribe for an empty queue. It returns when each group has received one message.
func (t trial) ready(groups int, handle func([]byte)) ([]counter, error) {
	counts, err := t.subscribe(groups, handle)
	if err != nil {
		return nil, err
	}
	return counts, errors.Join(t.send(t.body()), await(counts, 1))
}

func await(counts []counter, n int) error {
	deadline := time.Now().Add(time.Minute)
	for g := range counts {
		for counts[g].Load() < int64(n) {
			if time.Now().After(deadline) {
				return fmt.Errorf("group %d got %d of %d messages", g, counts[g].Load(), n)
			}
			time.Sleep(time.Millisecond)
		}
	}
	return nil
}

// deliver counts the deliveries to all groups, from the first send to the last receipt.
func (t trial) deliver(groups int) (float64, error) {
	counts, err := t.ready(groups, func([]byte) {})
	if err != nil {
		return 0, err
	}
	begin := time.Now()
	n, err := t.fill(math.MaxInt, window)
	if err == nil {
		err = await(counts, n+1)
	}
	return float64(n*groups) / time.Since(begin).Seconds(), err
}

func (t trial) catchUp() (float64, error) {
	begin := time.Now()
	counts, err := t.subscribe(1, func([]byte) {})
	if err == nil {
		err = await(counts, t.backlog)
	}
	return float64(t.backlog) / time.Since(begin).Seconds(), err
}

// latency sends on a schedule. A message that the client held up is stamped with the time
// when it was due. The oversleeping of the timer does not count.
func (t trial) latency() (float64, error) {
	const n = 2 * pacedRate
	origin, took := time.Now(), make([]time.Duration, 0, n)
	counts, err := t.ready(1, func(body []byte) {
		if stamp := binary.BigEndian.Uint64(body); stamp != 0 {
			took = append(took, time.Since(origin)-time.Duration(stamp))
		}
	})
	if err != nil {
		return 0, err
	}
	first, overslept := time.Since(origin), time.Duration(0)
	for i := range time.Duration(n) {
		due := first + i*time.Second/pacedRate
		if early := due - time.Since(origin); early > 0 {
			time.Sleep(early)
			overslept = time.Since(origin) - due
		}
		body := make([]byte, t.size)
		binary.BigEndian.PutUint64(body, uint64(min(time.Since(origin), due+overslept)))
		if err := t.async(body); err != nil {
			return 0, err
		}
	}
	if err := errors.Join(t.flush(), await(counts, n+1)); err != nil {
		return 0, err
	}
	slices.Sort(took)
	return float64(took[n*99/100]) / float64(time.Microsecond), nil
}

func (t trial) memory() (float64, error) {
	now, err := residentMiB()
	return now - t.baseline, err
}

// residentMiB returns the anonymous resident memory after a collection.
func residentMiB() (float64, error) {
	debug.FreeOSMemory()
	debug.FreeOSMemory() // the second empties the pools
	status, err := os.ReadFile("/proc/self/status")
	if err != nil {
		return 0, fmt.Errorf("the memory workload needs Linux: %w", err)
	}
	var kib float64
	_, rest, _ := strings.Cut(string(status), "RssAnon:")
	_, err = fmt.Sscan(rest, &kib)
	return kib / 1024, err
}
