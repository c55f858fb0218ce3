package retain

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/store"
)

// LossInterval is the least time between two warnings of one loss. A broker that drops its oldest
// messages during an outage deletes some with every log file.
const LossInterval = time.Minute

// lossKey names the deletions that one warning sums up.
type lossKey struct {
	group, topic string
	why          store.DeletionReason
}

// lossLog holds the losses that were logged recently, or are yet to be logged.
type lossLog struct {
	mu     sync.Mutex // guards series; a leaf
	series map[lossKey]lossSeries
}

type lossSeries struct {
	loggedAt time.Time // zero before its first warning
	unlogged int64     // messages
}

func (l *lossLog) add(k lossKey, messages int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.series == nil {
		l.series = make(map[lossKey]lossSeries)
	}
	s := l.series[k]
	s.unlogged += messages
	l.series[k] = s
}

// takeDue returns the unlogged messages of the series whose last warning is an interval old. It ends those without any.
func (l *lossLog) takeDue(interval time.Duration) map[lossKey]int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	var due map[lossKey]int64
	for k, s := range l.series {
		switch {
		case time.Since(s.loggedAt) < interval:
		case s.unlogged == 0:
			delete(l.series, k)
		default:
			if due == nil {
				due = make(map[lossKey]int64)
			}
			due[k] = s.unlogged
			l.series[k] = lossSeries{loggedAt: time.Now()}
		}
	}
	return due
}

// LogLosses warns of the deleted messages that no warning has counted, unless the last one for their
// group and topic is more recent than interval. Call it periodically, and with 0 when the broker stops.
func (p *Policy) LogLosses(interval time.Duration) {
	due := p.lossLog.takeDue(interval)
	byName := func(a, b lossKey) int { return cmp.Or(cmp.Compare(a.group, b.group), cmp.Compare(a.topic, b.topic)) }
	for _, k := range slices.SortedFunc(maps.Keys(due), byName) {
		advice := "consume them sooner, keep them longer or set KeepUnconsumed"
		if p.Meta.MaxAge(k.topic) > 0 {
			advice = "consume them sooner or raise the topic's MaxAge"
		}
		p.Env.Log.Warn("retention deleted unconsumed messages: "+advice,
			"group", k.group, "topic", k.topic, "messages", due[k], "reason", k.why, risk.Lost())
	}
}
