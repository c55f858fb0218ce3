package java

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/prometheus"
	"github.com/pocketmq/pocketmq/mqtest"
)

// families returns the types of a scrape's metrics that are named as RocketMQ's, by name.
func families(t *testing.T, url string) map[string]string {
	resp, err := http.Get(url)
	require.NoError(t, err)
	defer resp.Body.Close()
	page, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	types := map[string]string{}
	for _, m := range regexp.MustCompile(`(?m)^# TYPE (rocketmq_\w+) (\w+)`).FindAllStringSubmatch(string(page), -1) {
		types[m[1]] = m[2]
	}
	return types
}

// leaveLag consumes one message of T and leaves another.
func leaveLag(t *testing.T, servers []string, over pocketmq.Transport) {
	ctx := t.Context()
	p, err := pocketmq.NewProducer(pocketmq.ProducerConfig{NameServers: servers, Transport: over})
	require.NoError(t, err)
	require.NoError(t, p.Start(ctx))
	t.Cleanup(func() { assert.NoError(t, p.Close()) })
	for range 2 {
		_, err = p.Send(ctx, &pocketmq.Message{Topic: "T", Body: []byte("x")})
		require.NoError(t, err)
	}
	co, err := pocketmq.NewPullConsumer(pocketmq.PullConsumerConfig{NameServers: servers, Transport: over, Group: "G", From: pocketmq.FromFirstOffset, Subscriptions: map[string]pocketmq.Filter{"T": {}}})
	require.NoError(t, err)
	require.NoError(t, co.Start(ctx))
	t.Cleanup(func() { assert.NoError(t, co.Close()) })
	for _, err := range co.Messages(ctx) {
		require.NoError(t, err)
		break
	}
}

func TestMetricsHaveTheNamesOfARealScrape(t *testing.T) {
	if rocketMQ4() {
		t.Skip("version 4 exports no metrics")
	}
	port := freePorts(t, 1)
	r := startRocketMQ(t, "metricsExporterType=PROM", "metricsPromExporterHost=127.0.0.1", fmt.Sprintf("metricsPromExporterPort=%d", port))
	leaveLag(t, r.servers, r.transport)
	c := mqtest.Run(t, pocketmq.ClusterConfig{Transport: pocketmq.TCP("127.0.0.1")})
	leaveLag(t, c.NameServerAddrs(), c.Transport())
	server := httptest.NewServer(prometheus.Handler(c))
	defer server.Close()

	var theirs map[string]string
	require.Eventually(t, func() bool {
		theirs = families(t, fmt.Sprintf("http://127.0.0.1:%d/metrics", port))
		return theirs["rocketmq_consumer_lag_messages"] != ""
	}, time.Minute, time.Second)
	ours, compared := families(t, server.URL), 0
	for name, kind := range theirs {
		if base := strings.TrimSuffix(strings.TrimSuffix(name, "_milliseconds"), "_bytes"); ours[base] != "" || ours[name] != "" {
			assert.Equal(t, kind, ours[name], name)
			compared++
		}
	}
	assert.Greater(t, compared, 15, "RocketMQ exports %v", theirs)
}
