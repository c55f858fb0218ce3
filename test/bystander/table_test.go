// Package bystander_test checks that one slow or stopped part of a program affects only its own messages.
//
// A broker with a MaxBytes of 64 MiB and otherwise default settings has a troubled and a healthy consumer group,
// on two topics. Each cell of the table combines a trouble, a kind of consumer and a kind of broker, and
// runs in virtual time. A quick run has a sample of the cells, and POCKETMQ_LONG=1 all.
package bystander_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
)

func TestMain(m *testing.M) { testenv.Main(m) }

// bounds are what a cell may cost.
type bounds struct {
	latency  time.Duration // from a send to the handler, for the messages that the trouble must not affect
	written  float64       // bytes written to files, per byte of the bodies sent
	warnings int           // log lines of level Warn or higher
	lines    int           // log lines of level Info or higher
}

// usual are the bounds of a trouble that sets no others.
var usual = bounds{latency: time.Second, written: 1.5, warnings: 20, lines: 250}

// trouble is a row of the table. Traffic flows for a number of ticks, and the troubled topic gets bad messages at badTick.
type trouble struct {
	name     string
	duration time.Duration // of the traffic [200 s]
	bad      int           // number of bad messages
	body     int           // bytes of a message to the troubled topic [1 KiB]
	oneKey   bool          // all those messages have the key of the bad ones
	// stopsGroup means that the trouble affects all messages of the troubled group, and not only
	// those that must stay in order with a bad one.
	stopsGroup bool
	lasts      bool // the bad messages never succeed

	handle func(ctx context.Context, r *run, bad bool) error // the troubled group's handler; nil always succeeds
	atTick func(r *run, tick int)                            // before the sends of each tick, and once after the last
	bounds bounds                                            // a zero field means the usual bound
}

var errDown = errors.New("the destination is down")

var troubles = []trouble{
	{
		name: "slow handler", bad: 1,
		handle: func(ctx context.Context, _ *run, bad bool) error {
			if bad {
				return sleep(ctx, 2*time.Minute)
			}
			return nil
		},
	},
	{
		name: "hung handler", bad: 2, duration: 3 * time.Hour, lasts: true,
		handle: func(ctx context.Context, _ *run, bad bool) error {
			if bad {
				<-ctx.Done()
			}
			return ctx.Err()
		},
		bounds: bounds{written: 2, warnings: 70}, // at this low rate, checkpoints add half
	},
	{name: "failing message", bad: 1, lasts: true, handle: failBad(errDown)},
	{name: "failing message with RetryIn", bad: 1, lasts: true, handle: failBad(pocketmq.RetryIn(errDown, 30*time.Second))},
	{
		name: "stopped group", duration: 40 * time.Second, body: limit / 2 / (ticks / 4), stopsGroup: true,
		atTick: func(r *run, tick int) {
			switch tick {
			case 0:
				assert.NoError(r.t, r.troubled.Close())
			case ticks / 4:
				r.body = 0
			case ticks:
				r.startTroubled()
			}
		},
		bounds: bounds{written: 3},
	},
	{
		name: "outage", duration: 90 * time.Minute, body: limit * 2 / 5 / ticks, stopsGroup: true,
		handle: func(_ context.Context, r *run, _ bool) error {
			if r.tick.Load() < ticks {
				return errDown
			}
			return nil
		},
		bounds: bounds{written: 10, warnings: 80, lines: 1200}, // each retry of a pulled message is two copies
	},
	{
		name: "slow disk",
		atTick: func(r *run, tick int) {
			const perOperation = sendTimeout / 5 // a durable send needs a write and an fsync, and may wait for those of others
			switch tick {
			case badTick:
				assert.NoError(r.t, r.cluster.SlowDisk(brokerName, 0, perOperation))
			case badTick + 20:
				assert.NoError(r.t, r.cluster.SlowDisk(brokerName, 0, 0))
			}
		},
		bounds: bounds{latency: 10 * time.Second},
	},
	{
		name: "pause",
		atTick: func(r *run, tick int) {
			if tick%badTick != 0 {
				return
			}
			assert.NoError(r.t, r.cluster.Pause(brokerName, 0))
			r.background.Go(func() {
				time.Sleep(sendTimeout / 2)
				assert.NoError(r.t, r.cluster.Resume(brokerName, 0))
			})
		},
		bounds: bounds{latency: sendTimeout},
	},
	{
		name: "shutdown", bad: 1, stopsGroup: true,
		handle: func(ctx context.Context, r *run, bad bool) error {
			if bad && r.starts.Load() == 1 {
				return sleep(ctx, time.Minute)
			}
			return nil
		},
		atTick: func(r *run, tick int) {
			if tick != badTick+20 {
				return
			}
			r.background.Go(func() {
				ctx, cancel := context.WithTimeout(r.t.Context(), 10*time.Second)
				defer cancel()
				assert.ErrorIs(r.t, r.troubled.Shutdown(ctx), context.DeadlineExceeded)
				r.startTroubled()
			})
		},
	},
	{
		name: "skip", bad: 1, oneKey: true, lasts: true, handle: failBad(errDown),
		atTick: func(r *run, tick int) {
			if tick == badTick+1100 { // more than a consumer caches of one queue
				assert.NoError(r.t, r.cluster.Admin().SkipBacklog(r.t.Context(), troubledName, troubledName))
				r.skippedTo = tick
			}
		},
	},
}

func failBad(err error) func(context.Context, *run, bool) error {
	return func(_ context.Context, _ *run, bad bool) error {
		if bad {
			return err
		}
		return nil
	}
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// consumerKind is a column of the table. Both groups are of that kind.
type consumerKind string

const (
	pulls   consumerKind = "pulls"
	orderly consumerKind = "Orderly"
	pop     consumerKind = "Pop"
	lite    consumerKind = "LiteTopics"
)

// sample has each trouble once.
var sample = []string{
	"slow handler/pulls/plain",
	"hung handler/Pop/Durable",
	"failing message/Pop/plain",
	"failing message with RetryIn/Orderly/plain",
	"stopped group/pulls/Durable",
	"outage/Orderly/Durable",
	"slow disk/LiteTopics/Durable",
	"pause/Pop/plain",
	"shutdown/pulls/Durable",
	"skip/Orderly/Durable",
}

// The cells run one at a time, because the written bytes are those of the process.
func TestBystandersAreUnaffected(t *testing.T) {
	var cells []string
	for _, tr := range troubles {
		for _, kind := range []consumerKind{pulls, orderly, pop, lite} {
			for _, broker := range []string{"Durable", "plain"} {
				name := fmt.Sprintf("%s/%s/%s", tr.name, kind, broker)
				cells = append(cells, name)
				if !testenv.Long() && !slices.Contains(sample, name) {
					continue
				}
				t.Run(name, func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) { runCell(t, tr, kind, broker == "Durable") })
				})
			}
		}
	}
	assert.Subset(t, cells, sample)
}
