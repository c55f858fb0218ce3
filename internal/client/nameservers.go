package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/concurrency/timers"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/transport/neterr"
	"github.com/pocketmq/pocketmq/protocol"
)

// A call that timed out in less than this says little about the server. Java:
// NettyRemotingClient.MIN_CLOSE_TIMEOUT_MILLIS.
const fairTimeout = 100 * time.Millisecond

// nameServers chooses the name server to query. It starts with a random one and keeps it while it
// works. It moves to the next after a failure, or when its view of a broker seems wrong.
//
// Differs: the Java client fails the call and takes the next name server for the next call; here
// each is queried once within the call.
type nameServers struct {
	c    *Client
	pool *pool

	mu     sync.Mutex // guards what follows and the fields of nameServer
	list   []*nameServer
	chosen int // index in list
}

type nameServer struct {
	addr    string // never changes
	backoff node.Backoff
	err     error     // the last failure; nil = none since the last success
	failed  time.Time // when that was
}

// refusedBackoff limits, for a caller that cannot continue without a response, the back-off of a
// name server that failed without a timeout. Querying it again costs no time.
const refusedBackoff = 100 * time.Millisecond

// readyAt returns the end of the back-off.
func (s *nameServer) readyAt(patient bool) time.Time {
	if soon := s.failed.Add(refusedBackoff); patient && contextError(s.err) == nil && soon.Before(s.backoff.Until) {
		return soon
	}
	return s.backoff.Until
}

// attempt is the result of querying one name server.
type attempt struct {
	addr string
	err  error
}

func newNameServers(c *Client, addrs []string) *nameServers {
	n := &nameServers{c: c}
	n.pool = &pool{c: c, dial: func(ctx context.Context, addr string) (*session, error) {
		conn, err := c.cfg.Transport.DialNameServer(ctx, protocol.Dial{Node: c.cfg.Node, Addr: addr})
		if err != nil {
			return nil, err
		}
		return &session{Conn: protocol.FromNameServerConn(conn)}, nil
	}}
	for _, a := range addrs {
		n.add(a)
	}
	if len(n.list) > 0 {
		n.chosen = rand.IntN(len(n.list))
	}
	return n
}

func (n *nameServers) add(addr string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, s := range n.list {
		if s.addr == addr {
			s.backoff = node.Backoff{}
			return
		}
	}
	n.list = append(n.list, &nameServer{addr: addr})
}

// order lists all name servers, the chosen one first. ready reports which of them are not in
// back-off at now, earliest when the first of them will be.
func (n *nameServers) order(now time.Time, patient bool) (all []*nameServer, ready map[*nameServer]bool, earliest time.Time) {
	n.mu.Lock()
	defer n.mu.Unlock()
	ready = make(map[*nameServer]bool)
	for i := range n.list {
		s := n.list[(n.chosen+i)%len(n.list)]
		all = append(all, s)
		if at := s.readyAt(patient); !at.After(now) {
			ready[s] = true
		} else if earliest.IsZero() || at.Before(earliest) {
			earliest = at
		}
	}
	return all, ready, earliest
}

// query queries the chosen name server and then each other once, until one succeeds. If none does, the attempts
// have the causes. Each call is limited to 3 s and to its share of ctx's remaining time. If all are in
// back-off, a patient caller waits for the first back-off that ends before ctx's deadline.
func query[T any](ctx context.Context, n *nameServers, patient bool, q protocol.RequestOf[T]) (v *T, attempts []attempt, err error) {
	all, ready, earliest := n.order(time.Now(), patient)
	if len(ready) == 0 && patient && n.waitUntil(ctx, earliest) {
		all, ready, _ = n.order(time.Now(), patient)
	}
	left := len(ready)
	call := func(ctx context.Context, conn protocol.Conn) (err error) {
		v, err = protocol.Call(ctx, conn, q)
		return err
	}
	for _, s := range all {
		switch {
		case n.c.life.Err() != nil:
			return v, nil, n.c.errClosed()
		case !ready[s]:
			err = n.notRetried(s)
		case ctx.Err() != nil:
			err = unreachable(ctx.Err(), "%s: not queried: %v", s.addr, ctx.Err())
		default:
			if err = n.queryOne(ctx, s, share(ctx, left), call); err == nil {
				return v, nil, nil
			}
			left--
		}
		attempts = append(attempts, attempt{s.addr, err})
	}
	if n.c.life.Err() != nil {
		return v, nil, n.c.errClosed()
	}
	return v, attempts, errAllFailed
}

// errAllFailed reports that every name server failed. The attempts have the causes. It stays inside
// the package.
var errAllFailed = errors.New("no name server responded")

// share returns the timeout for one of left remaining calls.
func share(ctx context.Context, left int) time.Duration {
	if d, ok := ctx.Deadline(); ok {
		return min(callTimeout, time.Until(d)/time.Duration(left))
	}
	return callTimeout
}

