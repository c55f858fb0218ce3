package namesrv

import (
	"context"

	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

// conn is the server's end of one connection.
type conn struct {
	server  *Server
	session *node.Session
}

// Connect implements protocol.NameServer.
func (s *Server) Connect(peer protocol.Session) protocol.NameServerConn {
	return protocol.AsNameServerConn(&conn{s, node.NewSession(s.lastSession.Add(1), peer, s.cfg.Access)})
}

// Handle is the path of every request: pause, access rule, injected faults, handler.
func (c *conn) Handle(ctx context.Context, q protocol.Request) (resp any, err error) {
	s := c.server
	if err := s.gate.Hold(ctx); err != nil {
		return nil, err
	}
	s.requests.Add(1)
	if err := c.session.Authorize(c.session.Identify(ctx), s.mux.Route(q.Info().Code), q, s.cfg.Log); err != nil {
		return nil, node.WireError(ctx, s.cfg.Name, err)
	}
	if fault := s.cfg.Faults.Match(s.cfg.Name, c.session.Node, q.Info()); fault != nil {
		resp, err = fault.Apply(ctx, q, s.tasks, c.serve)
	} else {
		resp, err = c.serve(ctx, q)
	}
	if err := s.gate.Hold(ctx); err != nil {
		return nil, err
	}
	return resp, node.WireError(ctx, s.cfg.Name, err)
}

func (c *conn) serve(ctx context.Context, q protocol.Request) (any, error) {
	return c.server.mux.Route(q.Info().Code).Serve(ctx, c.session, q)
}

// Close drops the brokers that registered through the connection; a paused server
// does so when it resumes. Java: BrokerHousekeepingService.
func (c *conn) Close() error {
	s := c.server
	if !s.gate.Paused() || s.stopping.Load() {
		c.end()
		return nil
	}
	s.tasks.Go(func(ctx context.Context) { // Server.Close ends sessions before it joins tasks
		_ = s.gate.Pass(ctx) // end checks stopping
		c.end()
	})
	return nil
}

func (c *conn) end() {
	c.session.End()
	if s := c.server; !s.stopping.Load() {
		s.reportExpired(s.table.ConnClosed(c.session.ID), "connection closed")
	}
}
