package consume

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/pocketmq/pocketmq/protocol"
)

func TestARefusedRoundOfRenewalsResumes(t *testing.T) {
	var room int
	var renewed []int
	var line []*handlerOutcome
	for offset := range 3 {
		line = append(line, &handlerOutcome{renew: func(context.Context) error {
			if room == 0 {
				return protocol.Errorf(protocol.ServiceNotAvailable, "%s no space", protocol.RemarkDiskFull)
			}
			room--
			renewed = append(renewed, offset)
			return nil
		}})
	}
	h := &heldQueue{pop: new(popState)}
	h.outcomes.lines = map[outcomeLine][]*handlerOutcome{{}: line}
	waiter := outcomeWaiter{shared{table: new(queueTable), tasks: &taskGroup{settleCtx: t.Context()}}}
	renewTwo := func(round time.Time) bool {
		room = 2
		return waiter.renew(h, round)
	}

	round := time.Now()
	assert.False(t, renewTwo(round))
	assert.True(t, renewTwo(round))
	assert.False(t, renewTwo(round.Add(time.Minute)))
	assert.Equal(t, []int{0, 1, 2, 0, 1}, renewed)
}
