package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/protocol"
)

// master is a broker group and the address of its master, which callMaster updates. Not safe
// for concurrent use.
type master struct {
	name string
	addr *string
}

// masterResult is the result of a call to one master.
type masterResult[T any] struct {
	from  master
	value T
}

// updateAll sends q to every master with callMaster, and defers it for the stopped broker groups.
func updateAll[R any](ctx context.Context, a *Admin, q protocol.RequestOf[R]) error {
	masters, stopped, err := a.reach(ctx, nil)
	if err != nil {
		return err
	}
	_, err = onMasters(ctx, masters, func(ctx context.Context, m master) (*R, error) { return callMaster(ctx, a, m, q) })
	if err != nil {
		return err
	}
	if err := a.deferChange(ctx, masters, stopped, q, false); err != nil {
		return err
	}
	return a.deferToJoined(ctx, masters, stopped, q, false)
}

// onAllMasters is onMasters for every registered master.
func onAllMasters[T any](ctx context.Context, a *Admin, call func(context.Context, master) (T, error)) ([]masterResult[T], error) {
	groups, err := a.groupsToQuery(ctx)
	if err != nil {
		return nil, err
	}
	masters, err := mastersOf(groups, nil)
	if err != nil {
		return nil, err
	}
	return onMasters(ctx, masters, call)
}

// onEveryGroup is onMasters for the broker groups of a topic, or with "" for all. One without a master adds an error.
func onEveryGroup[T any](ctx context.Context, a *Admin, topic string, call func(context.Context, master) (T, error)) ([]masterResult[T], error) {
	if topic != "" {
		return onTopicMasters(ctx, a, topic, call)
	}
	groups, err := a.everyGroup(ctx)
	if err != nil || len(groups) == 0 {
		return nil, cmp.Or(err, errNoMasters())
	}
	return onGroupMasters(ctx, groups, call)
}

// onTopicMasters is onMasters for the broker groups of a topic, sorted by name. A group
// without a master adds an error.
func onTopicMasters[T any](ctx context.Context, a *Admin, topic string, call func(context.Context, master) (T, error)) ([]masterResult[T], error) {
	groups, err := a.awaitMasters(ctx, forQuery, nil, func() ([]protocol.BrokerData, error) { return a.topicGroups(ctx, topic) })
	if err != nil {
		return nil, err
	}
	return onGroupMasters(ctx, groups, call)
}

// changeTopicMasters is onTopicMasters for a change, which must stay within one cluster.
func changeTopicMasters[T any](ctx context.Context, a *Admin, topic string, call func(context.Context, master) (T, error)) ([]masterResult[T], error) {
	groups, err := a.TopicGroupsToChange(ctx, topic)
	if err != nil {
		return nil, err
	}
	return onGroupMasters(ctx, groups, call)
}

// onGroupMasters is onMasters for the masters of groups. A group without one adds an error.
func onGroupMasters[T any](ctx context.Context, groups []protocol.BrokerData, call func(context.Context, master) (T, error)) ([]masterResult[T], error) {
	var masters []master
	var missing []error
	for _, b := range groups {
		if addr, ok := b.Addrs[protocol.MasterID]; ok {
			masters = append(masters, master{b.BrokerName, &addr})
		} else {
			missing = append(missing, errNoMaster(b.BrokerName))
		}
	}
	results, err := onMasters(ctx, masters, call)
	return results, errors.Join(append(missing, err)...)
}

// onMasters runs call for all masters concurrently. It returns a result for each, in
// order, even after a failure. The error names the masters that failed.
func onMasters[T any](ctx context.Context, masters []master, call func(context.Context, master) (T, error)) ([]masterResult[T], error) {
	results := make([]masterResult[T], len(masters))
	errs := make([]error, len(masters))
	var wg sync.WaitGroup
	for i, m := range masters {
		wg.Go(func() {
			value, err := call(ctx, m)
			results[i] = masterResult[T]{m, value}
			if err != nil && !strings.Contains(err.Error(), m.name) {
				err = fmt.Errorf("%s: %w", m.name, err)
			}
			errs[i] = err
		})
	}
	wg.Wait()
	return results, errors.Join(errs...)
}

// replicas are the members of a broker group that a query may still try, master first.
// Not safe for concurrent use.
type replicas struct {
	name      string
	addrs     []string
	masterErr error // why addrs[0] is not the master
}

func replicasOf(b protocol.BrokerData) *replicas {
	r := &replicas{name: b.BrokerName}
	for _, id := range slices.Sorted(maps.Keys(b.Addrs)) {
		r.addrs = append(r.addrs, b.Addrs[id])
	}
	if _, ok := b.Addrs[protocol.MasterID]; !ok {
		r.masterErr = errNoMaster(b.BrokerName)
	}
	return r
}

// onReplicas is onMasters for a query that a slave may serve.
func onReplicas[T any](ctx context.Context, groups []protocol.BrokerData, call func(*replicas) (T, error)) ([]masterResult[T], error) {
	var targets []master
	members := make(map[string]*replicas)
	for _, b := range groups {
		targets, members[b.BrokerName] = append(targets, master{name: b.BrokerName}), replicasOf(b)
	}
	return onMasters(ctx, targets, func(_ context.Context, m master) (T, error) { return call(members[m.name]) })
}

// callReplicas sends a query to the first member that responds with a result or with
// ErrNotFound. Each gets an equal share of the remaining time.
func callReplicas[R any](ctx context.Context, a *Admin, r *replicas, q protocol.RequestOf[R]) (*R, error) {
	ctx, cancel := a.limit(ctx)
	defer cancel()
	var errs []error
	for ; len(r.addrs) > 0; r.addrs = r.addrs[1:] {
		share, cancel := withShare(ctx, len(r.addrs))
		resp, err := client.Call(share, a.client, r.addrs[0], q)
		cancel()
		if err == nil || errors.Is(err, protocol.ErrNotFound) {
			return resp, err
		}
		errs = append(errs, err)
		if r.masterErr == nil {
			r.masterErr = err
		}
	}
	if len(errs) == 0 {
		return nil, r.masterErr
	}
	return nil, errors.Join(errs...)
}
