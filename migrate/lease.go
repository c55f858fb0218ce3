package migrate

import (
	"context"
	"crypto/rand"
	"fmt"
	"hash/crc64"
	mathrand "math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

// A run holds a lease on its topics in the KV config of the target's name servers. The entry has a
// random key. Its value is the number of renewals, followed by a digest of each topic.
//
// A run writes its entry before it reads the others, so of two runs at least one sees the other.
// An entry is alive if its number changes, which needs no agreement between clocks.
const (
	leaseNamespace = "POCKETMQ_MIGRATE_RUNS"
	leaseRenew     = 2 * time.Second
	leaseExpire    = 15 * time.Second
)

type lease struct {
	*cluster
	key     string
	topics  map[string]string           // by digest
	digests string                      // separated by spaces
	others  map[string]leaseObservation // by key: the entries that share a topic
}

// leaseObservation is the first reading of another run's entry.
type leaseObservation struct {
	renewals int
	at       time.Time
}

// withLease runs f while no other run writes to one of the topics.
func (m *migration) withLease(ctx context.Context, f func(context.Context) error) error {
	l, table := &lease{cluster: m.target, topics: make(map[string]string), others: make(map[string]leaseObservation)}, crc64.MakeTable(crc64.ISO)
	for _, topic := range m.topics {
		l.topics[strconv.FormatUint(crc64.Checksum([]byte(l.ns.Wrap(topic)), table), 36)] = topic
	}
	l.digests = strings.Join(sortedKeys(l.topics), " ")
	defer func() { l.deleteKV(context.WithoutCancel(ctx), leaseNamespace, l.key) }()
	if err := l.acquire(ctx, m.reporter); err != nil {
		return err
	}
	held, stop := context.WithCancel(ctx)
	var renewing sync.WaitGroup
	var lost error
	renewing.Go(func() {
		defer stop()
		for n := 1; lost == nil && node.Sleep(held, leaseRenew) == nil; n++ {
			entries, _ := l.put(held, n) // the next renewal tries again
			_, lost = l.check(held, entries)
		}
	})
	err := f(held)
	stop()
	renewing.Wait()
	if lost != nil {
		return lost
	}
	return err
}

// acquire waits until the entries of other runs are deleted or have expired.
func (l *lease) acquire(ctx context.Context, rep *reporter) error {
	for {
		l.key = rand.Text()
		entries, err := l.put(ctx, 0)
		if err != nil {
			return l.errorf("%s: look for other runs: %w", l.role, err)
		}
		if free, err := l.check(ctx, entries); free || err != nil {
			if _, stored := entries[l.key]; !stored {
				rep.warn("the target's name servers have not recorded this run, so they could not refuse a second one; check their disks")
			}
			return err
		}
		l.deleteKV(context.WithoutCancel(ctx), leaseNamespace, l.key)
		if err := node.Sleep(ctx, leaseRenew/4+mathrand.N(leaseRenew/2)); err != nil { // two waiting runs must not meet again
			return err
		}
	}
}

// leaseEntry is the state of a lease. topic is one that it shares with the reader's, or "".
type leaseEntry struct {
	renewals int
	topic    string
}

// put writes the entry, and returns those of all runs by key.
func (l *lease) put(ctx context.Context, renewals int) (map[string]leaseEntry, error) {
	_ = l.putKV(ctx, leaseNamespace, l.key, strconv.Itoa(renewals)+" "+l.digests) // one name server is enough, and the result shows it
	entries := make(map[string]leaseEntry)
	return entries, l.listKV(ctx, leaseNamespace, func(key, value string) {
		number, digests, _ := strings.Cut(value, " ")
		n, _ := strconv.Atoi(number) // an unreadable entry expires
		e := leaseEntry{renewals: max(n, entries[key].renewals)}
		for digest := range strings.SplitSeq(digests, " ") {
			e.topic = max(e.topic, l.topics[digest])
		}
		entries[key] = e
	})
}

// check fails if another run has renewed its lease on one of the topics. It deletes expired
// entries, and reports whether no other is left.
func (l *lease) check(ctx context.Context, entries map[string]leaseEntry) (free bool, _ error) {
	free = true
	for key, e := range entries {
		switch first, known := l.others[key]; {
		case key == l.key || e.topic == "":
		case !known:
			l.others[key], free = leaseObservation{e.renewals, time.Now()}, false
		case e.renewals > first.renewals:
			return false, fmt.Errorf("%w: another run is copying topic %s to the target; wait until it has ended, or stop it",
				protocol.ErrIllegalOperation, e.topic)
		case time.Since(first.at) < leaseExpire:
			free = false
		default:
			l.deleteKV(ctx, leaseNamespace, key)
		}
	}
	return free, nil
}
