package scan

import (
	"log/slog"
	"strings"
	"sync"

	"github.com/pocketmq/pocketmq/internal/rocketmq/sql92"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
)

// The cache is limited by source text. A compiled expression is up to 100 times larger.
const (
	sqlCacheBytes    = 1 << 20
	sqlEntryOverhead = 32
)

// sqlCache holds compiled expressions and syntax errors by source text. When it is full
// it evicts random entries. It is safe for concurrent use.
type sqlCache struct {
	log *slog.Logger

	mu      sync.RWMutex // guards entries and bytes; a leaf
	entries map[string]compiled
	bytes   int
}

type compiled struct {
	expr *sql92.Expr
	err  error
}

func newSQLCache(log *slog.Logger) *sqlCache {
	return &sqlCache{log: log, entries: make(map[string]compiled)}
}

func (c *sqlCache) compile(src string) (*sql92.Expr, error) {
	if len(src) > sql92.MaxLength {
		return sql92.Compile(src) // fails at once; too large to keep
	}
	c.mu.RLock()
	entry, ok := c.entries[src]
	c.mu.RUnlock()
	if !ok {
		src = strings.Clone(src) // do not retain the request
		entry.expr, entry.err = sql92.Compile(src)
		if c.add(src, entry) && entry.err == nil && entry.expr.Trailing() != nil {
			c.log.Warn("the end of an SQL filter is ignored", "expression", truncate.Name(src), "reason", entry.expr.Trailing())
		}
	}
	return entry.expr, entry.err
}

// add reports whether the entry is new.
func (c *sqlCache) add(src string, entry compiled) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, ok := c.entries[src]; ok {
		return false
	}
	c.bytes += len(src) + sqlEntryOverhead
	for old := range c.entries {
		if c.bytes <= sqlCacheBytes {
			break
		}
		delete(c.entries, old)
		c.bytes -= len(old) + sqlEntryOverhead
	}
	c.entries[src] = entry
	return true
}
