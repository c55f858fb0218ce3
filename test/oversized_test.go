package pocketmq_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestErrorsDoNotRepeatOversizedArguments(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		ctx, admin, p, long := t.Context(), c.Admin(), rig.Producer(t, c, pocketmq.ProducerConfig{}), strings.Repeat("x \x01", 10_000)
		send := func(m pocketmq.Message) error {
			m.Topic, m.Body = "T", []byte("x")
			return errorOfCall(p.Send(ctx, &m))
		}
		for name, err := range map[string]error{
			"tag":          send(pocketmq.Message{Tag: long}),
			"key":          send(pocketmq.Message{Keys: []string{long}}),
			"sharding key": send(pocketmq.Message{ShardingKey: long}),
			"property":     send(pocketmq.Message{Properties: map[string]string{long: ""}}),
			"queue":        errorOfCall(p.SendTo(ctx, rig.Queue("T", long, 0), rig.Text("T", "x"))),
			"config":       errorOfCall(pocketmq.NewProducer(pocketmq.ProducerConfig{InstanceName: long})),
			"query":        errorOfCall(admin.MessagesByKey(ctx, "T", long, time.Time{}, time.Time{}, 1)),
			"brokers":      admin.CreateTopic(ctx, pocketmq.TopicConfig{Name: "T", Brokers: []string{long}}),
			"drain":        admin.WipeWritePerm(ctx, long),
			"kill":         c.Kill(long, 0),
			"elect":        c.Elect(ctx, long, 0),
		} {
			if assert.Error(t, err, name) {
				assert.Less(t, len(err.Error()), 2000, name)
			}
		}
	})
}

func errorOfCall[R any](_ R, err error) error { return err }
