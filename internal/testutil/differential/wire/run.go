package wire

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/testutil/differential"
	"github.com/pocketmq/pocketmq/remoting"
)

const (
	responseLimit = 15 * time.Second
	untilLimit    = 20 * time.Second
	untilInterval = 500 * time.Millisecond
	// stepTime separates the timestamps of two steps, also in virtual time.
	stepTime = 5 * time.Millisecond
	// effectTime is what a server gets for an event without a response.
	effectTime = time.Second
)

// Server is a new cluster "DefaultCluster" with one broker, "broker-a".
type Server struct {
	NameServer string
	Dial       func(ctx context.Context, addr string) (net.Conn, error)
	// Asynchronous is set if a message becomes readable only some time after its send has succeeded.
	Asynchronous bool
	Concurrency  int // the number of scenarios that run at once; -1 = all
	// Admin is set for a server with access control, which runs only the scenarios of accounts.txt.
	Admin acl.Credentials
}

// Run runs the scenarios whose names match. It fails if a scenario is invalid or the server is unreachable.
func Run(ctx context.Context, server Server, match *regexp.Regexp) (differential.Outcomes, error) {
	all, err := scenarios()
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(s scenario) bool { return !match.MatchString(s.name) || s.secured() == server.Admin.IsZero() })
	broker, err := findBroker(ctx, server)
	if err != nil {
		return nil, err
	}
	results := make([][]string, len(all))
	for _, alone := range []bool{true, false} {
		var g errgroup.Group
		g.SetLimit(server.Concurrency)
		if alone {
			g.SetLimit(1)
		}
		for i, s := range all {
			if s.runsAlone() != alone {
				continue
			}
			g.Go(func() (err error) {
				r := newRun(server, broker, s.name)
				defer r.close()
				if results[i], err = r.scenario(ctx, s); err != nil {
					return fmt.Errorf("scenario %s: %w", s.name, err)
				}
				return nil
			})
		}
		if err := g.Wait(); err != nil {
			return nil, err
		}
	}
	outcomes := make(differential.Outcomes)
	for i, s := range all {
		outcomes[s.name] = results[i]
	}
	return outcomes, nil
}

// findBroker also creates the topic for barriers.
func findBroker(ctx context.Context, server Server) (addr string, err error) {
	r := newRun(server, "", "")
	defer r.close()
	f, err := r.must(ctx, "route topic=TBW102")
	if err != nil {
		return "", err
	}
	route, err := remoting.ParseBody(f.Body)
	if err != nil {
		return "", err
	}
	for _, b := range route.Get("brokerDatas").List() {
		r.broker = b.Get("brokerAddrs").Get("0").Text()
	}
	_, err = r.must(ctx, "topic topic=Barrier")
	return r.broker, err
}

// run is the state of one scenario.
type run struct {
	Server
	broker       string
	id           string // ends each name of the scenario
	conns        map[link]*conn
	started      map[string][]*request // by client, oldest first
	subjects     subjects
	bodies, keys int
}

type link struct{ client, addr string }

func newRun(server Server, broker, name string) *run {
	return &run{
		Server: server, broker: broker, id: fmt.Sprintf("-%08x", crc32.ChecksumIEEE([]byte(name))),
		conns: make(map[link]*conn), started: make(map[string][]*request),
	}
}

func (r *run) close() {
	for _, c := range r.conns {
		c.close()
	}
}

func (r *run) scenario(ctx context.Context, s scenario) (lines []string, err error) {
	if _, err := r.must(ctx, "topic"); err != nil {
		return nil, err
	}
	for _, step := range s.steps {
		time.Sleep(stepTime)
		outcome, err := r.step(ctx, step)
		if errors.Is(err, errNoMessage) {
			outcome = err.Error()
		} else if err != nil {
			return nil, fmt.Errorf("%s: %w", step.text, err)
		}
		if outcome != "" {
			outcome = " => " + outcome
		}
		lines = append(lines, step.text+outcome)
	}
	return lines, nil
}

func (r *run) conn(ctx context.Context, client string, nameServer bool) (*conn, error) {
	l := link{client, r.broker}
	if nameServer {
		l.addr = r.NameServer
	}
	if r.conns[l] == nil {
		socket, err := r.Dial(ctx, l.addr)
		if err != nil {
			return nil, err
		}
		r.conns[l] = newConn(socket)
	}
	return r.conns[l], nil
}

