package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/namesrv/brokerlist"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/protocol"
)

// startOrRemove is the remedy for a stopped broker group.
const startOrRemove = "start it, or use Admin.RemoveBroker if it is gone for good"

// StoppedBrokers returns the listed broker groups that are not in the routes, sorted.
func (a *Admin) StoppedBrokers(ctx context.Context) ([]string, error) {
	return unrouted(a.listGroups(ctx))
}

// unrouted is StoppedBrokers for a result of listGroups.
func unrouted(routed, stopped []protocol.BrokerData, err error) ([]string, error) {
	names := namesOf(stopped, func(name string) bool { return slices.ContainsFunc(routed, named(name)) })
	if errors.Is(err, protocol.ErrInvalidConfig) { // no broker of the cluster is registered
		err = nil
	}
	return names, err
}

// configured returns the stopped groups of listGroups, without those that are only a directory in a Cluster.
// Those get deferred changes, but fail no call.
func configured(stopped []protocol.BrokerData) []protocol.BrokerData {
	return slices.DeleteFunc(slices.Clone(stopped), func(b protocol.BrokerData) bool { return len(b.Addrs) == 0 })
}

// namesOf returns the names of broker groups, except those for which skip, if not nil, reports true.
func namesOf(groups []protocol.BrokerData, skip func(name string) bool) (names []string) {
	for _, b := range groups {
		if (skip == nil || !skip(b.BrokerName)) && !slices.Contains(names, b.BrokerName) {
			names = append(names, b.BrokerName)
		}
	}
	return names
}

func among(masters []master) func(name string) bool {
	return func(name string) bool {
		return slices.ContainsFunc(masters, func(m master) bool { return m.name == name })
	}
}

// withStopped adds the named broker groups that are missing, without members. The result is sorted.
func withStopped(groups []protocol.BrokerData, names []string) []protocol.BrokerData {
	for _, name := range names {
		if !slices.ContainsFunc(groups, named(name)) {
			groups = append(groups, protocol.BrokerData{BrokerName: name})
		}
	}
	slices.SortStableFunc(groups, func(a, b protocol.BrokerData) int { return cmp.Compare(a.BrokerName, b.BrokerName) })
	return groups
}

func isStopped(b protocol.BrokerData) bool { return len(b.Addrs) == 0 }

// absent returns the stopped broker groups that may have a topic. Only PocketMQ's name servers know them.
func (a *Admin) absent(ctx context.Context, topic string) ([]string, error) {
	if !lite.Topic(topic).HasRoute() {
		routed, stopped, err := a.listGroups(ctx)
		return unrouted(routed, configured(stopped), err)
	}
	ctx, cancel := a.limit(ctx)
	defer cancel()
	names, err := a.client.PossiblyAbsent(ctx, topic)
	if len(names) > 0 && a.cfg.Cluster != "" {
		_, own, err := a.listGroups(ctx)
		return namesOf(own, func(name string) bool { return !slices.Contains(names, name) }), err
	}
	return names, err
}

// requireRunning fails for a stopped one of groups.
func requireRunning(groups []protocol.BrokerData) error {
	if i := slices.IndexFunc(groups, isStopped); i >= 0 {
		return protocol.Tagged("broker group "+groups[i].BrokerName+" is stopped, and cannot take this change later; "+startOrRemove, protocol.ErrUnreachable)
	}
	return nil
}

// awaitCurrent waits until a master has applied its deferred changes. It precedes the read of settings
// that are written back, because a master whose disk refuses those changes serves its old settings.
func (a *Admin) awaitCurrent(ctx context.Context, m master) error {
	ctx, cancel := a.limit(ctx)
	defer cancel()
	for pause := client.FirstMasterPause; ; pause = min(2*pause, client.MaxMasterPause) {
		routed, stopped, err := a.listGroups(ctx)
		if i := slices.IndexFunc(routed, named(m.name)); i < 0 || !hasMaster(routed[i]) || !slices.ContainsFunc(stopped, named(m.name)) {
			return err
		}
		_, _ = client.Call(ctx, a.client, *m.addr, &protocol.CatchUpRequest{}) // or else it learns of them by registering
		if node.Sleep(ctx, pause) != nil {
			return fmt.Errorf("%s has yet to apply the changes that it has missed; its log has the reason: %w", m.name, protocol.ErrUnreachable)
		}
	}
}

