package produce

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"strings"
	"sync"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// maxAborted is how many failed prepares a producer remembers.
const maxAborted = 10_000

// LocalFunc runs a local transaction or looks up its outcome.
type LocalFunc = func(context.Context) (protocol.TransactionState, error)

// Transaction is the outcome of SendInTransaction.
type Transaction struct {
	Prepared   *Result // nil if the prepare failed
	PrepareErr error   // may come with Prepared, as for Send
	State      protocol.TransactionState
}

// SendInTransaction prepares m, runs local and sends its decision.
// Java: DefaultMQProducerImpl.sendMessageInTransaction.
func (p *Producer) SendInTransaction(ctx context.Context, m *message.Message, local LocalFunc) (Transaction, error) {
	m, observer, err := p.interceptOne(ctx, m, true)
	if err != nil {
		return Transaction{}, err
	}
	tx, err := p.transact(ctx, m, local)
	if tx.Prepared != nil {
		tx.Prepared.State = tx.State
	}
	observer.notify(tx.Prepared, err)
	return tx, err
}

func (p *Producer) transact(ctx context.Context, m *message.Message, local LocalFunc) (tx Transaction, err error) {
	if err := p.begin(); err != nil {
		return tx, err
	}
	defer p.sends.Leave()
	out, err := p.prepareTransactional(m, local)
	if err != nil {
		p.failed.Add(1)
		return tx, err
	}
	p.transactions.start(out.msgID)
	defer p.transactions.finish(out.msgID)

	tx.Prepared, tx.PrepareErr = p.count(p.deliver(ctx, out))
	switch {
	case tx.Prepared == nil:
		if out.maybeStored {
			p.transactions.abort(out.msgID)
		}
		return tx, tx.PrepareErr
	case tx.PrepareErr != nil:
		// The prepared record could be lost, and a local commit would then have no message.
		p.transactions.abort(out.msgID)
		tx.State, err = protocol.TransactionRollback, fmt.Errorf("the local transaction did not run: %w", tx.PrepareErr)
	default:
		tx.State, err = decide(ctx, "the local transaction", local)
	}
	if tx.State == protocol.TransactionUnknown {
		return tx, err
	}
	// The decision stands even if the caller has given up.
	if endErr := p.end(context.WithoutCancel(ctx), tx.Prepared, tx.State); endErr != nil {
		err = errors.Join(err, fmt.Errorf("end transaction %s with %v: %w", out.msgID, tx.State, endErr))
	}
	return tx, err
}

func (p *Producer) prepareTransactional(m *message.Message, local LocalFunc) (*outgoing, error) {
	switch {
	case p.cfg.CheckTransaction == nil:
		return nil, fmt.Errorf("%w: SendInTransaction needs ProducerConfig.CheckTransaction", protocol.ErrInvalidConfig)
	case local == nil:
		return nil, fmt.Errorf("%w: the local transaction function is nil", protocol.ErrIllegalMessage)
	case m != nil && delayed(m):
		return nil, fmt.Errorf("%w: a transactional message cannot be delayed; set no DelayLevel, Delay or DeliverAt", protocol.ErrIllegalMessage)
	}
	var buf [128]byte
	props := message.AppendProperty(buf[:0], message.PropTransactionPrepared, "true")
	props = message.AppendProperty(props, message.PropProducerGroup, p.cfg.Group)
	out, err := p.prepareWith(m, brokerRoom, string(props))
	if err != nil {
		return nil, err
	}
	out.req.SysFlag |= message.FlagTransactionPrepared
	return out, nil
}

// decide calls user code. An error, a panic or an invalid state gives TransactionUnknown
// and an error.
func decide(ctx context.Context, what string, f LocalFunc) (_ protocol.TransactionState, err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("%s panicked: %v\n%s", what, r, debug.Stack())
		}
	}()
	state, err := f(ctx)
	switch {
	case err != nil:
		return protocol.TransactionUnknown, fmt.Errorf("%s failed: %w", what, err)
	case state < protocol.TransactionUnknown || state > protocol.TransactionRollback:
		return protocol.TransactionUnknown, fmt.Errorf("%s returned %v; use TransactionCommit, TransactionRollback or TransactionUnknown", what, state)
	}
	return state, nil
}

// end sends the decision about a prepared message.
func (p *Producer) end(ctx context.Context, res *Result, state protocol.TransactionState) error {
	_, position, err := message.ParseOffsetMsgID(res.OffsetMsgID)
	if err != nil {
		return err
	}
	_, err = callMaster(ctx, p, res.Queue.BrokerName, &protocol.EndTransactionRequest{
		Topic: res.Queue.Topic, ProducerGroup: p.cfg.Group, TableIndex: res.QueueOffset, Position: position,
		State: state, MsgID: res.MsgID, TransactionID: res.MsgID,
	})
	return err
}

// transactions holds, by unique key, the transactions that CheckTransaction could get
// wrong: a running one has not committed yet, and the caller may have repeated an aborted
// one with a new message.
type transactions struct {
	mu      sync.Mutex      // guards the fields below
	running map[string]bool // inside SendInTransaction
	aborted map[string]bool // possibly prepared, but the local function never ran
	order   []string        // keys of aborted, oldest first
}

func newTransactions() *transactions {
	return &transactions{running: make(map[string]bool), aborted: make(map[string]bool)}
}

func (t *transactions) start(key string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.running[key] = true
}

func (t *transactions) finish(key string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.running, key)
}

func (t *transactions) abort(key string) {
	key = strings.Clone(key) // do not retain the message's properties
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.order) == maxAborted {
		delete(t.aborted, t.order[0])
		t.order = t.order[1:]
	}
	t.aborted[key], t.order = true, append(t.order, key)
}

func (t *transactions) lookup(key string) (running, aborted bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.running[key], t.aborted[key]
}
