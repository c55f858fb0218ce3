package store

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/message"
)

const sharedBody = 10 << 10

// sharingDisk is a logDisk with four messages of topic T in the light queues a, b and c, and then garbage.
type sharingDisk struct {
	*logDisk
	end int64 // of the garbage

	mu    sync.Mutex
	rules map[QueueID]Rule
}

func newSharingDisk(t *testing.T, heldFrom map[string]int64) *sharingDisk {
	d := new(sharingDisk)
	d.hold(heldFrom)
	d.logDisk = newLogDisk(t, func(cfg *Config) {
		cfg.Rules = func() map[QueueID]Rule {
			d.mu.Lock()
			defer d.mu.Unlock()
			return maps.Clone(d.rules)
		}
	})
	for _, first := range numbered("", 4) {
		appendRecords(t, d.Store, withLight(record("T", 0, first+strings.Repeat("x", sharedBody), ""), "a", "b", "c"))
	}
	d.addGarbage()
	return d
}

func (d *sharingDisk) hold(from map[string]int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.rules = make(map[QueueID]Rule)
	for topic, offset := range from {
		d.rules[QueueID{Topic: topic}] = Rule{Hold: true, From: offset}
	}
}

func (d *sharingDisk) addGarbage() {
	d.leave(1 << 30)
	d.put("garbage", 20, 64)
	d.end = d.Positions().Written
	d.leave(600)
}

// move runs the cleaner until it has passed the garbage. It returns the number of copies after that.
func (d *sharingDisk) move(before func(isSweep bool) error) (copies int) {
	for range 4 {
		require.NoError(d.t, d.step(before))
	}
	for at := d.end + 1; at <= d.Positions().Written; at++ {
		if _, err := d.Record(at); err == nil {
			copies++
		}
	}
	return copies
}

// assertOffsets checks the readable offsets of some queues, and that each has the message of that number.
func assertOffsets(t *testing.T, s *Store, want map[string][]int64) {
	t.Helper()
	for topic, offsets := range want {
		var got []int64
		for _, v := range queueOf(t, s, GetRequest{Topic: topic, Offset: s.MinOffset(topic, 0)}) {
			got = append(got, v.QueueOffset())
			assert.Equal(t, numbered("", 4)[v.QueueOffset()]+strings.Repeat("x", sharedBody), string(v.Body()))
		}
		assert.Equal(t, offsets, got, topic)
	}
	assert.NoError(t, s.Check(t.Context()))
}

const lightA, lightB, lightC = message.LightQueuePrefix + "a", message.LightQueuePrefix + "b", message.LightQueuePrefix + "c"

func TestTheQueuesOfAMessageShareItsCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newSharingDisk(t, map[string]int64{"T": 3, lightA: 0, lightC: 1})
		assert.InDelta(t, 4*sharedBody, d.guard.ledger.state().Load.Live, sharedBody, "the survey counts each message once")
		assert.Equal(t, 4, d.move(nil))
		want := map[string][]int64{"T": {3}, lightA: {0, 1, 2, 3}, lightB: nil, lightC: {1, 2, 3}}
		assertOffsets(t, d.Store, want)
		assert.InDelta(t, 4*sharedBody, d.guard.ledger.state().Load.Live, sharedBody)

		d.hold(map[string]int64{lightA: 3, lightC: 2})
		d.addGarbage()
		assert.Equal(t, 2, d.move(nil))
		want = map[string][]int64{"T": nil, lightA: {3}, lightB: nil, lightC: {2, 3}}
		assertOffsets(t, d.Store, want)

		cfg := testConfig(t)
		cfg.Dir = copyDir(t, d.cfg.Dir)
		require.NoError(t, os.RemoveAll(filepath.Join(cfg.Dir, checkpointName)))
		s := mustOpen(t, cfg)
		defer mustClose(t, s)
		assertOffsets(t, s, want)
	})
}

func TestASlaveGivesASharedCopyToEachQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newSharingDisk(t, map[string]int64{"T": 0, lightA: 0, lightB: 0})
		slave := mustOpen(t, slaveConfig(t))
		defer mustClose(t, slave)
		follow(t, d.Store, slave, 1<<20)
		d.move(nil)
		follow(t, d.Store, slave, 1<<20)
		for _, topic := range []string{"T", lightA, lightB} {
			want, err := d.Units(topic, 0, 0, 4)
			require.NoError(t, err)
			got, err := slave.Units(topic, 0, 0, 4)
			require.NoError(t, err)
			assert.Equal(t, want, got)
		}
		assert.EqualValues(t, movedFormat, slave.format.version.Load())
	})
}

func TestALightQueueIsDeletedBeforeItsSharedCopyIsWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newSharingDisk(t, map[string]int64{"T": 0, lightA: 0, lightB: 0})
		drop := sync.OnceValue(func() error { return d.DropTopic(t.Context(), lightA) })
		assert.Equal(t, 4, d.move(func(bool) error { return drop() }))
		assertOffsets(t, d.Store, map[string][]int64{"T": {0, 1, 2, 3}, lightB: {0, 1, 2, 3}})
		assert.Nil(t, d.queues.Find(lightA, 0))
	})
}

func TestAStepUsesTheSharedCopiesOfAnUnfinishedOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newSharingDisk(t, map[string]int64{"T": 0, lightA: 0, lightB: 0})
		require.ErrorIs(t, d.step(func(isSweep bool) error {
			if isSweep {
				return assert.AnError
			}
			return nil
		}), assert.AnError)
		assert.InDelta(t, 4*sharedBody, d.guard.ledger.state().Load.Live, sharedBody)
		assert.Equal(t, 4, d.move(nil))
		assertOffsets(t, d.Store, map[string][]int64{"T": {0, 1, 2, 3}, lightA: {0, 1, 2, 3}, lightB: {0, 1, 2, 3}})
	})
}

// A step writes the copies queue by queue, so the records of a light queue then alternate between files.
func TestAMoveDoesNotEnlargeTheLiveBytesOfLightQueues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newLogDisk(t, func(cfg *Config) {
			cfg.Rules = func() map[QueueID]Rule {
				return map[QueueID]Rule{{Topic: "T"}: {Hold: true}, {Topic: "T", ID: 1}: {Hold: true}, {Topic: lightA}: {Hold: true}}
			}
		})
		for i := range 2000 {
			appendRecords(t, d.Store, withLight(record("T", i%2, "x", ""), "a"))
		}
		end := d.Positions().Written
		d.put("garbage", 60, 64)
		d.leave(2000)
		before := d.guard.ledger.state().Load.Live
		for range 10 {
			require.NoError(t, d.step(nil))
		}
		require.Greater(t, d.Positions().Min, end)
		d.leave(2000)
		assert.InEpsilon(t, before, d.guard.ledger.state().Load.Live, 0.03)
	})
}
