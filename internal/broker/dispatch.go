package broker

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/broker/replication"
	"github.com/pocketmq/pocketmq/internal/broker/statemark"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/transport/sharedsend"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// conn is the broker's end of one connection.
type conn struct {
	broker  *Broker
	session *node.Session
	// lastDeferred is closed when the work queued during a pause is done; nil if
	// there never was any.
	lastDeferred atomic.Pointer[chan struct{}]
	// watches has the function that stops the watch of each holding. session.Register guards it.
	watches map[holding]func()
}

// Connect implements protocol.Broker.
func (b *Broker) Connect(peer protocol.Session) protocol.BrokerConn {
	b.countConn(peer.Node, 1)
	return protocol.AsBrokerConn(&conn{broker: b, session: node.NewSession(b.lastSession.Add(1), peer, b.cfg.Access)})
}

func (b *Broker) countConn(caller string, change int64) {
	b.conns.Add(change)
	if caller == "" {
		b.unnamedConns.Add(change)
	}
}

// Handle is the path of every request: pause, missed changes, access rule, role, injected
// faults, lease, handler, lease again. A pause also holds back the response.
func (c *conn) Handle(ctx context.Context, q protocol.Request) (any, error) {
	b := c.broker
	if !b.serving.Load() {
		return nil, &protocol.Error{Code: protocol.SystemError, Remark: protocol.RemarkStarting, Broker: b.env.Name}
	}
	info := q.Info()
	route, caller := b.mux.Route(info.Code), c.session.Identify(ctx)
	if asksForMaster(q) {
		route.Traits |= node.MasterOnly
	}
	if info.Oneway && c.mustDefer() {
		c.deferOneway(caller, route, protocol.DetachRequest(q))
		return nil, nil
	}
	if err := b.gate.Hold(ctx); err != nil {
		return nil, err
	}
	if err := b.catchUp.Await(ctx, c.session.Node, route.Traits); err != nil {
		return nil, node.WireError(ctx, b.env.Name, err)
	}
	if err := b.replica.LacksRecords(); err != nil && route.Traits&node.WholeLog != 0 {
		return nil, node.WireError(ctx, b.env.Name, err)
	}
	resp, role, err := c.admit(ctx, caller, route, info, q)
	if b.gate.Paused() {
		if err := b.gate.Hold(ctx); err != nil {
			return nil, err
		}
		resp, err = c.ifStillLeased(route, role, resp, err)
	}
	if err != nil && store.IsDiskFull(err) && protocol.AsError(err).Code == protocol.SystemError {
		err = protocol.Errorf(protocol.SystemError, "%s %v; free disk space and repeat the request", protocol.RemarkDiskFull, err)
	}
	if err != nil && errors.Is(err, context.Canceled) && ctx.Err() == nil && b.stopped() { // its sessions end a moment later
		err = protocol.Errorf(protocol.ServiceNotAvailable, "%s is stopping: repeat the request at the next master of %s", b.env.Node(), b.env.Name)
	}
	return resp, node.WireError(ctx, b.env.Name, caller.Redact(err))
}

// asksForMaster reports a read of settings that the caller writes back. A name server can still list
// a former master, whose outdated copy would then undo later changes.
func asksForMaster(q protocol.Request) bool {
	switch q := q.(type) {
	case *protocol.GetTopicConfigRequest:
		return q.MasterOnly
	case *protocol.GetAllGroupConfigRequest:
		return q.MasterOnly
	}
	return false
}

// handleOwn is Handle for a change that the broker has missed.
func (c *conn) handleOwn(ctx context.Context, q protocol.Request) (any, error) {
	if err := c.broker.gate.Pass(ctx); err != nil {
		return nil, err
	}
	resp, _, err := c.admit(ctx, c.session.Identify(ctx), c.broker.mux.Route(q.Info().Code), q.Info(), q)
	return resp, err
}

