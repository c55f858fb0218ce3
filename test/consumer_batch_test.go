package pocketmq_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestDeadLetterFirstGivesUpOneMessageOfABatch(t *testing.T) {
	t.Parallel()
	kinds := maps.Clone(consumerKinds)
	kinds["broadcasting"] = pocketmq.ConsumerConfig{Model: pocketmq.Broadcasting}
	kinds["orderly broadcasting"] = pocketmq.ConsumerConfig{Model: pocketmq.Broadcasting, Orderly: true}
	poison := []string{"0", "13", "14", "39"}
	for kind, cfg := range kinds {
		t.Run(kind, func(t *testing.T) {
			rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
				c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Transport: over})
				var in rig.Inbox
				cfg := cfg
				cfg.Group, cfg.Subscriptions, cfg.From = "G", rig.All("T"), pocketmq.FromFirstOffset
				cfg.BatchSize, cfg.MaxReconsume = 16, pocketmq.NoRetries
				cfg.Handler = func(_ context.Context, msgs []*pocketmq.MessageExt) error {
					for i, m := range msgs {
						in.Put("", msgs[i:i+1])
						if slices.Contains(poison, string(m.Body)) {
							return pocketmq.Done(i, pocketmq.DeadLetterFirst(fmt.Errorf("poison %s", m.Body)))
						}
					}
					return nil
				}
				publishRange(t, c, cfg, 0, 40)
				co := rig.Consumer(t, c, cfg)
				time.Sleep(500 * time.Millisecond)
				assert.Equal(t, rig.Numbers(40), in.Bodies(), "the others do not wait")

				time.Sleep(5 * time.Minute)
				require.Equal(t, rig.Numbers(40), in.Bodies())
				for i, a := range in.Arrivals() {
					assert.Zero(t, a.Msg.ReconsumeTimes, "message %s", a.Msg.Body)
					if cfg.Orderly || cfg.LiteTopics {
						assert.Equal(t, strconv.Itoa(i), string(a.Msg.Body))
					}
				}
				status := co.Status()
				assert.EqualValues(t, 36, status.Consumed)
				assert.EqualValues(t, 4, status.Failed)
				if cfg.Model == pocketmq.Broadcasting {
					return
				}
				var dead []string
				for _, m := range mqtest.DeadLetters(t, c, "G") {
					dead = append(dead, string(m.Body))
					assert.Equal(t, "poison "+string(m.Body), m.LastError())
				}
				assert.ElementsMatch(t, poison, dead)
			})
		})
	}
}

func TestTheRestOfAnOrderedBatchWaitsForARefusedDeadLetter(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"orderly", "orderly pop", "lite topics"} {
		t.Run(kind, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
				var in rig.Inbox
				cfg := consumerKinds[kind]
				cfg.Group, cfg.Subscriptions, cfg.BatchSize = "G", rig.All("T"), 8
				cfg.Handler = func(_ context.Context, msgs []*pocketmq.MessageExt) error {
					for i, m := range msgs {
						in.Put("", msgs[i:i+1])
						if string(m.Body) == "2" {
							return pocketmq.Done(i, pocketmq.DeadLetterFirst(rig.ErrTrial))
						}
					}
					return nil
				}
				publishRange(t, c, cfg, 0, 8)
				sendBacks := c.Inject(pocketmq.Fault{Code: protocol.CodeConsumerSendMsgBack, Err: pocketmq.ErrBrokerBusy})
				sends := c.Inject(pocketmq.Fault{Code: protocol.CodeSendMessage, Err: pocketmq.ErrBrokerBusy})
				rig.Consumer(t, c, cfg)
				time.Sleep(3 * time.Minute)
				assert.Equal(t, rig.Numbers(3), in.Bodies())

				sendBacks.Remove()
				sends.Remove()
				time.Sleep(time.Minute)
				require.Equal(t, rig.Numbers(8), in.Bodies())
				for i, a := range in.Arrivals() {
					assert.Equal(t, strconv.Itoa(i), string(a.Msg.Body))
					assert.Zero(t, a.Msg.ReconsumeTimes)
				}
				assert.Len(t, mqtest.DeadLetters(t, c, "G"), 1)
			})
		})
	}
}

func TestDeadLetterFirstOfNilIsNil(t *testing.T) {
	assert.NoError(t, pocketmq.DeadLetterFirst(nil))
	assert.ErrorIs(t, pocketmq.DeadLetterFirst(rig.ErrTrial), rig.ErrTrial)
}
