package main

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

// This entry of docs/troubleshooting.md needs an SQL driver. The tests of the others are in the main module.
func TestTroubleARowStaysInTheOutbox(t *testing.T) {
	const title = "A row stays in the outbox"
	page, err := os.ReadFile("../../docs/troubleshooting.md")
	require.NoError(t, err)
	_, entry, _ := strings.Cut(string(page), "\n## "+title+"\n")
	entry, _, _ = strings.Cut(entry, "\n## ")
	_, query, _ := strings.Cut(entry, "```sql\n")
	query, _, _ = strings.Cut(query, "```")

	brokers := []pocketmq.BrokerGroup{{Name: "broker-a", Config: pocketmq.BrokerConfig{DisableAutoCreateTopic: true}}}
	withOutbox(t, pocketmq.ClusterConfig{Groups: brokers}, func(b *box) {
		b.commit(&pocketmq.Message{Topic: "mail", Body: []byte("x")})
		time.Sleep(500 * time.Millisecond)
		_, warning, found := strings.Cut(b.log.String(), " level=")
		require.True(b, found)
		assert.Contains(b, strings.Join(strings.Fields(entry), " "), "level="+strings.TrimSpace(warning))

		var id, attempts int
		var message, lastError string
		require.NoError(b, b.db.QueryRow(query).Scan(&id, &message, &attempts, &lastError))
		assert.Equal(b, 1, attempts)
		assert.Contains(b, lastError, "no route")

		require.NoError(b, b.cluster.Admin().CreateTopic(b.Context(), pocketmq.TopicConfig{Name: "mail"}))
		time.Sleep(30 * time.Second)
		assert.Empty(b, column(b.TB, b.db, `SELECT id FROM pocketmq_outbox`))
	})
}
