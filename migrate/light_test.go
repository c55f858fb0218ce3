package migrate_test

import (
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/migrate"
)

// sendLight sends the numbers [from, to) to "orders" and to light queues.
func (c cluster) sendLight(from, to int, queues ...string) {
	c.t.Helper()
	for _, body := range numbers(from, to) {
		c.publish(&pocketmq.Message{Topic: "orders", Body: []byte(body), LightQueues: queues})
	}
}

func (c cluster) readLight(group, queue string) []string {
	c.t.Helper()
	return c.consume(pocketmq.ConsumerConfig{Group: group, Concurrency: 1, LightParent: "orders", Subscriptions: map[string]pocketmq.Filter{queue: {}}}, time.Second)
}

func (c cluster) deleteTopic(name string) {
	c.t.Helper()
	require.NoError(c.t, c.Admin().DeleteTopic(c.t.Context(), name))
}

func TestAnUnreadLightQueueThatOutlivesItsParentIsNamed(t *testing.T) {
	for _, how := range []string{"deleted", "expired"} {
		t.Run(how, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				cfg := orders(2)
				cfg.TopicRetention, cfg.Transport = map[string]time.Duration{"orders": time.Minute}, overFrames()
				from, to := start(t, cfg), start(t, pocketmq.ClusterConfig{})
				from.sendLight(0, 20, "%LMQ%user")
				if how == "deleted" {
					from.deleteTopic("orders")
				}
				time.Sleep(2 * time.Minute)
				from.sendLight(20, 21, "%LMQ%other")
				for _, topics := range [][]string{nil, {"orders"}} {
					assert.Regexp(t, "^20 messages of %LMQ%user[^\n]*$", from.failToMove(to, migrate.Options{Topics: topics}))
					report, err := migrate.Export(t.Context(), from.endpoint(), io.Discard, migrate.Options{Topics: topics})
					require.ErrorIs(t, err, migrate.ErrIncomplete)
					assert.Regexp(t, "^20 messages of %LMQ%user[^\n]*$", strings.Join(report.Missing, "\n"))
				}
				assert.Equal(t, numbers(0, 20), from.readLight("g", "%LMQ%user"))
				assert.Regexp(t, "20 finished messages of light queues", from.moveTo(to).Warnings)
				from.deleteTopic("%LMQ%user")
				assert.Empty(t, from.moveTo(to).Warnings)
				from.export()
			})
		})
	}
}

func TestADeletedLightQueueDoesNotReturn(t *testing.T) {
	for name, pause := range map[string]time.Duration{"at once": 0, "later": time.Second} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				from, between, to := start(t, orders(2)), start(t, pocketmq.ClusterConfig{}), start(t, orders(1, "x", "y"))
				from.sendLight(0, 5, "%LMQ%gone", "%LMQ%again", "%LMQ%kept")
				time.Sleep(pause)
				from.deleteTopic("%LMQ%gone")
				from.deleteTopic("%LMQ%again")
				from.sendLight(5, 8, "%LMQ%again")
				assert.Len(t, from.readLight("g", "%LMQ%kept"), 5)
				from.sendLight(8, 9, "%LMQ%kept")
				report, err := migrate.Export(t.Context(), from.endpoint(), io.Discard, migrate.Options{})
				require.NoError(t, err)
				assert.Regexp(t, "an import adds them", report.Warnings)

				namespaced := between.endpoint()
				namespaced.Namespace = "dev"
				for _, sides := range [][2]pocketmq.AdminConfig{{from.endpoint(), namespaced}, {namespaced, to.endpoint()}} {
					_, err := migrate.Run(t.Context(), sides[0], sides[1], migrate.Options{})
					require.NoError(t, err)
				}
				assert.Len(t, to.stored("orders"), 9)
				assert.Empty(t, to.readLight("new", "%LMQ%gone"))
				assert.ElementsMatch(t, numbers(5, 8), to.readLight("new", "%LMQ%again"))
				assert.Equal(t, numbers(8, 9), to.readLight("g", "%LMQ%kept"))
			})
		})
	}
}

func TestALightQueueThatIsDeletedBetweenRunsIsNamed(t *testing.T) {
	bubble(t, func(t *testing.T) {
		from, to := start(t, orders(2)), start(t, pocketmq.ClusterConfig{})
		from.sendLight(0, 3, "%LMQ%left", "%LMQ%right")
		from.moveTo(to)
		from.deleteTopic("%LMQ%left")
		assert.Regexp(t, "^the deletion of %LMQ%left: .* 3 ", from.failToMove(to, migrate.Options{}))
		to.deleteTopic("%LMQ%left")
		assert.Empty(t, from.moveTo(to).Warnings)
		to.deleteTopic("%LMQ%right")
		assert.Regexp(t, "^3 messages of %LMQ%right", from.failToMove(to, migrate.Options{}))
	})
}

func TestLightQueuesMoveToANamespaceOfTheirOwnCluster(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := start(t, orders(1))
		c.sendLight(0, 3, "%LMQ%user")
		to := c.endpoint()
		to.Namespace = "new"
		for range 2 {
			report, err := migrate.Run(t.Context(), c.endpoint(), to, migrate.Options{})
			require.NoError(t, err)
			assert.Empty(t, report.Warnings)
		}
	})
}

func TestLightQueuesAreListedInPages(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := start(t, orders(1))
		for chunk := range slices.Chunk(numbers(0, 10_100), 500) {
			for i := range chunk {
				chunk[i] = "%LMQ%" + chunk[i]
			}
			c.sendLight(0, 1, chunk...)
		}
		c.deleteTopic("orders")
		report, err := migrate.Export(t.Context(), c.endpoint(), io.Discard, migrate.Options{})
		require.ErrorIs(t, err, migrate.ErrIncomplete)
		assert.Len(t, report.Missing, 10_100)
	})
}