// admit checks the access rule and the role, and applies injected faults around serve.
// It returns the role under which the request ran.
func (c *conn) admit(
	ctx context.Context, caller *access.Caller, route node.Route, info protocol.Info, q protocol.Request,
) (resp any, role *replication.Role, err error) {
	b := c.broker
	role = b.replica.Role()
	if err := c.session.Authorize(caller, route, q, b.env.Log); err != nil {
		return nil, role, err
	}
	if route.Traits&node.MasterOnly != 0 || route.Traits&node.MasterOnlyAtShutdown != 0 && b.replica.Failover() && b.draining.Load() {
		if role, err = b.replica.BeginWrite(info.Code); err != nil {
			return nil, nil, err
		}
		defer b.replica.EndWrite()
	}
	if caller.Revocable() {
		resp, err = c.serveRevocable(ctx, caller, route, role, q)
	} else if b.cfg.Faults.Any() || b.chaos.On() {
		resp, err = c.serveWithFaults(ctx, route, role, q)
	} else {
		resp, err = c.serve(ctx, route, role, q)
	}
	if err == nil {
		if err := c.releaseRecords(caller, q, info, resp); err != nil {
			return nil, role, err
		}
	}
	resp, err = c.ifStillLeased(route, role, resp, err) // before EndWrite lets a handover end the lease
	return resp, role, err
}

// releaseRecords prepares the stored messages in a response for its client: it checks that the
// caller may read them, removes the broker's marks and adds their origin.
func (c *conn) releaseRecords(caller *access.Caller, q protocol.Request, info protocol.Info, response any) error {
	var records [][]byte
	added := c.broker.origin
	switch r := response.(type) {
	case *protocol.PullMessageResponse:
		records = r.Records
		if pull, ok := q.(*protocol.PullMessageRequest); ok && pull.OmitOrigin && len(records) > 0 {
			r.Cluster, added = c.broker.env.Cluster, ""
		}
	case *protocol.PopMessageResponse:
		records = r.Records
		if pop, ok := q.(*protocol.PopMessageRequest); ok && pop.OmitOrigin && len(records) > 0 {
			r.Cluster, added = c.broker.env.Cluster, ""
		}
	case *protocol.PeekMessageResponse:
		records = r.Records
	case *protocol.QueryMessageResponse:
		records = r.Records
	case *protocol.ListJobsResponse: // its handler has released the records
		return caller.AuthorizeJobs(r.Jobs)
	case *protocol.ViewMessageResponse: // its rule has checked the record
		r.Record = statemark.Release(r.Record, added)
	}
	statemark.ReleaseAll(records, added)
	return caller.AuthorizeRecords(info, records, func(group string) bool { return c.broker.members.IsMember(group, c.session.ID) })
}

// serveWithFaults applies the matching fault and then chaos, or refuses a shared send that a fault
// selects. It is separate so that its closures cost other requests no allocation.
func (c *conn) serveWithFaults(ctx context.Context, route node.Route, role *replication.Role, q protocol.Request) (any, error) {
	serve := func(ctx context.Context, q protocol.Request) (any, error) {
		return c.broker.chaos.Serve(ctx, c.session, q, func(ctx context.Context, q protocol.Request) (any, error) {
			return c.serve(ctx, route, role, q)
		})
	}
	b := c.broker
	if sharedsend.Is(q) {
		if b.cfg.Faults.Selects(b.name, c.session.Node, q.Info()) {
			return nil, sharedsend.ForFault()
		}
	} else if fault := b.cfg.Faults.Match(b.name, c.session.Node, q.Info()); fault != nil {
		return fault.Apply(ctx, q, b.env.Tasks, serve)
	}
	return serve(ctx, q)
}

