package admin

import (
	"context"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

func (h *Handlers) handleConfig(mux node.Mux) {
	node.Handle(mux, h.getBrokerConfig, access.Account, node.NoLease)
	node.Handle(mux, h.updateBrokerConfig, access.Admin, node.NoLease)
}

func (h *Handlers) getBrokerConfig(context.Context, *node.Session, *protocol.GetBrokerConfigRequest) (*protocol.GetBrokerConfigResponse, error) {
	return &protocol.GetBrokerConfigResponse{Settings: h.Settings.Values()}, nil
}

// updateBrokerConfig changes settings of this broker only.
//
// Differs: RocketMQ accepts any key, also one without effect, and rewrites its file.
func (h *Handlers) updateBrokerConfig(
	ctx context.Context, session *node.Session, q *protocol.UpdateBrokerConfigRequest,
) (*protocol.UpdateBrokerConfigResponse, error) {
	changed, err := h.Settings.Update(ctx, q.Settings)
	if err != nil {
		return nil, err
	}
	if len(changed) > 0 {
		h.Env.Log.Warn("settings changed until the next start", "settings", changed, "by", session.Remote)
	}
	return &protocol.UpdateBrokerConfigResponse{}, nil
}
