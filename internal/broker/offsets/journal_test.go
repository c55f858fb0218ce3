package offsets

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/disk/statefile"
)

func TestALargeTableReopensAsItWasPersisted(t *testing.T) {
	o := statefile.Options{File: filepath.Join(t.TempDir(), "offsets.json"), NoSync: true}
	table, err := Open(o)
	require.NoError(t, err)
	name := func(i int) string { return fmt.Sprintf("%0100d", i) }
	for i := range 144 {
		table.Commit(name(i/12), name(i%12), 0, 1)
	}
	same := func() {
		again, err := Open(o)
		require.NoError(t, err)
		require.Equal(t, string(encode(table.snapshot())), string(encode(again.snapshot())))
	}
	r := rand.New(rand.NewPCG(1, 2))
	for i := range 60 {
		group, topic := name(r.IntN(12)), name(r.IntN(12))
		switch {
		case i%30 == 9:
			table.DeleteTopic(topic)
		case i%30 == 19:
			table.DeleteGroup(group)
		case i%3 == 0:
			table.Reset(group, topic, 0, int64(i))
		case i%3 == 1:
			table.Drop(group, topic, 0)
		default:
			table.Commit(group, topic, r.IntN(2), int64(i))
		}
		require.NoError(t, table.Persist())
		same()
	}
	require.FileExists(t, o.File+".journal")
	require.NoError(t, table.Compact())
	require.NoFileExists(t, o.File+".journal")
	same()
}

func TestTheJournalAndTheIndexFollowEveryOperation(t *testing.T) {
	name := func(i int) string { return fmt.Sprintf("%0100d", i) }
	var tables [2]*Table
	var files [2]statefile.Options
	for i := range tables {
		files[i] = statefile.Options{File: filepath.Join(t.TempDir(), "offsets.json"), NoSync: true}
		var err error
		tables[i], err = Open(files[i])
		require.NoError(t, err)
		for n := range 60 { // enough for a journal
			tables[i].Commit(name(10+n), name(10), 0, 1)
		}
	}
	master, slave := tables[0], tables[1]
	slave.Follow()
	r := rand.New(rand.NewPCG(3, 4))
	for step := range 250 {
		group, topic, offset, side := name(r.IntN(2)), name(r.IntN(2)), r.Int64N(100), r.IntN(2)
		either := tables[side]
		operations := []func(){
			func() { either.Commit(group, topic, 0, offset) },
			func() { slave.Commit(group, topic, 0, offset) },
			func() { either.Advance(group, topic, 0, offset) },
			func() { either.TakeReset(group, topic, 0) },
			func() { either.Started(group, topic, 0) },
			func() { either.Drop(group, topic, 0) },
			func() { either.Clamp(func(string, int) int64 { return offset + 1 }) },
			func() { master.Reset(group, topic, 0, offset) },
			func() { master.Set(group, topic, 0, offset) },
			func() { master.Restart(group, topic, 0) },
			func() { master.Decide(group, topic, 0) },
			func() { master.Decide(group, "%LMQ%"+topic, 0) },
			func() { either.ExpireLightQueues(func(string, string) bool { return true }) },
			func() { either.DeleteTopic(topic) },
			func() { either.DeleteGroup(group) },
			func() { slave.Lead(0); slave.Follow() },
			func() { moves := master.Unlogged(); slave.Apply(moves); master.Logged(moves) },
			func() { all, _ := master.snapshot(); require.NoError(t, slave.Replace(all, nil, slave.Moves())) },
			func() {
				own := slave.Own()
				_, err := master.Merge(own, func(string, int) int64 { return 100 })
				require.NoError(t, err)
				slave.Given(own)
			},
		}
		operations[r.IntN(len(operations))]()
		for i, table := range tables {
			if !table.dirty.Load() && step%10 > 0 {
				continue
			}
			require.NoError(t, table.Persist())
			again, err := Open(files[i])
			require.NoError(t, err)
			require.Equal(t, string(encode(table.snapshot())), string(encode(again.snapshot())), "step %d", step)
			require.True(t, reflect.DeepEqual(again.index, table.index), "index at step %d", step)
		}
	}
}

func TestSavingVisitsOnlyChangedKeys(t *testing.T) {
	table, err := Open(statefile.Options{File: filepath.Join(t.TempDir(), "offsets.json"), NoSync: true})
	require.NoError(t, err)
	for i := range 1000 {
		table.Commit("g", fmt.Sprint("T", i), 0, 1)
	}
	require.NoError(t, table.Persist())
	table.Commit("g", "T1", 0, 2)
	table.Commit("g", "T2", 0, 1) // as before
	table.DeleteTopic("T3")
	require.Equal(t, map[groupQueue]struct{}{{"g", "T1", 0}: {}, {"g", "T3", 0}: {}, slotOf(allOf("", "T3")): {}}, table.unsaved.keys)
}
