package txn

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/logstate"
	"github.com/pocketmq/pocketmq/internal/broker/statemark"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/rocketmq/originprops"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

const (
	// maxAge ends a transaction whose producer group stays away. After a downtime the
	// group still gets as many scans to connect as a transaction gets checks.
	maxAge = 72 * time.Hour

	// window limits a group's unresolved checks in one scan. Clients drop checks when
	// their queue is full, and those would count without a response.
	window = 1000
	// A scan leaves a group for the next one if its window stays full for windowWait.
	windowWait = time.Second
	windowPoll = 10 * time.Millisecond
)

// checkCounts holds how often this master has checked open transactions, by position.
type checkCounts []checkCount

type checkCount struct {
	position int64
	n        int
}

func (c checkCounts) of(position int64) int {
	i, found := slices.BinarySearchFunc(c, position, func(c checkCount, position int64) int { return cmp.Compare(c.position, position) })
	if !found {
		return 0
	}
	return c[i].n
}

// producers is a producer group during one scan.
type producers struct {
	peers   []protocol.Handler
	asked   []int64       // positions, possibly unresolved
	busy    bool          // its remaining transactions wait for the next scan
	stalled time.Duration // spent waiting since a check was last sent
}

// send sends a check to a random producer. It retries, because a burst of checks can fill
// a connection's write queue.
func (g *producers) send(ctx context.Context, q *protocol.CheckTransactionStateRequest) error {
	for ; ; g.stalled += windowPoll {
		err := g.offer(ctx, q)
		if err == nil {
			g.stalled = 0
		}
		if err == nil || errors.Is(err, protocol.ErrAccessDenied) || g.stalled >= windowWait || node.Sleep(ctx, windowPoll) != nil {
			return err
		}
	}
}

// offer tries one random producer among those that may publish to the topic.
func (g *producers) offer(ctx context.Context, q *protocol.CheckTransactionStateRequest) (err error) {
	first := rand.IntN(len(g.peers))
	for i := range g.peers {
		if _, err = g.peers[(first+i)%len(g.peers)].Handle(ctx, q); !errors.Is(err, protocol.ErrAccessDenied) {
			break
		}
	}
	return err
}

// pass is one scan of the table.
type pass struct {
	*Service
	now         time.Time
	clockBehind bool // store times do not show the age
	groups      map[string]*producers
	leftAt      map[uint32]int64 // the next Service.resumeAt
}

// scan checks or discards each transaction that is past its immunity. A failure affects
// only its own entry. With firstChecks, it leaves out those that were checked before.
func (s *Service) scan(ctx context.Context, firstChecks bool) {
	// A broker that cannot store the decisions must not use up the checks.
	if s.AwaitResume(ctx) != nil || s.Log.CatchUp(ctx) != nil || s.Log.Replica.CheckLease(s.Log.Replica.Role()) != nil {
		return
	}
	p := pass{s, time.Now(), s.Log.Storage.ClockIsBehind(), make(map[string]*producers), make(map[uint32]int64)}
	if !firstChecks {
		s.scans++
	}
	last, before := s.Log.Storage.Written(), *s.checks.Load()
	var after checkCounts
	var failed int
	var firstErr error
	for e := range s.inTurn(last) {
		if ctx.Err() != nil {
			break
		}
		n := before.of(e.Position)
		if firstChecks && n > 0 {
			after = append(after, checkCount{e.Position, n})
			continue
		}
		asked, err := p.visit(ctx, e, n)
		if err != nil {
			failed, firstErr = failed+1, cmp.Or(firstErr, fmt.Errorf("position %d: %w", e.Position, err))
		}
		if asked && s.Log.Storage.Err() == nil {
			n++
		}
		if n > 0 {
			after = append(after, checkCount{e.Position, n})
		}
	}
	slices.SortFunc(after, func(a, b checkCount) int { return cmp.Compare(a.position, b.position) })
	s.checks.Store(&after)
	if !firstChecks {
		s.resumeAt = p.leftAt
	}
	if failed > 0 && ctx.Err() == nil {
		s.Log.Env.Log.Warn("some transactions could not be checked and stay open", "count", failed, "err", firstErr)
	}
}

// inTurn yields the open entries up to a position. Those of each producer group begin where
// the last scan left it, and wrap around.
func (s *Service) inTurn(last int64) iter.Seq[logstate.Entry] {
	return func(yield func(logstate.Entry) bool) {
		for _, wrapped := range []bool{false, true} {
			for e := range s.State.after(0) {
				if e.Position > last || wrapped && len(s.resumeAt) == 0 {
					break
				}
				if e.Position < s.resumeAt[e.Hash] == wrapped && !yield(e) {
					return
				}
			}
		}
	}
}

// visit handles a transaction that has been checked n times.
func (p *pass) visit(ctx context.Context, e logstate.Entry, n int) (asked bool, _ error) {
	if p.awaitsSpace(e.Position) {
		return false, nil
	}
	due := time.UnixMilli(e.Due - p.shift(e.Position))
	if due.After(p.now) && !p.clockBehind || p.leftAt[e.Hash] > 0 && n < p.MaxChecks.Get() {
		return false, nil
	}
	v, err := p.read(e.Position)
	if err != nil {
		return false, err
	}
	if p.immuneUntil(e, v).After(p.now) {
		return false, nil
	}
	name := property(v, message.PropProducerGroup)
	group := p.groups[string(name)]
	if group == nil {
		group = &producers{peers: p.Members.ProducerGroupPeers(string(name))}
		p.groups[string(name)] = group
	}
	overdue := p.now.Sub(due) > maxAge && p.scans > p.MaxChecks.Get()
	switch offline := len(group.peers) == 0; {
	case n >= p.MaxChecks.Get():
		return false, p.discard(ctx, v, "checks")
	case offline && overdue:
		return false, p.discard(ctx, v, "age")
	case offline:
		return false, nil
	case !p.awaitWindow(ctx, group):
		p.leftAt[e.Hash] = cmp.Or(p.leftAt[e.Hash], e.Position)
		return false, nil
	}
	err = group.send(ctx, p.checkOf(v, n))
	if errors.Is(err, protocol.ErrAccessDenied) { // for this topic, the group is offline
		if overdue {
			return false, p.discard(ctx, v, "age")
		}
		return false, nil
	}
	if err != nil {
		return false, err
	}
	p.sent.Add(1)
	group.asked = append(group.asked, e.Position)
	return true, nil
}

// checkOf returns the check of a transaction that has been checked n times.
func (s *Service) checkOf(v message.View, n int) *protocol.CheckTransactionStateRequest {
	t := s.describe(v)
	added := originprops.Origin(message.AppendProperty([]byte(originprops.Of(s.Log.Env.Cluster)), message.PropTransactionCheckTimes, strconv.Itoa(n+1)))
	return &protocol.CheckTransactionStateRequest{
		Topic: t.Topic, BrokerName: s.Log.Env.Name, TableIndex: t.TableIndex, Position: t.Position,
		MsgID: t.TransactionID, TransactionID: t.TransactionID, OffsetMsgID: t.OffsetMsgID, Record: statemark.Release(v, added),
	}
}

// awaitWindow reports whether a group can take another check.
func (p *pass) awaitWindow(ctx context.Context, group *producers) bool {
	for waited := time.Duration(0); len(group.asked) >= window && !group.busy; waited += windowPoll {
		group.busy = waited >= windowWait || node.Sleep(ctx, windowPoll) != nil
		group.asked = slices.DeleteFunc(group.asked, func(position int64) bool { return !p.State.isOpen(position) })
	}
	return !group.busy
}
