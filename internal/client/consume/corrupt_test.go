package consume

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/pocketmq/pocketmq/protocol"
)

func TestPolledQueueReactionToReadErrors(t *testing.T) {
	for name, c := range map[string]struct {
		remark string
		wait   time.Duration // before offset 0 is skipped; -1 = never
		fails  bool          // Poll returns an error
	}{
		"lone broker":     {"stored data is damaged: commit log file f [REPLICAS=1]", 0, false},
		"unknown size":    {"stored data is damaged: commit log file f", replicaUnsureWait, false},
		"missing replica": {"stored data is damaged: commit log file f [REPLICAS=2]", replicaDownWait, false},
		"consume queue":   {"stored data is damaged: consume queue file f [REPLICAS=1]", -1, true},
		"transient":       {"read f: too many open files", -1, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, "a")
				w.topic(testTopic, "a", 1)
				w.brokers["a"].answer = func(q *protocol.PullMessageRequest) (*protocol.PullMessageResponse, error) {
					if q.Topic == testTopic && q.Offset == 0 {
						return nil, protocol.Errorf(protocol.SystemError, "%s", c.remark)
					}
					return &protocol.PullMessageResponse{Code: protocol.PullNotFound, NextBeginOffset: q.Offset}, nil
				}
				began, skipped := time.Now(), make(chan time.Duration, 2)
				e, _ := w.poller("c1", func(c *Config) { c.OnUnreadable = func(Unreadable) { skipped <- time.Since(began) } })
				start(t, e)
				if c.fails {
					_, err := e.Poll(t.Context(), 1)
					assert.ErrorIs(t, err, ErrUnreadable)
					assert.ErrorContains(t, err, "offset 0 of orders@a:0")
				}
				time.Sleep(2 * replicaDownWait)
				if c.wait < 0 {
					assert.Empty(t, skipped)
				} else if assert.Len(t, skipped, 1) {
					assert.Equal(t, c.wait, <-skipped)
				}
			})
		})
	}
}