// requireCopied fails if a master has yet to copy the settings of consumer groups from a stopped broker group.
// An update would replace those with the master's defaults.
func (a *Admin) requireCopied(ctx context.Context, m master) error {
	stopped, err := a.StoppedBrokers(ctx)
	if len(stopped) == 0 {
		return err
	}
	resp, err := callMaster(ctx, a, m, &protocol.GetBrokerConfigRequest{})
	if err != nil {
		return err
	}
	for name := range strings.SplitSeq(resp.Settings[brokerlist.KeyNotCopied], ";") {
		if slices.Contains(stopped, name) {
			return protocol.Tagged("broker group "+name+" is stopped, and may have other settings than the new "+m.name+"; "+startOrRemove,
				protocol.ErrUnreachable)
		}
	}
	return nil
}

// deferChange has one of the masters that have made a change store it for the other ones of stopped.
func (a *Admin) deferChange(ctx context.Context, changed []master, stopped []protocol.BrokerData, q protocol.Request, partial bool) error {
	names := namesOf(stopped, among(changed))
	if len(names) == 0 {
		return nil
	}
	change, _ := json.Marshal(brokerlist.NewChange(a.cfg.Namespace.Request(q), partial)) // its body is valid JSON
	var err error
	for _, m := range changed {
		if _, err = callMaster(ctx, a, m, &protocol.DeferChangeRequest{BrokerNames: names, Change: change}); err == nil {
			return nil
		}
	}
	return protocol.Tagged(fmt.Sprintf("broker group %s is stopped and would miss the change, which the others have (%v); %s, and repeat the change",
		strings.Join(names, ", "), err, startOrRemove), protocol.ErrUnreachable, err, errNotDeferred)
}

// deferToJoined follows deferChange for a change of the whole cluster. A broker group that has registered
// since known was read may have copied the former settings.
func (a *Admin) deferToJoined(ctx context.Context, changed []master, known []protocol.BrokerData, q protocol.Request, partial bool) error {
	routed, stopped, _ := a.listGroups(ctx) // no group registers without a name server
	all := append(routed, stopped...)
	i := slices.IndexFunc(all, named(changed[0].name))
	joined := slices.DeleteFunc(slices.Clone(all), func(b protocol.BrokerData) bool {
		return i < 0 || b.Cluster != all[i].Cluster || slices.ContainsFunc(known, named(b.BrokerName))
	})
	return evenIfOld(a.deferChange(ctx, changed, joined, q, partial))
}

var errNotDeferred = errors.New("not deferred")

// evenIfOld lets a creation succeed while a broker that cannot catch up is stopped.
func evenIfOld(err error) error {
	if errors.Is(err, errNotDeferred) && errors.Is(err, protocol.ErrNotSupported) {
		return nil
	}
	return err
}

// RemoveBroker removes a stopped broker group from the list of every name server. Of a running group
// it removes the stopped slaves.
func (a *Admin) RemoveBroker(ctx context.Context, name string) error {
	routed, _, err := a.listGroups(ctx)
	if err != nil && !errors.Is(err, protocol.ErrInvalidConfig) {
		return err
	}
	var running []string
	if i := slices.IndexFunc(routed, named(name)); i >= 0 {
		running = replicasOf(routed[i]).addrs
	}
	var found atomic.Bool
	err = a.client.EachNameServer(ctx, func(ctx context.Context, conn protocol.Conn) error {
		resp, err := protocol.Call(ctx, conn, &protocol.MergeBrokerListRequest{})
		if err != nil {
			return err
		}
		list, err := brokerlist.Decode(resp.List)
		removals := list.Remove(func(key string, e brokerlist.Entry) bool {
			stays := slices.Contains(running, e.Addr) || running != nil && (key == name || key == name+"/0")
			return brokerlist.GroupOf(key) == name && !stays && a.inCluster(protocol.BrokerData{Cluster: e.Cluster})
		})
		found.CompareAndSwap(false, len(removals) > 0 || list[name].Removed)
		if len(removals) > 0 {
			data, _ := removals.Encode() // smaller than the list
			_, err = protocol.Call(ctx, conn, &protocol.MergeBrokerListRequest{List: data, Durable: true})
		}
		return err
	})
	switch {
	case err != nil || found.Load():
		return err
	case running != nil:
		return protocol.Tagged("broker group "+name+" is running: stop all its members first", protocol.ErrIllegalOperation)
	}
	return protocol.Tagged(fmt.Sprintf("no name server lists a broker group %q", truncate.Name(name)), protocol.ErrNotFound)
}
