package node

import (
	"fmt"
	"log/slog"

	"github.com/pocketmq/pocketmq/internal/rocketmq/apache"
	"github.com/pocketmq/pocketmq/protocol"
)

// Env is the identity and the facilities that all parts of one broker share.
type Env struct {
	Cluster string
	Name    string // of the broker group
	ID      int64  // configured ID within the group; elections do not change it
	Log     *slog.Logger
	Watch   *Watch // nil outside a Cluster
	Tasks   *Tasks // end when the broker stops

	Policy   *apache.Policy
	Warnings *apache.Warnings
}

// Node returns the broker's node name.
func (e *Env) Node() string { return BrokerName(e.Name, e.ID) }

// BrokerName returns the node name of a broker, such as "broker-a/0".
func BrokerName(group string, id int64) string { return fmt.Sprintf("%s/%d", group, id) }

// Notify sends a one-way request to a client. It does not block.
func (e *Env) Notify(peer protocol.Handler, notice protocol.RequestOf[protocol.NoResponse]) {
	_, _ = peer.Handle(e.Tasks.Context(), notice) // notifications are best effort
}
