package lesson

import (
	"sync"
	"time"

	"github.com/pocketmq/pocketmq"
)

// Counts are the totals of some messages. Each sent one is delivered, waiting or lost. A message
// whose send has failed may have been stored, so Delivered can exceed Sent.
type Counts struct {
	Sent       int `json:"sent"`       // acknowledged by a broker
	Failed     int `json:"failed"`     // sends that returned an error
	Delivered  int `json:"delivered"`  // finished by a handler at least once
	Duplicated int `json:"duplicated"` // deliveries after a message's first
	Waiting    int `json:"waiting"`    // sent, and neither delivered nor lost
	Lost       int `json:"lost"`       // sent, and not delivered although the consumers had drained
}

// ledger records what happens to each message. Messages are numbered from 0.
type ledger struct {
	mu      sync.Mutex // guards entries
	entries []entry
}

type entry struct {
	broker     string // that has acknowledged it
	took       time.Duration
	deliveries int
	failed     bool
	lost       bool // unless it is delivered later

	// Set by Run.handlerOf.
	handledBy []string // distinct consumers
	queue     pocketmq.MessageQueue
}

// span is the messages from one number up to, but not including, another.
type span struct{ from, to int }

// tally summarises a span.
type tally struct {
	Counts
	open     int // sends without a result yet
	slow     int // sends that took slowSend or longer
	took     time.Duration
	byBroker map[string]int

	failedButDelivered int
}

// slowSend is the threshold of fault.V5 and fault.Breaker.
const slowSend = 550 * time.Millisecond

func (t tally) sends() int { return t.Sent + t.Failed }

func (t tally) meanMs() int { return int(t.took.Milliseconds()) / max(t.sends(), 1) }

// percent returns a broker group's share of the acknowledged sends.
func (t tally) percent(broker string) int { return roundedPercent(t.byBroker[broker], t.Sent) }

func roundedPercent(part, whole int) int { return (100*part + whole/2) / max(whole, 1) }

// add returns the number of a new message.
func (l *ledger) add() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = append(l.entries, entry{})
	return len(l.entries) - 1
}

// next returns the number that the next message will get.
func (l *ledger) next() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.entries)
}

func (l *ledger) since(from int) span { return span{from, l.next()} }

// each visits the entries of s that exist.
func (l *ledger) each(s span, visit func(*entry)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := max(s.from, 0); i < min(s.to, len(l.entries)); i++ {
		visit(&l.entries[i])
	}
}

func (l *ledger) update(n int, change func(*entry)) { l.each(span{n, n + 1}, change) }

func (l *ledger) tally(s span) tally {
	t := tally{byBroker: make(map[string]int)}
	l.each(s, func(e *entry) {
		switch {
		case e.failed:
			t.Failed++
			t.failedButDelivered += min(e.deliveries, 1)
		case e.broker == "":
			t.open++
		default:
			t.Sent++
			t.byBroker[e.broker]++
		}
		switch {
		case e.deliveries > 0:
			t.Delivered++
			t.Duplicated += e.deliveries - 1
		case e.lost:
			t.Lost++
		case e.broker != "":
			t.Waiting++
		}
		t.took += e.took
		if e.took >= slowSend {
			t.slow++
		}
	})
	return t
}
