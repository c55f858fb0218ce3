package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/protocol"
)

// Accounts returns the accounts and entries of the first broker that responds.
func (a *Admin) Accounts(ctx context.Context) ([]protocol.User, []protocol.ACLEntry, error) {
	addrs, err := a.accountBrokers(ctx)
	if err != nil {
		return nil, nil, err
	}
	brokers := &replicas{addrs: addrs}
	users, err := callReplicas(ctx, a, brokers, &protocol.ListUsersRequest{})
	if err != nil {
		return nil, nil, brokers.masterErr // the first of many like it
	}
	acls, err := callReplicas(ctx, a, brokers, &protocol.ListACLsRequest{})
	if err != nil {
		return nil, nil, err
	}
	slices.SortFunc(users.Users, func(a, b protocol.User) int { return strings.Compare(a.Name, b.Name) })
	return users.Users, acls.Entries, nil
}

// ChangeAccount sends a change to one broker of each server process. It continues after a failure,
// so that a repeated call reaches a process that has missed the change.
func (a *Admin) ChangeAccount(ctx context.Context, q protocol.RequestOf[protocol.ChangeAccountResponse]) error {
	if _, err := access.ParseEdit(q); err != nil {
		return invalid("%s", protocol.AsError(err).Remark)
	}
	addrs, err := a.accountBrokers(ctx)
	if err != nil {
		return err
	}
	if a.cfg.Preconditions && !slices.ContainsFunc(addrs, func(addr string) bool { return !a.deletesNothing(ctx, addr, q) }) {
		return protocol.Tagged("no broker has it: check the spelling in the list of accounts", protocol.ErrNotFound)
	}
	var changed []string
	var refusal error
	failures := make(map[string]error)
	for _, addr := range addrs {
		if slices.Contains(changed, addr) {
			continue
		}
		switch resp, err := Request(ctx, a, addr, q); {
		case err == nil:
			changed = append(append(changed, addr), resp.Addrs...)
		case errors.Is(err, protocol.ErrNoPermission), errors.Is(err, protocol.ErrNotSupported):
			refusal = cmp.Or(refusal, accountRefusal(err))
		default:
			failures[addr] = fmt.Errorf("broker at %s: %w", addr, err)
		}
	}
	errs := []error{refusal}
	for _, addr := range addrs {
		if !slices.Contains(changed, addr) {
			errs = append(errs, failures[addr])
		}
	}
	if err = errors.Join(errs...); err != nil && refusal == nil && changed != nil {
		return fmt.Errorf("%w; the other brokers have the change, so repeat it", err)
	}
	return err
}

// deletesNothing reports whether a request deletes something that a broker is known to lack. It would
// succeed, and a misspelled revocation would go unnoticed.
func (a *Admin) deletesNothing(ctx context.Context, addr string, request protocol.Request) bool {
	switch q := request.(type) {
	case *protocol.DeleteUserRequest:
		resp, err := Request(ctx, a, addr, &protocol.GetUserRequest{Name: q.Name})
		return err == nil && resp.User == nil
	case *protocol.DeleteACLRequest:
		resp, err := Request(ctx, a, addr, &protocol.GetACLRequest{Subject: q.Subject})
		_, name, _ := strings.Cut(q.Resource, ":") // only the type may differ in case
		return err == nil && q.Resource != "" && !slices.ContainsFunc(resp.Entries, func(e protocol.ACLEntry) bool {
			return e.Default == q.Default && strings.EqualFold(e.Resource, q.Resource) && strings.HasSuffix(e.Resource, name)
		})
	}
	return false
}

// accountBrokers returns the addresses of all masters and slaves of one cluster.
func (a *Admin) accountBrokers(ctx context.Context) (addrs []string, _ error) {
	groups, err := a.BrokerGroups(ctx)
	for _, g := range groups {
		addrs = append(addrs, replicasOf(g).addrs...)
	}
	if err != nil || len(addrs) == 0 {
		return nil, cmp.Or(err, errNoMasters())
	}
	return addrs, oneCluster(groups)
}

// accountRefusal adds the sentinel for PocketMQ's remark or RocketMQ's.
func accountRefusal(err error) error {
	switch remark := protocol.AsError(err).Remark; {
	case strings.HasPrefix(remark, access.RemarkExists), strings.HasPrefix(remark, "The user is existed"):
		return protocol.Tagged(err.Error(), err, ErrExists)
	case strings.HasPrefix(remark, access.RemarkNotFound), strings.Contains(remark, " is not exist"):
		return protocol.Tagged(err.Error(), err, protocol.ErrNotFound)
	}
	return err
}
