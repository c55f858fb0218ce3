package prometheus_test

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	prom "github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/prometheus"
	"github.com/pocketmq/pocketmq/mqtest"
)

// page is the text of a scrape.
type page string

func scrape(t *testing.T, h http.Handler) page {
	t.Helper()
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	require.Equal(t, http.StatusOK, w.Code, w.Body.String())
	return page(w.Body.String())
}

// values returns the samples of a metric that have all the labels, given as name="value".
func (p page) values(name string, labels ...string) (values []float64) {
lines:
	for line := range strings.Lines(string(p)) {
		series, value, ok := strings.Cut(line, "} ")
		if !ok || !strings.HasPrefix(series, name+"{") {
			continue
		}
		for _, label := range labels {
			if !strings.Contains(series, label) {
				continue lines
			}
		}
		v, _ := strconv.ParseFloat(strings.TrimSpace(value), 64)
		values = append(values, v)
	}
	return values
}

func TestAScrapeEqualsKnownTraffic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := mqtest.Run(t, pocketmq.ClusterConfig{
			NameServers: 2, Groups: []pocketmq.BrokerGroup{{Name: "a", Slaves: 1}}, Topics: map[string]int{"orders": 1},
			MaxBytes: 1 << 30,
		})
		p, err := c.StartProducer(ctx, pocketmq.ProducerConfig{Group: "shop"})
		require.NoError(t, err)
		release := make(chan struct{})
		consumer, err := c.StartConsumer(ctx, pocketmq.ConsumerConfig{
			Group: "billing", Subscriptions: map[string]pocketmq.Filter{"orders": {}},
			Handler: func(_ context.Context, ms []*pocketmq.MessageExt) error {
				<-release
				if string(ms[0].Body) == "bad" {
					return pocketmq.DeadLetter(io.ErrUnexpectedEOF)
				}
				return nil
			},
		})
		require.NoError(t, err)
		for _, m := range []pocketmq.Message{{Body: []byte("bad")}, {Body: []byte("a")}, {Body: []byte("b")}, {Body: []byte("later"), Delay: time.Hour}} {
			m.Topic = "orders"
			_, err := p.Send(ctx, &m)
			require.NoError(t, err)
		}
		time.Sleep(2 * time.Second)

		registry := prom.NewPedanticRegistry()
		registry.MustRegister(prometheus.NewClusterCollector(c), prometheus.NewProducerCollector(p), prometheus.NewConsumerCollector(consumer))
		all := promhttp.HandlerFor(registry, promhttp.HandlerOpts{})
		got := scrape(t, all)
		expect := func(want []float64, name string, labels ...string) {
			t.Helper()
			assert.Equal(t, want, got.values(name, labels...), name)
		}
		const orders, billing = `topic="orders"`, `consumer_group="billing"`
		expect([]float64{1, 1, 1, 1}, "pocketmq_up")
		expect([]float64{2, 2}, "pocketmq_namesrv_brokers")
		expect([]float64{3}, "rocketmq_messages_in_total", orders, `message_type="normal"`, `node_id="a"`, `cluster="DefaultCluster"`, `is_system="false"`)
		expect([]float64{1}, "rocketmq_messages_in_total", `message_type="delay"`)
		expect([]float64{3}, "rocketmq_message_size_bucket", `message_type="normal"`, `le="1024"`)
		expect([]float64{1}, "rocketmq_timing_messages", orders)
		expect([]float64{4}, "rocketmq_rpc_latency_count", `request_code="10"`)
		expect([]float64{3}, "rocketmq_messages_out_total", orders, billing)
		expect(got.values("rocketmq_throughput_in_total", `message_type="normal"`), "rocketmq_throughput_out_total", orders)
		expect([]float64{3}, "rocketmq_consumer_lag_messages", orders)
		expect([]float64{3}, "rocketmq_consumer_inflight_messages", orders)
		expect([]float64{2000}, "rocketmq_consumer_lag_latency", orders)
		expect([]float64{0}, "pocketmq_ha_lag_messages", `replica="1"`)
		expect([]float64{4}, "rocketmq_send_cost_time_count", `invocation_status="success"`)
		expect([]float64{3}, "rocketmq_consumer_cached_messages", orders)

		close(release)
		mqtest.WaitConsumed(t, c, "billing")
		time.Sleep(time.Minute) // the producer's heartbeat
		got = scrape(t, all)
		expect([]float64{0}, "rocketmq_consumer_lag_messages", orders)
		expect([]float64{1}, "rocketmq_send_to_dlq_messages_total", orders, billing)
		expect([]float64{6000}, "rocketmq_process_time_sum", orders)
		expect([]float64{0}, "rocketmq_process_time_bucket", orders, `le="1000"`)
		expect([]float64{3}, "rocketmq_process_time_bucket", orders, `le="2000"`)
		expect([]float64{1}, "rocketmq_producer_connections", `broker_id="0"`)

		manual, err := os.ReadFile("../../docs/reference/metrics.md")
		require.NoError(t, err)
		var exported, listed []string
		for _, m := range regexp.MustCompile(`(?m)^# TYPE (\S+)`).FindAllStringSubmatch(string(got), -1) {
			exported = append(exported, m[1])
		}
		for _, m := range regexp.MustCompile("`((?:rocket|pocket)mq_[a-z_]+)`").FindAllStringSubmatch(string(manual), -1) {
			listed = append(listed, m[1])
		}
		assert.ElementsMatch(t, exported, listed, "docs/reference/metrics.md lists each metric once")
	})
}

