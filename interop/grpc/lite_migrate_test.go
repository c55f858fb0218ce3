package grpc

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/migrate"
)

// TestLiteMigration moves lite topics to Apache RocketMQ and on to a new cluster. At each, the
// consumer continues with a where it has stopped. Only the last one reads b.
func TestLiteMigration(t *testing.T) {
	needInstalled(t)
	a, d := startLiteApache(t, append([]string{"-Xmx512m"}, quickJVM...)), startDriver(t, "Go")
	var source pocketmq.AdminConfig
	for i, stop := range []struct {
		name                 string
		apache               *apache
		names, want, backlog string
	}{{"source", nil, "a", "a0", "a1 b0"}, {"apache", a, "a", "a1", "a2 b1"}, {"back", nil, "a b", "a2 b0 b1", ""}} {
		r := newRun(t, d, sdkScenario{name: "lite-migration-" + stop.name}, stop.apache)
		r.name = "chat"
		target := pocketmq.AdminConfig{NameServers: r.nameServers, Transport: pocketmq.TCP("127.0.0.1"), Timeout: 20 * time.Second}
		if i == 0 {
			r.bind(r.name, pocketmq.LiteGroup{})
			r.producer().sendLite("a0")
		} else {
			report, err := migrate.Run(r.ctx, source, target, migrate.Options{})
			require.NoError(t, err)
			t.Log(report.Warnings)
		}
		c, want := r.litePush(strings.Fields(stop.names)...), strings.Fields(stop.want)
		assert.Equal(t, want, r.settledByName(len(want)), stop.name)
		c.do("unsubscribe", fields{"liteTopic": "a"})
		r.producer().sendLite(strings.Fields(stop.backlog)...)
		source = target
	}
}