// waitUntil waits until at. It is false, at once, when ctx ends before, and
// when the client is closed.
func (n *nameServers) waitUntil(ctx context.Context, at time.Time) bool {
	if d, ok := ctx.Deadline(); ok && !at.Before(d) {
		return false
	}
	select {
	case <-timers.At(at):
		return true
	case <-ctx.Done():
		return false
	case <-n.c.life.Done():
		return false
	}
}

func (n *nameServers) queryOne(ctx context.Context, s *nameServer, timeout time.Duration, question func(context.Context, protocol.Conn) error) error {
	call, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	_, held := n.pool.held(s.addr)
	for {
		conn, err := n.pool.get(call, s.addr)
		if err == nil {
			err = question(call, conn)
		}
		if err == nil || IsServerError(err) {
			n.succeeded(s)
			return err
		}
		if ctx.Err() == context.Canceled || n.c.life.Err() != nil ||
			call.Err() != nil && timeout < fairTimeout {
			return err // The caller gave up: not the server's failure.
		}
		n.pool.drop(s.addr, conn)
		if held && call.Err() == nil {
			held = false // The session had died unnoticed: that says nothing about the server.
			continue
		}
		n.failed(s, err)
		return err
	}
}

// succeeded ends s's back-off. The choice does not return to a server that has failed.
func (n *nameServers) succeeded(s *nameServer) {
	n.mu.Lock()
	defer n.mu.Unlock()
	s.backoff, s.err = node.Backoff{}, nil
	if n.list[n.chosen].err != nil {
		n.chosen = slices.Index(n.list, s)
	}
}

// failed begins s's next back-off and turns to the next name server.
func (n *nameServers) failed(s *nameServer, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.list[n.chosen] == s {
		n.chosen = (n.chosen + 1) % len(n.list)
	}
	s.err, s.failed = err, time.Now()
	if !s.backoff.Until.After(s.failed) { // Several calls that fail together are one failure.
		s.backoff.Failed(s.failed)
	}
}

// current returns the index of the chosen name server, for turn.
func (n *nameServers) current() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.chosen
}

// turn chooses the next name server, unless the queried one is no longer the chosen one. Otherwise
// two callers that suspect the same one of two servers would return to it.
func (n *nameServers) turn(asked int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.list) > 0 && n.chosen == asked {
		n.chosen = (n.chosen + 1) % len(n.list)
	}
}

func (n *nameServers) notRetried(s *nameServer) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if s.err == nil {
		return unreachable(nil, "%s: not queried", s.addr) // It has recovered since the order was made.
	}
	return unreachable(nil, "%s: not retried until %s after: %v", s.addr,
		s.backoff.Until.Format("15:04:05.000"), strings.TrimPrefix(s.err.Error(), s.addr+": "))
}

// queryAny is query for a request whose failure has no special meaning.
func queryAny[T any](ctx context.Context, n *nameServers, what string, q protocol.RequestOf[T]) (*T, error) {
	v, attempts, err := query(ctx, n, true, q)
	if err == errAllFailed {
		err = failure(attempts, fmt.Sprintf("no name server responded for %s", what), fmt.Sprintf("%s not known", what))
	}
	return v, err
}

// failure builds an error of attempts that all failed. silent heads its text when no server has
// responded, otherwise refused does. It is not about a missing topic: errors.Is does not find the
// "not found" of some servers.
func failure(attempts []attempt, silent, refused string) error {
	var is []error
	head := silent
	for _, a := range attempts {
		var answer *protocol.Error
		switch {
		case errors.As(a.err, &answer):
			head = refused
			if answer.Code != protocol.TopicNotExist {
				is = append(is, answer)
			}
		case contextError(a.err) != nil:
			is = append(is, contextError(a.err))
		}
	}
	if head == silent {
		is = append(is, protocol.ErrUnreachable, neterr.ErrNoNameServer)
	}
	return protocol.Tagged(head+": "+describe(attempts), is...)
}

// describe lists each name server's result.
func describe(attempts []attempt) string {
	texts := make([]string, len(attempts))
	for i, a := range attempts {
		var answer *protocol.Error
		switch {
		case errors.As(a.err, &answer) && answer.Code == protocol.TopicNotExist:
			texts[i] = cmp.Or(answer.Broker, a.addr) + ": not found"
		case answer != nil && answer.Broker == "":
			texts[i] = a.addr + ": " + answer.Error()
		case answer != nil || strings.Contains(a.err.Error(), a.addr):
			texts[i] = a.err.Error()
		default:
			texts[i] = a.addr + ": " + a.err.Error()
		}
	}
	return strings.Join(texts, "; ")
}

// EachNameServer calls every name server at the same time, those in back-off too, and returns the failures,
// by name server, in one error. Each call may take 3 s. It blocks until all have responded or ctx ends.
func (c *Client) EachNameServer(ctx context.Context, call func(context.Context, protocol.Conn) error) error {
	return c.eachNameServer(ctx, func(ctx context.Context, _ string, conn protocol.Conn) error { return call(ctx, conn) })
}

