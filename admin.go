package pocketmq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/client/admin"
	"github.com/pocketmq/pocketmq/internal/client/namespace"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/rocketmq/apache"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/protocol"
)

const (
	defaultAdminTimeout = 5 * time.Second
	perRequest          = 100 * 365 * 24 * time.Hour // the limit of a call in which only each request has one
)

// AdminConfig configures an Admin. It is copied by NewAdmin.
type AdminConfig struct {
	NameServers []string // host:port, with a host name or IP literal; an entry may be a list, "a:9876;b:9876" (namesrvAddr)
	Transport   Transport

	Credentials acl.Credentials // sign every request; zero = unsigned (AclClientRPCHook)
	Namespace   string          // prefix of topics and groups at the servers, "<Namespace>%<name>"; calls and results omit it (namespace)

	// Cluster limits the Admin to the brokers of one cluster. With "", queries cover all
	// clusters, and a change that would reach several fails with ErrInvalidConfig.
	Cluster string

	// Preconditions refuses calls that are likely mistakes, as the pocketmq command does. The
	// check is not atomic with the change.
	//   - CreateTopic and CreateGroup: ErrExists instead of replacing the settings.
	//   - DeleteTopic and DeleteSubscription: ErrNoRoute and ErrNotFound for a missing one.
	//   - DeleteGroup: ErrIllegalOperation while the group has members.
	//   - DeleteGroup, Group, Lag, Subscriptions, MoveOffsets, ResetOffsets and SkipBacklog:
	//     ErrNotFound for a consumer group that no broker has, if the account may list the groups.
	Preconditions bool

	Timeout time.Duration // limit of one call or, where a method says so, of each request [5 s]
	Logger  *slog.Logger  // nil = silent
}

// Admin manages topics and consumer groups and looks up messages. A call that needs a
// master waits out an election within AdminConfig.Timeout. The caller
// owns all results. Safe for concurrent use. Java: DefaultMQAdminExt.
//
// A stopped broker group takes changes of topics, consumer groups and accounts before it serves
// again. Other changes, and queries that lack its data, return ErrUnreachable with its name.
//
// A call does not wait for a broker group without failover whose master is down, unless it names
// that group or no master is left.
type Admin struct {
	cfg  AdminConfig
	id   string
	log  *slog.Logger
	life node.Lifecycle
	impl *admin.Admin // nil until Start
}

// NewAdmin validates cfg and starts nothing. ErrInvalidConfig lists all violations.
func NewAdmin(cfg AdminConfig) (*Admin, error) {
	p := configErrors{what: "AdminConfig"}
	cfg.NameServers = checkConnection(&p, cfg.NameServers, cfg.Transport)
	checkTenant(&p, cfg.Credentials, cfg.Namespace)
	positive(&p, "Timeout", &cfg.Timeout, defaultAdminTimeout)
	if err := p.err(); err != nil {
		return nil, err
	}
	id := newIdentity(cfg.Transport, "", "").ID
	a := &Admin{cfg: cfg, id: id, log: loggerOf(cfg.Logger, "client", id)}
	a.life.Name = "admin"
	return a, nil
}

// Start makes the Admin usable. It contacts no server.
func (a *Admin) Start(ctx context.Context) error {
	return a.life.Start(ctx, func(context.Context) error {
		transport := clientTransport(a.cfg.Transport, a.cfg.Credentials, a.cfg.Namespace)
		a.impl = admin.Start(admin.Config{
			Client:    clientConfig(a.id, a.cfg.NameServers, transport, DefaultTimings(), a.log),
			Namespace: namespace.Name(a.cfg.Namespace), Cluster: a.cfg.Cluster, Timeout: a.cfg.Timeout, Log: a.log, Preconditions: a.cfg.Preconditions,
		})
		return nil
	})
}

// Close closes all connections.
func (a *Admin) Close() error {
	return a.life.Close(func() error { return a.impl.Close() }, func() error { return nil })
}

// callWithin runs f within limit. It adds the operation to an error, and the timeout or Close
// that caused it. A result may accompany an error.
func callWithin[R any](ctx context.Context, a *Admin, limit time.Duration, what string, f func(context.Context) (R, error)) (result R, err error) {
	if err := a.life.Check(); err != nil {
		return result, err
	}
	within, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	result, err = f(within)
	if err == nil || errors.Is(err, ErrInvalidConfig) || errors.Is(err, ErrIllegalName) || errors.Is(err, ErrNoRoute) || errors.Is(err, ErrExists) {
		return result, truncate.Error(err) // already names the subject
	}
	text, kinds := what+": "+err.Error(), []error{err}
	switch {
	case a.life.Check() != nil:
		text += "; " + a.life.Name + " was closed during the call"
		kinds = append(kinds, ErrClosed)
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		kinds = append(kinds, ErrTimeout)
	case ctx.Err() == nil && (within.Err() != nil || limit == perRequest && errors.Is(err, context.DeadlineExceeded)):
		text += fmt.Sprintf(" (AdminConfig.Timeout is %v)", a.cfg.Timeout)
		kinds = append(kinds, ErrTimeout)
	}
	return result, protocol.Tagged(truncate.Message(text), kinds...)
}

// resultWithin is callWithin for AdminConfig.Timeout.
func resultWithin[R any](ctx context.Context, a *Admin, what string, f func(context.Context) (R, error)) (R, error) {
	return callWithin(ctx, a, a.cfg.Timeout, what, f)
}

// withTimeout is resultWithin for a function without a result.
func (a *Admin) withTimeout(ctx context.Context, what string, f func(context.Context) error) error {
	_, err := resultWithin(ctx, a, what, func(ctx context.Context) (struct{}, error) { return struct{}{}, f(ctx) })
	return err
}

// checkGroup requires a running Admin and a valid group name.
func (a *Admin) checkGroup(group string) error {
	return cmp.Or(a.life.Check(), apache.ValidateLongGroup(group))
}

// requireGroup is checkGroup. With AdminConfig.Preconditions, the group must also exist.
func (a *Admin) requireGroup(ctx context.Context, group string) error {
	if err := a.checkGroup(group); err != nil || !a.cfg.Preconditions {
		return err
	}
	return a.impl.RequireGroup(ctx, group)
}
