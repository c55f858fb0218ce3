package pocketmq

import (
	"time"

	"github.com/pocketmq/pocketmq/internal/faultinject/faulttarget"
	"github.com/pocketmq/pocketmq/protocol"
)

// injectedLoss returns produce.Config.InjectedLoss for a producer on t. A custom Transport does not
// know its clusters, so only the one that has started the producer counts. own may be nil.
func injectedLoss(t Transport, clientID string, own *wiring) func(protocol.Info, time.Duration) bool {
	network := networkOf(t)
	if network == nil {
		return func(q protocol.Info, left time.Duration) bool { return own != nil && own.Loses(clientID, q, left) }
	}
	return func(q protocol.Info, left time.Duration) bool {
		lost := network.rules.Current().Silences(faulttarget.Node{Name: clientID})
		for _, cluster := range network.rules.Clusters() {
			lost = lost || cluster.Loses(clientID, q, left)
		}
		return lost
	}
}

// Loses implements linkfault.Cluster.
func (w *wiring) Loses(caller string, q protocol.Info, limit time.Duration) bool {
	return w.faults.Loses(caller, q, limit) || w.chaos.Spec().WithholdsResponses()
}

// announce tells the clients on the cluster's network whether it runs.
func (c *Cluster) announce(running bool) {
	if network := networkOf(c.cfg.Transport); network != nil {
		network.rules.SetRunning(&c.wire, running)
	}
}
