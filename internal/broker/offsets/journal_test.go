package offsets

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestALargeTableReopensAsItWasPersisted(t *testing.T) {
	o := Options{File: filepath.Join(t.TempDir(), "offsets.json"), NoSync: true}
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