// NameServerSettings returns the settings of the name servers that respond, by address, and the failures of the others.
func (c *Client) NameServerSettings(ctx context.Context) (map[string]map[string]string, error) {
	var mu sync.Mutex // guards settings
	settings := make(map[string]map[string]string)
	err := c.eachNameServer(ctx, func(ctx context.Context, addr string, conn protocol.Conn) error {
		resp, err := protocol.Call(ctx, conn, &protocol.GetNameServerConfigRequest{})
		if err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		settings[addr] = maps.Clone(resp.Settings)
		return nil
	})
	return settings, err
}

func (c *Client) eachNameServer(ctx context.Context, call func(ctx context.Context, addr string, conn protocol.Conn) error) error {
	all, _, _ := c.names.order(time.Now(), false)
	err := node.Each(all, func(s *nameServer) error {
		err := c.names.queryOne(ctx, s, callTimeout, func(ctx context.Context, conn protocol.Conn) error { return call(ctx, s.addr, conn) })
		if err != nil && !strings.Contains(err.Error(), s.addr) {
			err = fmt.Errorf("name server %s: %w", s.addr, err)
		}
		if errors.Is(err, protocol.ErrUnreachable) {
			err = protocol.Tagged(err.Error(), err, neterr.ErrNoNameServer)
		}
		return err
	})
	if c.life.Err() != nil {
		return c.errClosed()
	}
	return err
}

// TellNameServers is EachNameServer for a request whose responses do not matter.
func (c *Client) TellNameServers(ctx context.Context, q protocol.Request) error {
	return c.EachNameServer(ctx, func(ctx context.Context, conn protocol.Conn) error {
		_, err := conn.Handle(ctx, q)
		return err
	})
}

// ClusterInfo lists all brokers that the chosen name server knows, sorted by name; the next name server is
// queried on an error. The result is the caller's. It blocks until one has responded or ctx ends. When none
// responds the error matches protocol.ErrUnreachable. Java: getBrokerClusterInfo.
func (c *Client) ClusterInfo(ctx context.Context) ([]protocol.BrokerData, error) {
	routed, _, err := c.ListedBrokers(ctx)
	return routed, err
}

// ListedBrokers is ClusterInfo with GetClusterInfoResponse.Stopped.
func (c *Client) ListedBrokers(ctx context.Context) (routed, stopped []protocol.BrokerData, _ error) {
	r, err := queryAny(ctx, c.names, "the list of brokers", &protocol.GetClusterInfoRequest{})
	if err != nil {
		return nil, nil, err
	}
	c.noteOwners(r.Brokers)
	return r.Brokers, r.Stopped, nil
}

// PossiblyAbsent is AbsentBrokers with the stopped groups whose topics are unknown. It returns none if the name servers
// lack the request, or the caller's account.
func (c *Client) PossiblyAbsent(ctx context.Context, topic string) ([]string, error) {
	r, err := queryAny(ctx, c.names, "the absent brokers", &protocol.GetAbsentBrokersRequest{Topic: topic, Possibly: true})
	if CannotListAbsent(err) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return r.BrokerNames, nil
}

// CannotListAbsent reports whether an error of AbsentBrokers means that the name servers will never tell this caller.
func CannotListAbsent(err error) bool {
	return errors.Is(err, protocol.ErrNotSupported) || errors.Is(err, protocol.ErrAccessDenied)
}

// AbsentBrokers lists the broker groups that have left a topic's route. Only
// PocketMQ's name servers know them. Errors and blocking are as for ClusterInfo.
func (c *Client) AbsentBrokers(ctx context.Context, topic string) ([]string, error) {
	r, err := queryAny(ctx, c.names, "the absent brokers", &protocol.GetAbsentBrokersRequest{Topic: topic})
	if err != nil {
		return nil, err
	}
	return r.BrokerNames, nil
}

// AllTopics lists all topics that the chosen name server knows, sorted, system
// topics included; errors and blocking as for ClusterInfo.
// Java: getAllTopicListFromNameServer.
func (c *Client) AllTopics(ctx context.Context) ([]string, error) {
	r, err := queryAny(ctx, c.names, "the list of topics", &protocol.GetAllTopicsRequest{})
	if err != nil {
		return nil, err
	}
	return r.Topics, nil
}

// KVConfig returns a value of the KV configuration, from the first name server that has it. found is false if
// none of those that responded has it. Errors and blocking as for ClusterInfo. Java: getKVConfig.
func (c *Client) KVConfig(ctx context.Context, namespace, key string) (value string, found bool, err error) {
	r, attempts, err := query(ctx, c.names, true, &protocol.GetKVConfigRequest{Namespace: namespace, Key: key})
	if err == nil {
		return r.Value, true, nil
	}
	if err != errAllFailed {
		return "", false, err
	}
	for _, a := range attempts {
		if ErrorCode(a.err) == protocol.QueryNotFound {
			return "", false, nil
		}
	}
	what := fmt.Sprintf("the KV configuration of %q in %s", key, namespace)
	return "", false, failure(attempts, "no name server responded for "+what, what+" not known")
}
