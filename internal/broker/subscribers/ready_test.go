package subscribers

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
)

func TestWildcardClientsShareAListThatOutlastsEachOfThem(t *testing.T) {
	var woken []Key
	table := New(func(k Key) { woken = append(woken, k) })
	a, b, queue := Key{Group: "G", ClientID: "a"}, Key{Group: "G", ClientID: "b"}, lite.Queue("T", "key")
	for _, k := range []Key{a, b} {
		table.Change(k, Conn{Settings: lite.Group{Parent: "T", Wildcard: true}}, nil, map[string]int64{Wildcard("T"): 0})
	}
	_, _ = table.Next(a, "") // the wildcard itself
	woken = nil
	table.Changed(Key{}, queue)
	assert.Equal(t, []Key{{Group: "G"}}, woken)

	taken, ok := table.Next(a, "")
	require.True(t, ok)
	_, ok = table.Next(b, "")
	assert.False(t, ok)
	table.Remove(func(k Key, _ Conn) bool { return k == a })
	table.Inspected(taken, 0)
	taken, _ = table.Next(b, "")
	assert.Equal(t, queue, taken.Queue)

	table.Remove(func(Key, Conn) bool { return true })
	assert.Empty(t, table.shared)
}
