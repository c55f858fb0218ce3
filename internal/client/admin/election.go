package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

// masterCheck is how often a call without a response checks for a new master. It also limits a probe.
const masterCheck = time.Second

// purpose decides what happens when a broker group stays without a master.
type purpose bool

const (
	forQuery  purpose = false // the other groups are queried
	forChange purpose = true  // nothing is changed
)

func hasMaster(b protocol.BrokerData) bool { return b.Addrs[protocol.MasterID] != "" }

// awaitMasters repeats list until the groups named, or all, have ended their elections. A change
// also waits for any group without which it cannot be made. A query keeps a fifth of its time.
func (a *Admin) awaitMasters(ctx context.Context, why purpose, names []string, list func() ([]protocol.BrokerData, error)) ([]protocol.BrokerData, error) {
	ctx, cancel := a.limit(ctx)
	defer cancel()
	wait := ctx
	if end, _ := ctx.Deadline(); why == forQuery {
		wait, cancel = context.WithTimeout(ctx, time.Until(end)*4/5)
		defer cancel()
	}
	var missing error
	for pause := client.FirstMasterPause; ; pause = min(2*pause, client.MaxMasterPause) {
		groups, err := list()
		if err != nil {
			if missing != nil && ctx.Err() != nil {
				err = missing
			}
			return nil, err
		}
		needed := why == forChange && (len(names) > 0 || !slices.ContainsFunc(groups, hasMaster))
		i := slices.IndexFunc(groups, func(b protocol.BrokerData) bool {
			selected := len(names) == 0 || slices.Contains(names, b.BrokerName)
			return !hasMaster(b) && selected && (needed || a.elects(wait, b))
		})
		if i < 0 && wait.Err() == nil {
			return groups, nil
		}
		if i >= 0 {
			missing = errNoMaster(groups[i].BrokerName)
		}
		if node.Sleep(wait, pause) != nil {
			if why == forQuery {
				return groups, nil
			}
			return nil, cmp.Or(missing, ctx.Err())
		}
	}
}

// elects reports whether a broker group has failover, according to one of its slaves.
func (a *Admin) elects(ctx context.Context, b protocol.BrokerData) bool {
	slaves := protocol.BrokerData{BrokerName: b.BrokerName, Addrs: maps.Clone(b.Addrs)}
	delete(slaves.Addrs, protocol.MasterID)
	ctx, cancel := context.WithTimeout(ctx, masterCheck)
	defer cancel()
	resp, err := callReplicas(ctx, a, replicasOf(slaves), &protocol.GetBrokerConfigRequest{})
	return errors.Is(err, protocol.ErrAccessDenied) || err == nil && resp.Settings["enableControllerMode"] == "true"
}

// lookUp returns the members of a broker group, or none if the lookup fails.
func (a *Admin) lookUp(ctx context.Context, name string) protocol.BrokerData {
	groups, _ := a.BrokerGroups(ctx)
	if i := slices.IndexFunc(groups, named(name)); i >= 0 {
		return groups[i]
	}
	return protocol.BrokerData{BrokerName: name}
}

// callMaster sends a request to a master. During an election it retries on the broker group's
// next master until ctx ends.
func callMaster[R any](ctx context.Context, a *Admin, m master, q protocol.RequestOf[R]) (*R, error) {
	ctx, cancel := a.limit(ctx)
	defer cancel()
	return callMasterWithin(ctx, a, m, q, math.MaxInt64)
}

// callMasterWithin is callMaster with a limit on the pauses between attempts, in total.
func callMasterWithin[R any](ctx context.Context, a *Admin, m master, q protocol.RequestOf[R], patience time.Duration) (*R, error) {
	elects := false
	for pause := client.FirstMasterPause; ; pause = min(2*pause, client.MaxMasterPause) {
		resp, err := callUntilReplaced(ctx, a, m, q)
		patience -= pause
		if err == nil || ctx.Err() != nil || patience < 0 || !mayBeElection(q, err) {
			return resp, err
		}
		if !elects && !errors.Is(err, protocol.ErrNotMaster) {
			if elects = a.elects(ctx, a.lookUp(ctx, m.name)); !elects {
				return resp, err
			}
		}
		if node.Sleep(ctx, pause) != nil {
			return resp, err
		}
		if addr, ok := a.lookUp(ctx, m.name).Addrs[protocol.MasterID]; ok {
			*m.addr = addr
		}
	}
}

// mayBeElection reports whether a change of master can explain err, and q may be repeated.
func mayBeElection(q protocol.Request, err error) bool {
	failure := client.Classify(err)
	if failure.Has(client.NotMaster | client.TooFewReplicas) {
		return true
	}
	switch q.(type) {
	case *protocol.ConsumerSendMsgBackRequest, *protocol.ResumeCheckHalfMessageRequest: // each would store a message
		return failure.Has(client.Outage) && !failure.MayHaveEffect
	}
	return failure.Has(client.Outage)
}

// callUntilReplaced makes one attempt. It leaves an unresponsive master once another is registered.
func callUntilReplaced[R any](ctx context.Context, a *Admin, m master, q protocol.RequestOf[R]) (*R, error) {
	ctx, cancel := context.WithCancel(ctx)
	var replaced bool
	var watch sync.WaitGroup
	watch.Add(1)
	slow := time.AfterFunc(masterCheck, func() { // a quick call needs no goroutine
		defer watch.Done()
		defer cancel()
		for {
			addr, ok := a.lookUp(ctx, m.name).Addrs[protocol.MasterID]
			if replaced = ok && addr != *m.addr; replaced || node.Sleep(ctx, masterCheck) != nil {
				return
			}
		}
	})
	resp, err := client.Call(ctx, a.client, *m.addr, q)
	cancel()
	if slow.Stop() {
		watch.Done()
	}
	watch.Wait()
	if replaced && errors.Is(err, context.Canceled) {
		err = fmt.Errorf("the master of %s at %s was replaced before it responded: %w", m.name, *m.addr, protocol.ErrUnknownOutcome)
	}
	return resp, err
}
