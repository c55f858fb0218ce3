package migrate_test

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/migrate"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
)

// adjustable is a cluster for limitBodies.
func adjustable() pocketmq.ClusterConfig {
	return configured(pocketmq.BrokerConfig{UpdatableKeys: []string{"maxMessageSize"}})
}

func (c cluster) limitBodies(bytes int) {
	c.t.Helper()
	_, err := client.Call(c.t.Context(), c.connect(), c.Master("a").Addr(), &protocol.UpdateBrokerConfigRequest{Settings: fmt.Sprint("maxMessageSize=", bytes)})
	require.NoError(c.t, err)
}

// failToLoad returns what an incomplete import names.
func (c cluster) failToLoad(text string) []string {
	c.t.Helper()
	report, err := migrate.Import(c.t.Context(), c.endpoint(), strings.NewReader(text), migrate.ImportOptions{})
	require.ErrorIs(c.t, err, migrate.ErrIncomplete)
	return report.Missing
}

func TestARepeatedImportStoresOnlyTheRefusedLines(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c, text := start(t, adjustable()), ""
		for n := 1; n <= 30; n++ {
			body := "x"
			if 6 <= n && n <= 8 {
				body = strings.Repeat("x", 2000)
			}
			text += fmt.Sprintf(`{"topic":"orders","id":"ID%d","body":%q}`+"\n", n, body)
		}
		c.limitBodies(1000)
		require.Len(t, c.failToLoad(text), 3)
		c.limitBodies(4000)
		for _, copied := range []int64{3, 0} {
			assert.Equal(t, count(30, 30, copied), counts(t, c.load(text, migrate.ImportOptions{}), "orders").Messages)
			assert.Len(t, c.stored("orders"), 30)
		}
	})
}

// TestImportHistories imports parts of a file while the target refuses lines, loses responses, gains
// queues and compacts. After a last import it must have each line once, and each key its last value.
func TestImportHistories(t *testing.T) {
	testenv.Histories(t, testenv.Seeds(testenv.Random, testenv.Size(12, 300)), importHistory)
}

func importHistory(t *testing.T, rec *testenv.Run) {
	random := rand.New(rand.NewPCG(rec.Seed, 0))
	cfg := adjustable()
	cfg.CompactedTopics, cfg.Logger = map[string]int{"prices": 1}, rec.Logger()
	c := start(t, cfg)

	var lines, want []string
	prices, unique := make(map[string]string), random.IntN(2) == 0
	for n := range 1 + random.IntN(60) {
		id, body := n, fmt.Sprint(random.IntN(3), strings.Repeat("x", random.IntN(3)*600))
		if !unique { // a producer's retry repeats an ID
			id = random.IntN(n + 1)
		}
		fields := `"topic":"orders"`
		switch random.IntN(6) {
		case 0, 1:
			key := fmt.Sprint("key", random.IntN(3))
			fields, prices[key] = fmt.Sprintf(`"topic":"prices","keys":[%q]`, key), body
		case 2:
			fields += fmt.Sprintf(`,"deliverAt":%q`, time.Now().Add(time.Duration(random.IntN(120))*time.Second).Format(time.RFC3339))
			fallthrough
		default:
			want = append(want, fmt.Sprint("ID", id, " ", body))
		}
		lines = append(lines, fmt.Sprintf(`{%s,"id":"ID%d","body":%q}`+"\n", fields, id, body))
		rec.Op("line %d: %s, ID%d, body %.1s of %d bytes", n+1, fields, id, body, len(body))
	}
	text := strings.Join(lines, "")

	for queues, steps := 1, random.IntN(8); steps > 0; steps-- {
		part, fault := text, pocketmq.Fault{Code: protocol.CodeSendMessage, Delay: time.Duration(1+random.IntN(200)) * time.Millisecond}
		switch random.IntN(7) {
		case 0:
			part = text[:random.IntN(len(text))]
		case 1:
			if unique { // only its place in the input tells a line from another with its ID
				part = strings.Join(slices.DeleteFunc(slices.Clone(lines), func(string) bool { return random.IntN(2) == 0 }), "")
			}
		case 2:
			fault.DropReply = true
		case 3:
			fault.Err, fault.Times = protocol.Errorf(protocol.MessageIllegal, "refused"), 1+random.IntN(8)
		case 4:
			queues++
			rec.Op("raise the queues to %d", queues)
			require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "orders", ReadQueues: queues}))
		case 5:
			rec.Op("compact")
			require.NoError(t, c.Admin().Compact(t.Context(), "prices"))
		}
		limit, injected := 500*(1+random.IntN(3)), c.Inject(fault)
		c.limitBodies(limit)
		ctx, cancel := context.WithTimeout(t.Context(), time.Duration(random.IntN(5000))*time.Millisecond)
		_, err := migrate.Import(ctx, c.endpoint(), strings.NewReader(part), migrate.ImportOptions{})
		rec.Op("import %d of %d bytes with a limit of %d and %+v: %v", len(part), len(text), limit, fault, err)
		cancel()
		injected.Remove()
		time.Sleep(time.Duration(random.IntN(30)) * time.Second)
	}

	c.limitBodies(4000)
	assert.Empty(t, c.load(text, migrate.ImportOptions{}).Warnings)
	time.Sleep(time.Duration(random.IntN(60)) * time.Second)
	for _, topic := range c.load(text, migrate.ImportOptions{}).Topics {
		if topic.Topic == "orders" {
			assert.Zero(t, topic.Messages.Copied+topic.Scheduled.Copied)
		}
	}
	time.Sleep(3 * time.Minute)
	var got []string
	for _, m := range c.stored("orders") {
		got = append(got, m.MsgID+" "+string(m.Body))
	}
	assert.ElementsMatch(t, want, got)
	latest := make(map[string]string)
	for _, m := range c.stored("prices") {
		latest[m.Keys[0]] = string(m.Body)
	}
	assert.True(t, maps.Equal(prices, latest), "the table differs")
}

