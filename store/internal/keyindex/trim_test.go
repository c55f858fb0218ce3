package keyindex

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestTrimRemovesEntriesFromTheTableInMemory(t *testing.T) {
	x := &Index{TableEntries: DefaultTableEntries}
	for position := range int64(100) {
		x.Add(position, 1000+2*position, []uint32{uint32(position)})
	}
	require.NoError(t, x.Trim(98))
	assert.Equal(t, Span{Entries: 2, First: 98, Last: 99, FirstTime: 1196, LastTime: 1198}, x.table.Span)
	assert.Equal(t, [][]Entry{{{Hash: 98}, {Hash: 99, Position: 1, Time: 2}}}, x.table.Chunks())
}
