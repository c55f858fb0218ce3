package grpc

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	rmq "github.com/apache/rocketmq-clients/golang/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/migrate"
	"github.com/pocketmq/pocketmq/mqtest"
)

// TestMigrationBehindApachesProxy moves a service whose clients reach RocketMQ through a proxy in cluster mode.
func TestMigrationBehindApachesProxy(t *testing.T) {
	needInstalled(t)
	a := startApache(t, acl.Credentials{}, append([]string{"-Xmx512m"}, quickJVM...), "mappedFileSizeCommitLog=67108864", "mappedFileSizeConsumeQueue=60000",
		"brokerFastFailureEnable=false", "osPageCacheBusyTimeOutMills=30000", "enableMixedMessageType=true")
	endpoint := a.startProxy()
	home := mqtest.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"orders": 1, "events": 1}})
	ours, theirs := migrate.Endpoint(home), pocketmq.AdminConfig{NameServers: a.nameServers, Transport: pocketmq.TCP("127.0.0.1"), Timeout: 20 * time.Second}
	_, err := migrate.Run(t.Context(), ours, theirs, migrate.Options{})
	require.NoError(t, err)
	run := func(name string, f func(s *scenario)) {
		ok := t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			f(&scenario{T: t, ctx: ctx, endpoint: endpoint, longPoll: 5 * time.Second})
		})
		if ok {
			fmt.Printf("interop: gRPC Go SDK: migrate/%s: ok\n", name)
		}
	}

	run("a topic without a type accepts every type", func(s *scenario) {
		p := s.producer("events")
		s.send(p, "events", "normal")
		s.send(p, "events", "fifo", func(m *rmq.Message) { m.SetMessageGroup("key") })
		s.send(p, "events", "delayed", func(m *rmq.Message) { m.SetDelayTimestamp(time.Now().Add(time.Hour)) })
	})

	run("running consumers are noticed", func(s *scenario) {
		mqtest.Publish(s.T, home, &pocketmq.Message{Topic: "orders", Body: []byte("finished")}, &pocketmq.Message{Topic: "orders", Body: []byte("open")})
		require.NoError(s, home.Admin().CreateGroup(s.ctx, pocketmq.GroupConfig{Name: "billing"}))
		require.NoError(s, home.Admin().SetOffset(s.ctx, "billing", pocketmq.MessageQueue{Topic: "orders", BrokerName: "broker-a"}, 1))
		c := s.simple("billing", "orders", rmq.SUB_ALL)
		require.Empty(s, s.poll(c, 1, time.Minute))
		awaitRunning := func(want bool) { // the proxy stores its heartbeats in the background
			for {
				report, err := migrate.Run(s.ctx, theirs, ours, migrate.Options{DryRun: true})
				require.NoError(s, err, "waiting for running = %v", want)
				if strings.Contains(strings.Join(report.Warnings, "\n"), "group billing has running consumers at the source") == want {
					return
				}
				time.Sleep(200 * time.Millisecond)
			}
		}
		awaitRunning(true)
		_, err := migrate.Run(s.ctx, ours, theirs, migrate.Options{})
		require.ErrorIs(s, err, pocketmq.ErrIllegalOperation)

		require.NoError(s, c.GracefulStop())
		awaitRunning(false)
		_, err = migrate.Run(s.ctx, ours, theirs, migrate.Options{})
		require.NoError(s, err)
		assert.Equal(s, "open", string(s.take(s.simple("billing", "orders", rmq.SUB_ALL), 1)[0].GetBody()))
	})
}
