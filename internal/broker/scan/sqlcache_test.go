package scan

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestSQLIsCompiledAndLoggedOnce(t *testing.T) {
	var log strings.Builder
	c := newSQLCache(slog.New(slog.NewTextHandler(&log, nil)))
	for _, src := range []string{"a > 1", "a >", "a LIKE 'x'"} {
		assert.Zero(t, testing.AllocsPerRun(10, func() { _, _ = c.compile(src) }), src)
	}
	assert.Equal(t, 1, strings.Count(log.String(), "the end of an SQL filter is ignored"))
}

func TestSQLCacheIsBounded(t *testing.T) {
	c := newSQLCache(slog.New(slog.DiscardHandler))
	const size = 8<<10 - sqlEntryOverhead
	for i := range 300 {
		src := fmt.Sprintf("a=%*d", size-2, i)
		_, err := c.compile(src)
		require.NoError(t, err)
		require.NotNil(t, c.entries[src].expr)
	}
	_, err := c.compile(strings.Repeat("a", sqlCacheBytes))
	assert.Error(t, err)
	assert.Equal(t, 128, len(c.entries))
}
