package pocketmq_test

import (
	"bytes"
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestBrokersThatTheConfigNoLongerNamesAreReported(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		dir, topics := t.TempDir(), map[string]int{"T": 1}
		c := rig.Run(t, pocketmq.ClusterConfig{Dir: dir, Topics: topics, Groups: []pocketmq.BrokerGroup{{Name: "kept", Slaves: 1}, {Name: "old-1"}}})
		assert.Zero(t, c.Status())
		_, err := rig.Producer(t, c, pocketmq.ProducerConfig{}).SendTo(t.Context(), rig.Queue("T", "old-1", 0), rig.Text("T", "x"))
		require.NoError(t, err)
		rig.Stop(t, c)
		require.NoError(t, os.Mkdir(filepath.Join(dir, "notes-1"), 0o750))

		var events rig.EventLog
		var log bytes.Buffer
		c = rig.Run(t, pocketmq.ClusterConfig{
			Dir: dir, Topics: topics, Groups: groups("kept"), OnEvent: events.Add,
			Logger: slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn})),
		})
		synctest.Wait()
		want := []pocketmq.UnconfiguredBroker{{Group: "kept", ID: 1, Dir: filepath.Join(dir, "kept-1")}, {Group: "old-1", Dir: filepath.Join(dir, "old-1-0")}}
		assert.Equal(t, want, c.Status().Unconfigured)
		var found []pocketmq.UnconfiguredBroker
		for _, e := range rig.EventsOf[pocketmq.UnconfiguredBrokerFound](&events) {
			found = append(found, e.UnconfiguredBroker)
		}
		assert.Equal(t, want, found)
		assert.Contains(t, log.String(), "node=old-1/0")

		require.NoError(t, c.AddGroup(t.Context(), pocketmq.BrokerGroup{Name: "old-1"}))
		assert.Equal(t, want[:1], c.Status().Unconfigured)
		assert.Equal(t, []string{"x"}, rig.BodiesOf(rig.QueueContent(t, c, rig.Queue("T", "old-1", 0))))
	})
}

func TestOnlyALeftoverDirectoryThatMayHoldUnconsumedMessagesCausesAWarning(t *testing.T) {
	type leftover struct {
		config func(*pocketmq.ClusterConfig)
		then   func(*retentionRig) // after a message of T was sent and consumed
		warns  bool
	}
	sending := func(m pocketmq.Message) func(*retentionRig) {
		return func(r *retentionRig) { r.sendMessage(m, "x") }
	}
	handling := func(cfg pocketmq.ConsumerConfig, result error) func(*retentionRig) {
		return func(r *retentionRig) {
			r.sendMessage(pocketmq.Message{}, "x")
			cfg.Group = "g"
			cfg.Handler = func(context.Context, []*pocketmq.MessageExt) error { return result }
			r.consume(cfg)
		}
	}
	cases := map[string]leftover{
		"consumed":          {},
		"consumed with POP": {then: handling(pocketmq.ConsumerConfig{Pop: true}, nil)},
		"consumed after a delay": {then: func(r *retentionRig) {
			r.sendMessage(pocketmq.Message{DelayLevel: 1}, "x")
			r.sendMessage(pocketmq.Message{Delay: time.Second}, "x")
			r.receive("T")
		}},
		"consumed lite topics": {then: func(r *retentionRig) {
			require.NoError(r.t, rig.ErrorOf(r.p.Send(r.t.Context(), &pocketmq.Message{Topic: "noise", LiteTopic: "name", Body: []byte("x")})))
			r.consume(pocketmq.ConsumerConfig{Group: "lite", LiteTopics: true, Subscriptions: rig.All("noise")})
		}},
		"consumed with a slave":  {config: func(cfg *pocketmq.ClusterConfig) { cfg.Groups[0].Slaves = 1 }},
		"consumed with failover": {config: rig.WithFailover},
		"a backlog":              {then: sending(pocketmq.Message{}), warns: true},
		"another subscription":   {config: declaring("other"), warns: true},
		"no subscription":        {then: func(r *retentionRig) { r.noise(1) }, warns: true},
		"a timer":                {then: sending(pocketmq.Message{Delay: time.Hour}), warns: true},
		"a delay level":          {then: sending(pocketmq.Message{DelayLevel: 9}), warns: true},
		"a transaction":          {then: func(r *retentionRig) { r.openTransaction("x") }, warns: true},
		"a retry":                {then: handling(pocketmq.ConsumerConfig{}, rig.ErrTrial), warns: true},
		"a POP retry":            {then: handling(pocketmq.ConsumerConfig{Pop: true}, rig.ErrTrial), warns: true},
		"a dead letter":          {then: handling(pocketmq.ConsumerConfig{}, pocketmq.DeadLetter(rig.ErrTrial)), warns: true},
		"a table": {config: func(cfg *pocketmq.ClusterConfig) { cfg.CompactedTopics = map[string]int{"KV": 1} }, warns: true, then: func(r *retentionRig) {
			r.send("KV", 0, 1, 0)
			r.receive("KV")
		}},
		"a crash of a later run": {warns: true, then: func(r *retentionRig) {
			require.NoError(r.t, r.c.Master("broker-a").Close())
			require.NoError(r.t, r.c.Restart(r.t.Context(), "broker-a", 0))
			require.NoError(r.t, r.c.Kill("broker-a", 0))
		}},
		"a backlog at a later master": {config: rig.WithFailover, warns: true, then: func(r *retentionRig) {
			require.NoError(r.t, r.c.Master("broker-a").Close())
			time.Sleep(time.Minute)
			r.sendMessage(pocketmq.Message{}, "x")
		}},
	}
	rig.EachInBubble(t, cases, func(t *testing.T, tc leftover) {
		for _, durable := range []bool{false, true} {
			dir := t.TempDir()
			r := newRetentionRig(t, pocketmq.BrokerConfig{}, func(cfg *pocketmq.ClusterConfig) {
				cfg.Dir, cfg.Durable = dir, durable
				if tc.config != nil {
					tc.config(cfg)
				}
			})
			r.send("T", 0, 1, 0)
			require.Equal(t, rig.Numbers(1), r.receive("T"))
			if tc.then != nil {
				tc.then(r)
			}
			rig.Stop(t, r.c)
			c := rig.Run(t, expiringGroups(dir, durable, "renamed"))
			require.NoError(t, c.Backup(t.Context(), t.TempDir()))
			assert.NotEmpty(t, c.Status().Unconfigured)
			assert.Equal(t, tc.warns, len(risksAbout(c, "not served")) > 0, "Durable: %v", durable)
			assert.Equal(t, tc.warns, len(risksAbout(c, "backup omits")) > 0, "Durable: %v", durable)
			rig.Stop(t, c)
		}
	})
}
