package main

import (
	"crypto/rand"
	"encoding/json"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/cli/command"
	"github.com/pocketmq/pocketmq/internal/cli/transfer"
)

// backUp runs the command, and returns its result and the messages of "orders" in the backup.
func (o *operator) backUp(groups ...string) (result transfer.BackupResult, messages int64) {
	dir := filepath.Join(o.TempDir(), "backup")
	got := o.runWith(o.Context(), nil, "backup", dir, "--json")
	require.Zero(o, got.code, got.err)
	assert.Contains(o, got.err, "(100%)\n")
	require.NoError(o, json.Unmarshal([]byte(got.out), &result))
	assert.Zero(o, o.runWith(o.Context(), nil, "inspect", dir).code)

	cfg := pocketmq.ClusterConfig{Dir: dir}
	for _, name := range groups {
		cfg.Groups = append(cfg.Groups, pocketmq.BrokerGroup{Name: name})
	}
	restored, err := pocketmq.StartCluster(o.Context(), cfg)
	require.NoError(o, err)
	defer restored.Close()
	stats, err := restored.Admin().TopicStats(o.Context(), "orders")
	require.NoError(o, err)
	for _, q := range stats {
		messages += q.MaxOffset
	}
	return result, messages
}

func TestBackupCopiesTheBrokersOfAllProcesses(t *testing.T) {
	operating(t, pocketmq.ClusterConfig{}, func(o *operator) {
		other, err := pocketmq.NewBroker(pocketmq.BrokerConfig{
			Name: "broker-c", Dir: o.TempDir(), NameServers: o.c.NameServerAddrs(), Transport: o.c.Transport(), Topics: map[string]int{"orders": 1},
		})
		require.NoError(o, err)
		require.NoError(o, other.Start(o.Context()))
		defer other.Close()
		p, err := o.c.StartProducer(o.Context(), pocketmq.ProducerConfig{})
		require.NoError(o, err)
		body := make([]byte, 1<<20) // more than one response for each broker
		_, _ = rand.Read(body)
		for range 3 {
			_, err := p.Send(o.Context(), &pocketmq.Message{Topic: "orders", Body: body})
			require.NoError(o, err)
		}

		groups := []string{"broker-a", "broker-b", "broker-c"}
		result, messages := o.backUp(groups...)
		assert.Equal(o, groups, result.Groups)
		assert.Greater(o, result.Bytes, int64(3<<20))
		assert.EqualValues(o, 3, messages)

		require.NoError(o, other.Close())
		dir := o.TempDir()
		assert.Contains(o, o.runWith(o.Context(), nil, "backup", dir).err, "broker-c has no running master")
		assert.Contains(o, o.runWith(o.Context(), nil, "backup", dir, "--skip-absent").out, "backed up broker-a, broker-b (")
	})
}

func TestBackupThatFailsIsMarked(t *testing.T) {
	operating(t, pocketmq.ClusterConfig{}, func(o *operator) {
		dir := o.TempDir()
		require.NoError(o, o.c.Kill("broker-b", 0))
		got := o.runWith(o.Context(), nil, "backup", dir)
		assert.Equal(o, command.ExitFailure, got.code)
		assert.Contains(o, got.err, "broker-b has no running master")
		assert.Contains(o, o.runWith(o.Context(), nil, "inspect", dir).err, "incomplete backup")
		o.fails("backup --namespace n unused", command.ExitUsage, "all namespaces")
		o.fails("backup .", command.ExitUsage, "not empty")
	})
}
