package pocketmq_test

import (
	"context"
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/pipenet"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/remoting"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestAFeatureThatApacheLacksIsAWarningOnlyWhereOtherProgramsConnect(t *testing.T) {
	type cluster struct {
		frames, service bool
		level           string
	}
	cases := map[string]cluster{"embedded": {level: "INFO"}, "frames": {frames: true, level: "WARN"}, "service": {service: true, level: "WARN"}}
	rig.EachInBubble(t, cases, func(t *testing.T, tc cluster) {
		var log rig.WarningLines
		cfg := pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Logger: slog.New(slog.NewTextHandler(&log, nil))}
		if tc.frames {
			cfg.Transport = remoting.NewTransport("127.0.0.1", pipenet.New())
		}
		c := mqtest.Run(t, cfg)
		if tc.service {
			start := func(context.Context, pocketmq.ClusterConfig) (pocketmq.Service, error) { return idleService{}, nil }
			require.NoError(t, c.StartService(t.Context(), start))
		}
		mqtest.Publish(t, c, liteMessage("a", 0))
		rig.Consumer(t, c, liteConsumer(new(rig.Inbox)))
		mqtest.Publish(t, c, rig.Text("T", "unnamed"))

		assert.Regexp(t, "level="+tc.level+" .* mistake=light-queue", log.String())
		assert.Regexp(t, "level=WARN .* mistake=no-lite-topic", log.String())
		assert.Contains(t, strings.Join(c.Warnings(), "\n"), "set enableLmq=true")
	})
}