func (r *run) step(ctx context.Context, s step) (outcome string, err error) {
	c, err := r.conn(ctx, s.client, verbs[s.verb].nameServer)
	if err != nil {
		return "", err
	}
	switch {
	case s.verb == "wait" && len(s.args) == 1:
		d, err := time.ParseDuration(s.args[0])
		time.Sleep(d)
		return "", err
	case s.verb == "close":
		c.close()
		delete(r.conns, link{s.client, r.broker})
		time.Sleep(effectTime)
	case s.verb == "forget":
		c.request(-1, effectTime)
	case s.verb == "refuse":
		c.refuses.Store(true)
	case s.verb == "expect" && len(s.args) >= 2:
		return r.expect(c, s.args)
	case s.verb == "finish" && len(r.started[s.client]) > 0:
		q := r.started[s.client][0]
		r.started[s.client] = r.started[s.client][1:]
		return r.finish(ctx, c, q)
	default:
		return r.repeat(ctx, c, s)
	}
	return "", nil
}

func (r *run) expect(c *conn, args []string) (string, error) {
	code, codeErr := strconv.ParseInt(args[0], 10, 32)
	limit, limitErr := time.ParseDuration(args[1])
	if err := errors.Join(codeErr, limitErr); err != nil {
		return "", err
	}
	f := c.request(int32(code), limit)
	if f == nil {
		return "nothing", nil
	}
	if f.Code == 39 { // the response to a check names the half message as the check does
		r.subjects = append(r.subjects, subject{"sentOffset": ext(f, "tranStateTableOffset"),
			"sentPosition": ext(f, "commitLogOffset"), "sentKey": ext(f, "msgId")})
	}
	q := &request{verb: verb{records: f.Code == 39}, run: r, frame: f, shown: args[2:]}
	return q.describe(f), q.err
}

func (r *run) repeat(ctx context.Context, c *conn, s step) (outcome string, err error) {
	deadline := time.Now().Add(untilLimit)
	for n := 1; ; n++ {
		known := len(r.subjects)
		if outcome, err = r.call(ctx, c, s); err != nil {
			return "", err
		}
		switch {
		case s.until && len(r.subjects) == known && time.Now().Before(deadline):
			time.Sleep(untilInterval)
		case n >= s.times || !strings.HasPrefix(outcome, "0"):
			return outcome, nil
		}
	}
}

func (r *run) call(ctx context.Context, c *conn, s step) (string, error) {
	q, err := r.request(s)
	if err != nil {
		return "", err
	}
	if err := c.send(q.frame); err != nil {
		return "", err
	}
	if s.start {
		r.started[s.client] = append(r.started[s.client], q)
	}
	if s.start || q.frame.Oneway() {
		time.Sleep(effectTime)
		return "", nil
	}
	return r.finish(ctx, c, q)
}

func (r *run) finish(ctx context.Context, c *conn, q *request) (string, error) {
	f, failure := await(c, q)
	if f == nil {
		return failure, nil
	}
	if q.stores && r.Asynchronous {
		if err := r.barrier(ctx); err != nil {
			return "", err
		}
	}
	return q.describe(f), q.err
}

// await repeats a request that a busy server has refused without serving it.
func await(c *conn, q *request) (*remoting.Frame, string) {
	for deadline := time.Now().Add(responseLimit); ; time.Sleep(20 * stepTime) {
		f, failure := c.response(q.frame, responseLimit)
		if f == nil || f.Code != 2 || time.Now().After(deadline) {
			return f, failure
		}
		_ = c.send(q.frame) // it was encoded before
	}
}

// barrier returns when all stored messages are readable. A broker builds its consume queues in the
// order of its commit log, so it is enough to wait for one more message.
func (r *run) barrier(ctx context.Context) error {
	sent, err := r.must(ctx, "send topic=Barrier body=x -.UNIQ_KEY")
	if err != nil {
		return err
	}
	for deadline := time.Now().Add(responseLimit); time.Now().Before(deadline); time.Sleep(stepTime) {
		end, err := r.must(ctx, "max topic=Barrier")
		if err != nil {
			return err
		}
		var stored, readable int64
		if _, err := fmt.Sscan(ext(sent, "queueOffset")+" "+ext(end, "offset"), &stored, &readable); err != nil || readable > stored {
			return err
		}
	}
	return errors.New("the broker's consume queues do not advance")
}

// must sends a request that is no part of the outcome, on a connection of its own.
func (r *run) must(ctx context.Context, text string) (*remoting.Frame, error) {
	s, err := parseStep(text)
	if err != nil {
		return nil, err
	}
	q, err := r.request(s)
	if err != nil {
		return nil, err
	}
	c, err := r.conn(ctx, "setup", q.nameServer)
	if err != nil {
		return nil, err
	}
	if err := c.send(q.frame); err != nil {
		return nil, err
	}
	f, failure := await(c, q)
	if f == nil {
		return nil, fmt.Errorf("%s: %s", text, failure)
	}
	if f.Code != 0 {
		return nil, fmt.Errorf("%s: code %d: %s", text, f.Code, f.Remark)
	}
	return f, nil
}
