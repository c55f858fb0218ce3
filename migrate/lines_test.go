package migrate_test

import (
	"bytes"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/migrate"
	"github.com/pocketmq/pocketmq/mqtest"
)

func (c cluster) export(topics ...string) string {
	c.t.Helper()
	var out strings.Builder
	_, err := migrate.Export(c.t.Context(), c.endpoint(), &out, migrate.Options{Topics: topics})
	require.NoError(c.t, err)
	return out.String()
}

func (c cluster) load(text string, opts migrate.ImportOptions) *migrate.Report {
	c.t.Helper()
	report, err := migrate.Import(c.t.Context(), c.endpoint(), strings.NewReader(text), opts)
	require.NoError(c.t, err)
	return report
}

func TestExportAndImportKeepMessagesAndResume(t *testing.T) {
	bubble(t, func(t *testing.T) {
		from, to := start(t, orders(2, "a", "b")), start(t, pocketmq.ClusterConfig{})
		from.send(0, 20)
		from.consume(pocketmq.ConsumerConfig{Group: "g", MaxReconsume: 1}, 25*time.Second, "3")
		from.publish(timer("timer", time.Hour), &pocketmq.Message{
			Topic: "orders", Tag: "paid", Keys: []string{"k1", "k2"}, Flag: 5, Properties: map[string]string{"city": "Köln <\n>"},
			Body: bytes.Repeat([]byte{0xFF, 0}, 5000),
		})
		text := from.export()
		require.Equal(t, 23, strings.Count(text, "\n"))

		dry := to.load(text, migrate.ImportOptions{Options: migrate.Options{DryRun: true}})
		assert.Equal(t, migrate.TopicCounts{Topic: "orders", Messages: count(21, 0, 21), Scheduled: count(1, 0, 1)}, counts(t, dry, "orders"))
		_, err := migrate.Import(t.Context(), to.endpoint(), strings.NewReader(text[:len(text)/5]), migrate.ImportOptions{})
		require.ErrorContains(t, err, "truncated")
		stored := int64(len(to.stored("orders")))
		require.NotZero(t, stored)
		assert.Equal(t, migrate.TopicCounts{Topic: "orders", Messages: count(21, 21, 21-stored), Scheduled: count(1, 1, 1)}, counts(t, to.load(text, migrate.ImportOptions{}), "orders"))
		assert.Equal(t, from.contents("orders"), to.contents("orders"))
		assert.Equal(t, from.contents("%DLQ%g"), to.contents("%DLQ%g"))
		assert.Len(t, mqtest.Scheduled(t, to.Cluster), 1)

		time.Sleep(2 * time.Hour)
		to.load(text, migrate.ImportOptions{})
		to.load(from.export(), migrate.ImportOptions{})
		assert.Len(t, to.stored("orders"), 22, "the timer has fired at both sides")

		replay := migrate.ImportOptions{Options: migrate.Options{Topics: []string{"orders"}}, Into: "replay", NewIDs: true}
		to.load(text, replay)
		to.load(text, replay)
		assert.Len(t, to.stored("replay"), 44)
	})
}

func TestImportIntoOtherQueuesKeepsEachKeyWhereProducersSendIt(t *testing.T) {
	bubble(t, func(t *testing.T) {
		from, to, direct := start(t, orders(4)), start(t, orders(3)), start(t, orders(3))
		from.send(0, 20)
		direct.send(0, 20)
		to.load(from.export("orders"), migrate.ImportOptions{})
		byQueue := func(c cluster) map[int][]string {
			all := make(map[int][]string)
			for _, m := range c.stored("orders") {
				all[m.Queue.QueueID] = append(all[m.Queue.QueueID], string(m.Body))
			}
			return all
		}
		assert.Equal(t, byQueue(direct), byQueue(to))
	})
}

func TestABadLineIsReportedWithItsNumber(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := start(t, orders(1))
		const good = "\uFEFF" + `{"topic":"orders","id":"A","born":"2026-01-31 15:30:00.5+0100","body":"x"}` + "\r\n \r\n"
		for bad, want := range map[string]string{
			`orders,x`:                                                     "not a JSON object",
			`{"topic":"orders","body":"x"`:                                 "does not end",
			`{"topic":"orders","body":"x"},`:                               "text follows",
			`{"topic":"orders","bdy":"x"}`:                                 `unknown field "bdy"`,
			`{"topic":"orders","body":{}}`:                                 "field body cannot be the JSON object",
			`{"topic":"orders"}`:                                           "no body",
			`{"body":"x"}`:                                                 "topic name is empty",
			`{"topic":"TBW102","body":"x"}`:                                "system topic",
			"{\"body\":\"\xE9\"}":                                          "not UTF-8",
			"\xFF\xFE{\x00":                                                "UTF-16",
			`{"topic":"orders","bodyBase64":"?"}`:                          "bodyBase64",
			`{"topic":"orders","body":"x","born":"today"}`:                 `the time "today"`,
			`{"topic":"orders","body":"x","slot":2,"slots":2}`:             "slot 2 of 2",
			`{"topic":"orders","body":"x","properties":{"DELAY":"1"}}`:     "DELAY",
			`{"topic":"orders","body":"x","reserved":{"TRAN_MSG":"true"}}`: "TRAN_MSG",
		} {
			_, err := migrate.Import(t.Context(), c.endpoint(), strings.NewReader(good+bad+"\n"), migrate.ImportOptions{})
			assert.ErrorIs(t, err, pocketmq.ErrIllegalMessage, bad)
			assert.ErrorContains(t, err, "line 3: ", bad)
			assert.ErrorContains(t, err, want, bad)
		}
		assert.Equal(t, []string{"x"}, bodies(c.stored("orders")))
		assert.Equal(t, time.Date(2026, 1, 31, 14, 30, 0, 5e8, time.UTC), c.stored("orders")[0].BornTime.UTC())

		_, err := migrate.Import(t.Context(), c.endpoint(), io.MultiReader(strings.NewReader(good), iotest.ErrReader(io.ErrClosedPipe)), migrate.ImportOptions{})
		assert.ErrorIs(t, err, io.ErrClosedPipe)
	})
}

func TestImportPassesARefusedLineAgain(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := start(t, orders(1))
		const text = `{"topic":"orders","id":"A","body":"a"}
{"topic":"orders","id":"B","body":"b","reserved":{"INNER_MULTI_DISPATCH":"no light queue"}}
{"topic":"orders","id":"C","body":"c"}`
		for range 2 {
			report, err := migrate.Import(t.Context(), c.endpoint(), strings.NewReader(text), migrate.ImportOptions{})
			require.ErrorIs(t, err, migrate.ErrIncomplete)
			assert.Regexp(t, "^message B of topic orders in line 2: ", report.Missing[0])
			assert.Equal(t, []string{"a", "c"}, bodies(c.stored("orders")))
		}
	})
}

func TestAnExportCannotControlTheTerminal(t *testing.T) {
	bubble(t, func(t *testing.T) {
		const hostile = "订单 \x1b[2J\u009b\u202e\x7f\U000e0001"
		from, to := start(t, orders(1, "a")), start(t, pocketmq.ClusterConfig{})
		from.publish(&pocketmq.Message{Topic: "orders", Tag: hostile, Properties: map[string]string{"p": hostile}, Body: []byte(hostile)})
		text := from.export()
		assert.False(t, strings.ContainsAny(text, "\x1b\u009b\u202e\x7f\U000e0001"), "%q", text)
		assert.Contains(t, text, "订单")

		to.load(text, migrate.ImportOptions{})
		assert.Equal(t, from.contents("orders"), to.contents("orders"))
	})
}