func TestNamesWithAUnitKeepTheirReleasedAlias(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := mqtest.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		_, err := c.StartPullConsumer(t.Context(), pocketmq.PullConsumerConfig{Group: "G", Subscriptions: map[string]pocketmq.Filter{"T": {}}})
		require.NoError(t, err)
		mqtest.Publish(t, c, &pocketmq.Message{Topic: "T", Body: []byte("x")})
		time.Sleep(time.Second)
		p := scrape(t, prometheus.Handler(c))
		for _, name := range []string{
			"consumer_lag_latency_milliseconds", "consumer_queueing_latency_milliseconds", "rpc_latency_milliseconds_count",
			"storage_message_reserve_time_milliseconds", "timer_dequeue_latency_milliseconds", "storage_size_bytes",
		} {
			require.NotEmpty(t, p.values("rocketmq_"+name), name)
			assert.Equal(t, p.values("rocketmq_"+name), p.values("rocketmq_"+strings.NewReplacer("_milliseconds", "", "_bytes", "").Replace(name)), name)
		}
	})
}

func TestTheHandlerFollowsTheMembersOfTheCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := mqtest.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"orders": 1}})
		h := prometheus.Handler(c)
		mqtest.Publish(t, c, &pocketmq.Message{Topic: "orders", Body: []byte("a")})
		require.NoError(t, c.AddGroup(t.Context(), pocketmq.BrokerGroup{Name: "broker-b"}))
		require.NoError(t, c.Kill("broker-a", 0))
		got := scrape(t, h)
		assert.Equal(t, []float64{0, 1}, got.values("pocketmq_up", `node_type="broker"`))
		assert.Empty(t, got.values("rocketmq_messages_in_total"))

		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		assert.Equal(t, []float64{1, 1}, scrape(t, h).values("pocketmq_up", `node_type="broker"`))

		registry := prom.NewPedanticRegistry()
		registry.MustRegister(prometheus.NewBrokerCollector(c.Broker("broker-b", 0)), prometheus.NewNameServerCollector(c.NameServer(0)))
		got = scrape(t, promhttp.HandlerFor(registry, promhttp.HandlerOpts{}))
		assert.Equal(t, []float64{1, 1}, got.values("pocketmq_up"))
		assert.Equal(t, []float64{1}, got.values("pocketmq_namesrv_expirations_total"))
	})
}

func TestAScrapeShowsTheRoomUnderTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := mqtest.Run(t, pocketmq.ClusterConfig{
			Groups: []pocketmq.BrokerGroup{{Name: "limited", Config: pocketmq.BrokerConfig{MaxBytes: 4 << 20}}, {Name: "unlimited"}},
		})
		synctest.Wait()
		p, want := scrape(t, prometheus.Handler(c)), c.Master("limited").Metrics().Store
		assert.Equal(t, []float64{float64(want.DirBytes)}, p.values("pocketmq_store_size_bytes", `node_id="limited"`))
		assert.Equal(t, []float64{4 << 20}, p.values("pocketmq_store_limit_bytes"), "a broker without a limit has no sample")
		assert.Equal(t, []float64{float64(want.RoomBytes)}, p.values("pocketmq_store_room_bytes"))
	})
}