// serve runs the handler if the lease is valid, and the master does not wait for its log.
// RemarkRole tells the client that a refused request has had no effect.
func (c *conn) serve(ctx context.Context, route node.Route, role *replication.Role, q protocol.Request) (any, error) {
	if err := c.checkLease(route, role); err != nil {
		return nil, protocol.Errorf(protocol.ServiceNotAvailable, "%s %s", protocol.RemarkRole, protocol.AsError(err).Remark)
	}
	if err := c.broker.replica.AwaitsLog(); err != nil && route.Traits&(node.MasterOnly|node.ExportsTables) != 0 {
		return nil, err
	}
	if route.Traits&node.GivesUp != 0 && c.broker.meta.KeepsUnconsumed() {
		return c.serveInReserve(ctx, route, q)
	}
	if route.Traits&(node.Replicated|node.ExportsTables) != 0 {
		return c.serveMetadata(ctx, route, q)
	}
	return route.Serve(ctx, c.session, q)
}

// serveInReserve is serveMetadata with the disk space that the store holds back.
func (c *conn) serveInReserve(ctx context.Context, route node.Route, q protocol.Request) (resp any, err error) {
	err = c.broker.storage.Store().WithReserve(func() (err error) {
		resp, err = c.serveMetadata(ctx, route, q)
		return err
	})
	return resp, err
}

// serveMetadata keeps the replicas' tables in step with a request that reads or changes them.
func (c *conn) serveMetadata(ctx context.Context, route node.Route, q protocol.Request) (any, error) {
	replica := c.broker.replica
	if needs := metadata.NeededBy(route.Traits); route.Traits&node.ExportsTables != 0 || replica.AwaitsTables(needs) != nil {
		if err := replica.RestoreTables(ctx, needs); err != nil {
			return nil, err
		}
	}
	resp, err := route.Serve(ctx, c.session, q)
	switch {
	case err != nil || route.Traits&node.Replicated == 0:
	case route.Traits&node.MasterOnly == 0:
		replica.ReplicateCommit(ctx, !q.Info().Oneway)
	default:
		if err := replica.ReplicateChanges(ctx); err != nil {
			return nil, err
		}
	}
	return resp, err
}

// ifStillLeased withholds a success if the lease has ended. The request may have
// taken effect nevertheless.
func (c *conn) ifStillLeased(route node.Route, role *replication.Role, resp any, err error) (any, error) {
	if err == nil {
		if err := c.checkLease(route, role); err != nil {
			return nil, err
		}
	}
	return resp, err
}

func (c *conn) checkLease(route node.Route, role *replication.Role) error {
	if route.Traits&node.NoLease != 0 {
		return nil
	}
	return c.broker.replica.CheckLease(role)
}

// Close removes the client from its groups; a paused broker does so when it resumes.
func (c *conn) Close() error {
	if c.mustDefer() {
		c.afterPause(func(context.Context) { c.end() })
	} else {
		c.end()
	}
	return nil
}

func (c *conn) end() {
	c.broker.countConn(c.session.Node, -1)
	c.session.End()
	for _, stop := range c.watches {
		stop()
	}
	if c.broker.serving.Load() {
		c.broker.stats.Senders.Closed(c.session)
		c.broker.sessionClosed(c.session.ID)
	}
}

// mustDefer reports whether work that may not block its caller has to be queued:
// the broker is paused, or earlier work of this connection is still queued.
func (c *conn) mustDefer() bool {
	if c.broker.gate.Paused() {
		return true
	}
	last := c.lastDeferred.Load()
	return last != nil && !node.IsClosed(*last)
}

func (c *conn) deferOneway(caller *access.Caller, route node.Route, q protocol.Request) {
	c.afterPause(func(ctx context.Context) {
		if ctx.Err() == nil {
			_, _, _ = c.admit(ctx, caller, route, q.Info(), q) // one-way: there is no response
		}
	})
}

// afterPause runs f, in the order of the calls, once the broker resumes or stops.
func (c *conn) afterPause(f func(context.Context)) {
	done := make(chan struct{})
	previous := c.lastDeferred.Swap(&done)
	c.broker.env.Tasks.Go(func(ctx context.Context) {
		defer close(done)
		if previous != nil {
			<-*previous
		}
		_ = c.broker.gate.Hold(ctx) // f checks ctx
		f(ctx)
	})
}
