package pocketmq_test

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

// masterWithout returns a pair whose slave is stopped, and whose master has lost the files that match a pattern.
// Retention has cut the queue of T. Group g has consumed all but its last message, which is "200".
func masterWithout(t *testing.T, pattern string, strict bool) *pocketmq.Cluster {
	broker := pocketmq.BrokerConfig{Retention: time.Hour, CommitLogFileSize: smallFile}
	ctx, c := t.Context(), run(t, pocketmq.ClusterConfig{Groups: pair(1, broker), Topics: map[string]int{"T": 1}, Dir: t.TempDir(), Strict: strict})
	fillT(t, c, 0, 1)
	co := consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: all("T"), Handler: new(inbox).handler("g")})
	time.Sleep(time.Minute)
	fillT(t, c, 1, 199)
	time.Sleep(time.Minute)
	require.NoError(t, co.Close())
	time.Sleep(time.Hour + pastRetention) // the log no longer has the group's records
	fillT(t, c, 200, 1)
	time.Sleep(time.Minute)
	require.NoError(t, c.Kill("broker-a", 1))
	require.NoError(t, c.Kill("broker-a", 0))
	files, err := filepath.Glob(filepath.Join(c.Broker("broker-a", 0).Dir(), "config", pattern))
	require.NoError(t, err)
	require.NotEmpty(t, files)
	for _, file := range files {
		require.NoError(t, os.RemoveAll(file))
	}
	require.NoError(t, c.Restart(ctx, "broker-a", 0))
	time.Sleep(time.Minute)
	return c
}

func TestAMasterThatAwaitsItsOffsetsLetsNoConsumerSkipMessages(t *testing.T) {
	t.Parallel()
	push := func(cfg pocketmq.ConsumerConfig) func(*testing.T, *pocketmq.Cluster, *inbox) {
		return func(t *testing.T, c *pocketmq.Cluster, in *inbox) {
			cfg := cfg
			cfg.Group, cfg.Subscriptions, cfg.Handler = "g", all("T"), in.handler("g")
			consumer(t, c, cfg)
		}
	}
	for reader, read := range map[string]func(*testing.T, *pocketmq.Cluster, *inbox){
		"default": push(pocketmq.ConsumerConfig{}),
		"end":     push(pocketmq.ConsumerConfig{From: pocketmq.FromEnd}),
		"pop": func(t *testing.T, c *pocketmq.Cluster, in *inbox) {
			co := simpleConsumer(t, c, pocketmq.SimpleConsumerConfig{Group: "g", Subscriptions: all("T")})
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			for ctx.Err() == nil {
				msgs, _ := co.Receive(ctx, 32, time.Hour)
				for _, m := range msgs {
					in.put("g", []*pocketmq.MessageExt{m.MessageExt})
				}
			}
		},
	} {
		for lost, pattern := range map[string]string{"offsets": "consumerOffset.json*", "all": "*"} {
			for kind, strict := range map[string]bool{"ordinary": false, "strict": true} {
				t.Run(reader+"/"+lost+"/"+kind, func(t *testing.T) {
					bubble(t, func(t *testing.T) {
						var in inbox
						read(t, masterWithout(t, pattern, strict), &in)
						time.Sleep(time.Minute)
						assert.True(t, slices.Contains(in.bodies(), "200"), "received %v", in.bodies())
					})
				})
			}
		}
	}
}

func TestAMasterThatAwaitsOnlyItsOffsetsRefusesOnlyWhatReadsThem(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := masterWithout(t, "consumerOffset.json*", false)
		ctx, admin := t.Context(), c.Admin()
		assert.NoError(t, admin.UpdateTopic(ctx, "T", pocketmq.TopicUpdate{Retention: -1}))
		assert.NoError(t, admin.CreateSubscription(ctx, "h", "T"))
		assert.NoError(t, second(producer(t, c, pocketmq.ProducerConfig{}).Send(ctx, text("new", "creates its topic"))))
		assert.ErrorContains(t, admin.CloneOffsets(ctx, "g", "h", ""), "has lost metadata")

		require.NoError(t, c.Restart(ctx, "broker-a", 1))
		time.Sleep(time.Minute)
		assert.EqualValues(t, 200, committedOn(c, 0, "g"))
		assert.Equal(t, map[string]time.Duration{"broker-a": -1}, retentionsOf(t, c, "T"))
		assert.Equal(t, tablesAt(t, c, 0), tablesAt(t, c, 1))
	})
}
