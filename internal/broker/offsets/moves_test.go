package offsets

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/disk/statefile"
)

func TestAMoveAppliesToEveryQueueInItsScope(t *testing.T) {
	m := newMoves()
	m.add(groupQueue{"g", "t", 1})
	m.add(allOf("", "u"))
	m.add(allOf("h", ""))
	for _, row := range []struct {
		at   groupQueue
		last int64
	}{{groupQueue{"g", "t", 1}, 1}, {groupQueue{"g", "t", 2}, 0}, {groupQueue{"g", "u", 7}, 2}, {groupQueue{"h", "u", 7}, 3}, {groupQueue{"h", "t", 1}, 3}, {groupQueue{"i", "t", 1}, 0}} {
		for known := range int64(4) {
			assert.Equal(t, known < row.last, m.since(row.at, known), "%v at %d", row.at, known)
		}
	}
}

func TestOldMovesAreForgottenAndCountForAll(t *testing.T) {
	m := newMoves()
	for i := range maxMoves + 1 {
		m.add(groupQueue{"g", fmt.Sprint(i), 0})
	}
	assert.LessOrEqual(t, len(m.last), maxMoves/2)
	assert.EqualValues(t, maxMoves+1, m.count)
	assert.True(t, m.since(groupQueue{"g", "never moved", 0}, m.floor-1))
	assert.False(t, m.since(groupQueue{"g", "never moved", 0}, m.floor))
	assert.False(t, m.since(groupQueue{"g", "0", 0}, m.floor))
	assert.True(t, m.since(groupQueue{"g", fmt.Sprint(maxMoves), 0}, m.floor))
}

func TestDeletionsShareAFixedNumberOfEntries(t *testing.T) {
	table := open(t, statefile.Options{})
	require.NoError(t, table.decode([]byte(`{"movedTable":{"old@":{"-1":1}},"moved":1}`)), "an entry by name, as earlier versions write it")
	for i := range 2000 {
		table.Set("g", fmt.Sprint(i), 0, 1)
		table.DeleteTopic(fmt.Sprint(i))
		table.DeleteGroup(fmt.Sprint(i))
	}
	assert.Len(t, table.moves.last, deletedSlots)
	assert.Empty(t, table.index)
	assert.True(t, table.moves.since(groupQueue{"g", "old", 0}, 0))
	assert.True(t, table.moves.since(groupQueue{"g", "1999", 0}, table.moves.count-2))
	assert.False(t, table.moves.since(groupQueue{"g", "1999", 0}, table.moves.count-1))
}

func TestTheMoveOfALightQueueWithoutAnOffsetJoinsItsSlot(t *testing.T) {
	table := open(t, statefile.Options{})
	deleted, consumed := groupQueue{"g", "%LMQ%deleted", 0}, groupQueue{"g", "%LMQ%consumed", 0}
	table.Set(consumed.group, consumed.topic, 0, 1)
	table.Decide(deleted.group, deleted.topic, 0)

	table.ExpireLightQueues(func(string, string) bool { return true })
	assert.NotContains(t, table.moves.last, deleted)
	assert.NotContains(t, table.index, allOf("", deleted.topic))
	assert.Contains(t, table.moves.last, consumed)
	assert.True(t, table.moves.since(deleted, 1), "a slave's earlier commit stays stale")
	assert.False(t, table.moves.since(deleted, 2))
}

func TestTheOffsetZeroOfALightQueueStaysUntilItsSubscriptionEnds(t *testing.T) {
	table := open(t, statefile.Options{})
	table.Set("ended", "%LMQ%q", 0, 0)
	table.Set("subscribed", "%LMQ%q", 0, 0)

	table.ExpireLightQueues(func(group, _ string) bool { return group == "ended" })
	_, hasOffset := table.Query("ended", "%LMQ%q", 0)
	assert.False(t, hasOffset)
	_, hasOffset = table.Query("subscribed", "%LMQ%q", 0)
	assert.True(t, hasOffset)
}

func TestMovesAndOwnOffsetsSurviveInTheFile(t *testing.T) {
	o := statefile.Options{File: filepath.Join(t.TempDir(), "offsets.json"), NoSync: true}
	table := open(t, o)
	table.Lead(3)
	table.Set("g", "t", 0, 60)
	table.DeleteTopic("u")
	table.Follow()
	table.Commit("g", "t", 0, 70)
	require.NoError(t, table.Persist())
	first := int64(3) << statefile.EpochShift
	assert.Equal(t, fmt.Sprintf(`{"offsetTable":{
"t@g":{"0":70}
},"movedTable":{
"@":{"%d":%d},
"t@g":{"0":%d}
},"moved":%d,"movedBefore":0,"ownTable":{
"t@g":{"0":%d}
},"stateVersion":3}`, slotOf(allOf("", "u")).queue, first+2, first+1, first+2, first+2), content(t, o.File))
	again := open(t, o)
	want, own := table.snapshot()
	got, same := again.snapshot()
	assert.Equal(t, want, got)
	assert.Equal(t, own, same)
}

// A number that a slave has seen is not reused.
func TestAnEpochNumbersItsMovesAboveThoseThatACrashHasLost(t *testing.T) {
	o := statefile.Options{File: filepath.Join(t.TempDir(), "offsets.json"), NoSync: true}
	table := open(t, o)
	table.Lead(1)
	table.Reset("g", "t", 0, 3)
	again := open(t, o)
	again.Lead(2)
	assert.Greater(t, again.Moves(), table.Export().Moved)
}

func TestMovesThatOvertookASnapshotStay(t *testing.T) {
	master, slave := open(t, statefile.Options{}), open(t, statefile.Options{})
	master.Lead(1)
	slave.Follow()
	for _, topic := range []string{"kept", "reset", "deleted"} {
		master.Commit("g", topic, 0, 5)
	}
	before, all := slave.Moves(), master.Export()
	master.Reset("g", "reset", 0, 2)
	master.Set("g", "new", 0, 1)
	master.DeleteTopic("deleted")
	slave.Apply(master.Unlogged())
	require.NoError(t, slave.Replace(all, nil, before))
	assert.Equal(t, master.Export(), slave.Export())
}
