package admin

import (
	"context"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

// Accounts belong to the process, so every broker serves these requests in any role.
func (h *Handlers) handleAccounts(mux node.Mux) {
	handleAccountChange[protocol.CreateUserRequest](h, mux)
	handleAccountChange[protocol.UpdateUserRequest](h, mux)
	handleAccountChange[protocol.DeleteUserRequest](h, mux)
	handleAccountChange[protocol.CreateACLRequest](h, mux)
	handleAccountChange[protocol.UpdateACLRequest](h, mux)
	handleAccountChange[protocol.DeleteACLRequest](h, mux)
	node.Handle(mux, h.getUser, access.Admin, node.NoLease)
	node.Handle(mux, h.listUsers, access.Admin, node.NoLease)
	node.Handle(mux, h.getACL, access.Admin, node.NoLease)
	node.Handle(mux, h.listACLs, access.Admin, node.NoLease)
}

func handleAccountChange[Q any, P interface {
	*Q
	protocol.RequestOf[protocol.ChangeAccountResponse]
}](h *Handlers, mux node.Mux) {
	node.Handle(mux, func(ctx context.Context, session *node.Session, q P) (*protocol.ChangeAccountResponse, error) {
		caller := session.Identify(ctx)
		changed, err := h.Accounts.Change(ctx, caller, q)
		if err != nil {
			return nil, err
		}
		if changed != "" {
			h.Env.Log.Info("account changed", "account", changed, "request", q.Info().Code, "by", caller.Name(), "remote", session.Remote)
		}
		return &protocol.ChangeAccountResponse{Addrs: h.Access.Brokers()}, nil
	}, access.ChangeAccount, node.NoLease)
}

func (h *Handlers) getUser(_ context.Context, _ *node.Session, q *protocol.GetUserRequest) (*protocol.GetUserResponse, error) {
	return h.Access.User(q)
}

func (h *Handlers) listUsers(_ context.Context, _ *node.Session, q *protocol.ListUsersRequest) (*protocol.ListUsersResponse, error) {
	return &protocol.ListUsersResponse{Users: h.Access.Users(q)}, nil
}

func (h *Handlers) getACL(_ context.Context, _ *node.Session, q *protocol.GetACLRequest) (*protocol.ListACLsResponse, error) {
	return h.Access.ACL(q)
}

func (h *Handlers) listACLs(_ context.Context, _ *node.Session, q *protocol.ListACLsRequest) (*protocol.ListACLsResponse, error) {
	return &protocol.ListACLsResponse{Entries: h.Access.Entries(q)}, nil
}
