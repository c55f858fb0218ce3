package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

// Account is an account as some brokers report it. pocketmq.AccountStatus documents OnlyAt.
type Account struct {
	protocol.User
	Entries []protocol.ACLEntry
	OnlyAt  []string
}

// Accounts queries all brokers, because each process has its own accounts. If some fail, it returns
// the accounts of the others with the first error.
func (a *Admin) Accounts(ctx context.Context) (all []Account, _ error) {
	addrs, err := a.accountBrokers(ctx)
	if err != nil {
		return nil, err
	}
	lists, errs := make([][]Account, len(addrs)), make([]error, len(addrs))
	_ = node.Each(addrs, func(addr string) error {
		i := slices.Index(addrs, addr)
		if lists[i], errs[i] = a.accountsAt(ctx, addr); errs[i] != nil {
			errs[i] = fmt.Errorf("broker at %s: %w", addr, errs[i])
		}
		return nil
	})
	index := make(map[string]int) // in all, by content
	for i, list := range lists {
		for _, account := range list {
			content := fmt.Sprintf("%#v", account)
			if _, known := index[content]; !known {
				index[content], all = len(all), append(all, account)
			}
			at := &all[index[content]].OnlyAt
			if *at = append(*at, addrs[i]); len(*at) == len(addrs) {
				*at = nil
			}
		}
	}
	slices.SortStableFunc(all, func(a, b Account) int { return strings.Compare(a.Name, b.Name) })
	return all, cmp.Or(errs...)
}

func (a *Admin) accountsAt(ctx context.Context, addr string) (list []Account, _ error) {
	users, err := Request(ctx, a, addr, &protocol.ListUsersRequest{})
	if err != nil {
		return nil, err
	}
	acls, err := Request(ctx, a, addr, &protocol.ListACLsRequest{})
	if err != nil {
		return nil, err
	}
	bySubject := make(map[string][]protocol.ACLEntry)
	for _, e := range acls.Entries {
		bySubject[e.Subject] = append(bySubject[e.Subject], e)
	}
	for _, u := range users.Users {
		list = append(list, Account{User: u, Entries: bySubject[access.SubjectPrefix+u.Name]})
	}
	return list, nil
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
	routed, stopped, err := a.listGroups(ctx) // the change may lock the caller out
	if err != nil {
		return err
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
	switch err = errors.Join(errs...); {
	case err == nil:
		return a.reachOthers(ctx, q, changed, routed, stopped)
	case changed == nil:
		return err
	case refusal != nil:
		return fmt.Errorf("%w; but it was applied at %s, whose accounts differed: list the accounts", err,
			strings.Join(slices.Compact(slices.Sorted(slices.Values(changed))), ", "))
	}
	return fmt.Errorf("%w; the other brokers have the change, so repeat it", err)
}

// reachOthers follows a change at some addresses. Their brokers have deferred it for stopped ones, except for
// a secret key. A broker that has registered meanwhile gets it now.
func (a *Admin) reachOthers(ctx context.Context, q protocol.RequestOf[protocol.ChangeAccountResponse], changed []string,
	routed, stopped []protocol.BrokerData) (err error) {
	if routedNow, stoppedNow, listErr := a.listGroups(ctx); !errors.Is(listErr, protocol.ErrAccessDenied) {
		routed = routedNow
		stopped = stoppedNow
		err = listErr
	}
	for _, g := range routed {
		for _, addr := range g.Addrs {
			if !slices.Contains(changed, addr) {
				changed = append(changed, addr)
				if _, failure := Request(ctx, a, addr, q); failure != nil && !errors.Is(accountRefusal(failure), protocol.ErrNotFound) {
					err = fmt.Errorf("broker at %s: %w; the other brokers have the change, so repeat it", addr, failure)
				}
			}
		}
	}
	update, _ := q.(*protocol.UpdateUserRequest)
	for _, b := range configured(stopped) {
		if hasSecret := q.Info().Code == protocol.CodeCreateUser || update != nil && !update.Secret.IsZero(); hasSecret &&
			len(routed) > 0 && b.Cluster == routed[0].Cluster && !slices.Contains(changed, b.Addrs[protocol.MasterID]) {
			return protocol.Tagged("broker group "+b.BrokerName+" is stopped, and a secret key cannot wait for it at the name servers; "+
				"the other brokers have the change, so repeat it when that group runs", protocol.ErrUnreachable)
		}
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
		addrs = append(addrs, slices.DeleteFunc(replicasOf(g).addrs, func(addr string) bool { return slices.Contains(addrs, addr) })...)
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
