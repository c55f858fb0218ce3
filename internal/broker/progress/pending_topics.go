package progress

import (
	"context"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/message"
)

// pendingPatience limits the search for pending messages.
const pendingPatience = 10 * time.Second

// pendingTopics describes the scheduled messages and open transactions of a broker.
type pendingTopics struct {
	oldest map[string]int64 // by topic or light queue: the earliest born time
	err    error            // why that is incomplete
}

// awaitsPending reports whether a durable message that was sent before an expiry was due has yet to
// enter its topic. An expired subscription would not keep it. Later sends do not postpone the expiry.
func (m *maintenance) awaitsPending(topic string, due time.Time) bool {
	if !m.Meta.Mark.Any() {
		return false
	}
	if m.pending == nil {
		m.pending = m.findPending()
	}
	born, found := m.pending.oldest[topic]
	return m.pending.err != nil || found && born <= due.UnixMilli()
}

func (t *Tracker) findPending() *pendingTopics {
	ctx, cancel := context.WithTimeout(t.Env.Tasks.Context(), pendingPatience)
	defer cancel()
	p := &pendingTopics{oldest: make(map[string]int64)}
	_, p.err = t.HasPending(ctx, func(v message.View) bool {
		lightQueues, _ := message.PropertyBytes(v.Properties(), message.PropInnerMultiDispatch)
		if message.HoldsCopies(string(v.Topic())) { // a retry enters none
			lightQueues = nil
		}
		for _, name := range append(strings.Split(string(lightQueues), ","), string(v.Topic())) {
			if born, found := p.oldest[name]; !found || v.BornTime() < born {
				p.oldest[name] = v.BornTime()
			}
		}
		return false // visit all
	})
	if p.err != nil && t.Env.Tasks.Context().Err() == nil {
		t.Env.Log.Warn("no subscription expires until the scheduled messages and open transactions can be read", "err", p.err)
	}
	return p
}
