package pocketmq

import "github.com/pocketmq/pocketmq/internal/disk/lastrun"

// beginRun returns nil if there is no earlier run, or its clients may still reach this one: a custom
// Transport may wrap their network.
func (c *Cluster) beginRun() *lastrun.Run {
	if c.wire.ephemeral || c.network == nil {
		return nil
	}
	return c.network.runs.Begin(c.dir)
}

// expose records that clients in other processes may reach the cluster from now on.
func (c *Cluster) expose() {
	c.warnings.Embedded.Store(false)
	if c.network != nil {
		c.network.runs.Expose()
	}
}