func TestImportRefusesABodyThatConsumersCannotDecompress(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := start(t, orders(1))
		line := func(size int) string { return `{"topic":"orders","body":"` + strings.Repeat("x", size) + "\"}\n" }
		missing := c.failToLoad(line(message.DefaultInflateLimit) + line(message.DefaultInflateLimit+1))
		require.Len(t, missing, 1)
		assert.Regexp(t, "in line 2: .*16777217 bytes", missing[0])
		got := c.consume(group("g"), time.Second)
		require.Len(t, got, 1)
		assert.Equal(t, message.DefaultInflateLimit, len(got[0]))
	})
}

func TestAReplayedDeadLetterIsAMessageOfItsNewTopic(t *testing.T) {
	for name, c := range map[string]struct {
		newIDs bool
		want   []string
	}{
		"new IDs":  {true, []string{"replay 0", "replay 1", "replay 2", "replay 3"}},
		"same IDs": {false, []string{"replay 2", "replay 3"}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				at := start(t, orders(1))
				at.send(0, 1)
				at.consume(pocketmq.ConsumerConfig{Group: "g", MaxReconsume: 1}, time.Minute, "0")
				at.load(at.export("%DLQ%g"), migrate.ImportOptions{Into: "replay", NewIDs: c.newIDs})
				if m := at.stored("replay")[0]; c.newIDs {
					assert.Empty(t, m.LastError())
					assert.Empty(t, m.Property(message.PropOriginMessageID))
				}
				var got []string
				member, err := at.StartConsumer(t.Context(), pocketmq.ConsumerConfig{
					Group: "h", MaxReconsume: 3, From: pocketmq.FromFirstOffset, Subscriptions: map[string]pocketmq.Filter{"replay": {}},
					Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error {
						got = append(got, fmt.Sprint(msgs[0].Topic, " ", msgs[0].ReconsumeTimes))
						return assert.AnError
					},
				})
				require.NoError(t, err)
				time.Sleep(10 * time.Minute)
				require.NoError(t, member.Close())
				assert.Equal(t, c.want, got)
				assert.Len(t, mqtest.DeadLetters(t, at.Cluster, "h"), 1)
			})
		})
	}
}
