package produce

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Limits of transaction checks. The broker repeats a dropped check in its next scan.
const (
	checkWorkers  = 8
	checkTimeout  = 30 * time.Second // of CheckTransaction's context
	maxChecks     = 10_000           // queued or running
	maxCheckBytes = 256 << 20        // of their records
)

// check is a broker's query about one prepared record.
type check struct {
	addr    string // of the broker
	req     *protocol.CheckTransactionStateRequest
	aborted bool // see transactions
}

// checkID is equal for repetitions of a check.
type checkID struct {
	addr     string
	position int64
}

func (c *check) id() checkID { return checkID{c.addr, c.req.Position} }

// startChecks starts the workers and registers the producer with all masters, any of
// which may hold transactions of an earlier process.
func (p *Producer) startChecks() {
	p.transactions, p.checks, p.checkers = newTransactions(), newCheckQueue(), node.NewTasks(p.ctx)
	p.checkers.Go(p.client.HeartbeatMasters)
	for range checkWorkers {
		p.checkers.Go(func(ctx context.Context) {
			for {
				select {
				case c := <-p.checks.ready:
					p.serveCheck(ctx, c)
				case <-ctx.Done():
					return
				}
			}
		})
	}
}

// enqueueCheck passes a check to the workers without blocking.
func (p *Producer) enqueueCheck(addr string, q *protocol.CheckTransactionStateRequest) {
	if p.cfg.CheckTransaction == nil {
		p.log.Warn("transaction check dropped: set CheckTransaction on every producer of the group", "broker", addr, "transaction", truncate.Name(q.MsgID))
		return
	}
	running, aborted := p.transactions.lookup(q.MsgID)
	if running {
		return // SendInTransaction sends the decision
	}
	if !p.checks.add(&check{addr, protocol.Detached(q), aborted}) {
		p.log.Warn("transaction check dropped: the queue is full", "broker", addr, "transaction", truncate.Name(q.MsgID))
	}
}

// serveCheck counts as a send, so that Shutdown and Close wait for it.
func (p *Producer) serveCheck(ctx context.Context, c *check) {
	done := sync.OnceFunc(func() { p.checks.done(c) })
	defer done()
	p.sends.Enter()
	defer p.sends.Leave()
	if ctx.Err() != nil || p.draining.Load() {
		return
	}
	if err := p.resolve(ctx, c, done); err != nil && ctx.Err() == nil {
		p.log.Warn("transaction check failed", "broker", c.addr, "transaction", truncate.Name(c.req.MsgID), "err", err)
	}
}

// resolve sends the outcome, even an unknown one, to the broker that sent the check. It does not
// retry: the broker checks again. Java: DefaultMQProducerImpl.checkTransactionState.
func (p *Producer) resolve(ctx context.Context, c *check, done func()) error {
	q := c.req
	m, err := p.codec.DecodeExt(q.Record, q.BrokerName, q.Topic)
	if err != nil {
		return err
	}
	if group := m.Property(message.PropProducerGroup); group != p.cfg.Group {
		return fmt.Errorf("it belongs to producer group %q", truncate.Name(group))
	}
	end := &protocol.EndTransactionRequest{
		Topic: m.Queue.Topic, ProducerGroup: p.cfg.Group, TableIndex: q.TableIndex, Position: q.Position,
		State: protocol.TransactionRollback, FromCheck: true, MsgID: m.MsgID, TransactionID: q.TransactionID,
	}
	if !c.aborted {
		end.State, err = decide(ctx, "CheckTransaction", func(ctx context.Context) (protocol.TransactionState, error) {
			ctx, cancel := context.WithTimeout(ctx, checkTimeout)
			defer cancel()
			return p.cfg.CheckTransaction(ctx, m)
		})
	}
	if end.State == protocol.TransactionUnknown {
		done() // the next check may arrive before the response
	}
	ctx, cancel := context.WithTimeout(ctx, p.cfg.SendTimeout)
	defer cancel()
	_, sendErr := client.Call(ctx, p.client, c.addr, end)
	return cmp.Or(err, sendErr)
}

// checkQueue holds each check once, so that one slow transaction cannot occupy all workers.
type checkQueue struct {
	ready chan *check // has room for all of pending

	mu      sync.Mutex       // guards the fields below
	pending map[checkID]bool // queued or running
	bytes   int              // of their records
}

func newCheckQueue() *checkQueue {
	return &checkQueue{ready: make(chan *check, maxChecks), pending: make(map[checkID]bool)}
}

// add queues c unless it is pending already. It returns false if there is no room.
func (q *checkQueue) add(c *check) bool {
	q.mu.Lock()
	if repeated := q.pending[c.id()]; repeated || len(q.pending) >= maxChecks || q.bytes >= maxCheckBytes {
		q.mu.Unlock()
		return repeated
	}
	q.pending[c.id()] = true
	q.bytes += len(c.req.Record)
	q.mu.Unlock()
	q.ready <- c
	return true
}

// done releases a check taken from ready.
func (q *checkQueue) done(c *check) {
	q.mu.Lock()
	defer q.mu.Unlock()
	delete(q.pending, c.id())
	q.bytes -= len(c.req.Record)
}
