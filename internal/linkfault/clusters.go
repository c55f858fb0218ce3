package linkfault

import (
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/protocol"
)

// Cluster is a cluster on a network. Through it, the network's clients learn of injected request faults.
type Cluster interface {
	// Loses reports whether a fault may lose a request or its response, or delay it by limit or more.
	Loses(caller string, q protocol.Info, limit time.Duration) bool
}

// Clusters returns the running clusters of the network. The slice is read-only.
func (r *Rules) Clusters() []Cluster {
	if list := r.clusters.Load(); list != nil {
		return *list
	}
	return nil
}

// SetRunning adds c to Clusters, or removes it.
func (r *Rules) SetRunning(c Cluster, running bool) {
	r.net.Update(func(func(string) string) {
		list := slices.DeleteFunc(slices.Clone(r.Clusters()), func(other Cluster) bool { return other == c })
		if running {
			list = append(list, c)
		}
		r.clusters.Store(&list)
	})
}
