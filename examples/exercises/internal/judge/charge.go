package judge

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/text/i18n"
)

// The rules of the exercise.
const (
	paidOnce rule = iota + 1
	allFinished
)

func chargeExercise(s Solutions) exercise {
	return exercise{
		name:  "charge",
		title: i18n.T("Make a handler idempotent across a crash and a rebalance"),
		goal: i18n.T("Charge is a consumer's handler. It must call db.Pay for the order in m.Keys[0]. The process can crash at any moment, " +
			"a database call can fail, the shop can send an order again, and a rebalance can give a message to a second process while the first " +
			"still handles it. After an error or a crash the message is delivered again. Each process has its own biller, and all share db. " +
			"db.Put and db.Has store and look up keys. db.Transaction makes several calls atomic, and transactions run one at a time."),
		rules: []i18n.Text{
			i18n.T("Every order is paid exactly once."),
			i18n.T("Every message is finished: in the end, Charge returns nil for it."),
		},
		hint: i18n.T("Remember paid orders where every process sees them, under the one value that all copies of an order share. " +
			"Then ask what happens if the process crashes or stalls between any two of your calls."),
		java:  "MessageListenerConcurrently, ConsumeMessageConcurrentlyService, RemoteBrokerOffsetStore, RebalanceImpl",
		unit:  i18n.T("orders that are not paid exactly once"),
		fixed: 1,
		yours: func(r *run) error { return playCharge(r, s.NewBiller) },
	}
}

// fate is the fault that one order meets.
type fate struct {
	kind string // "crash", "error", "rebalance", or "resend", whose second message meets the error
	call int    // it comes before this database call of the handler. A crash also comes after an earlier return
}

// billing is the state of the scenario.
type billing struct {
	*run
	cluster   *pocketmq.Cluster
	newBiller func() Biller
	db        *database
	closing   sync.WaitGroup

	mu        sync.Mutex // guards the fields below
	processes []*process // the last one has the queue
	fates     map[string]fate
	ids       []string // of messages; a story gives their index
	mostCalls int      // to the database, in one call of the handler
	err       error
}

// process is one consumer.
type process struct {
	name     string
	biller   Biller
	consumer *pocketmq.Consumer
	seen     map[string]bool // orders; only its handler uses it
}

// newest gives all queues to the process that has started last.
type newest struct{}

func (newest) Name() string { return "NEWEST" }

func (newest) Allocate(_, self string, queues []pocketmq.MessageQueue, members []string) ([]pocketmq.MessageQueue, error) {
	if self != members[len(members)-1] {
		return nil, nil
	}
	return slices.Clone(queues), nil
}

func playCharge(r *run, newBiller func() Biller) (err error) {
	b := &billing{run: r, newBiller: newBiller, db: newDatabase(), fates: make(map[string]fate)}
	if b.cluster, err = r.cluster(1, pocketmq.Timings{}, "broker-a"); err != nil {
		return err
	}
	defer b.cluster.Close()
	defer b.closing.Wait()
	shop, err := b.cluster.StartProducer(r.ctx, pocketmq.ProducerConfig{})
	if err == nil && r.fixed == seeded { // a chance copy can also hide a lost payment
		err = b.cluster.SetChaos(r.ctx, fmt.Sprint(r.seed, ":duplicate,lost-response"))
	}
	if err != nil {
		return err
	}
	b.start()
	if len(b.processes) == 0 {
		return b.err
	}
	fates := []fate{{"resend", 0}} // without a fault, to count the handler's calls
	for i := 0; i < len(fates); i++ {
		order := fmt.Sprint("order-", i+1)
		finished, err := b.playOrder(shop, order, fates[i])
		if i == 0 {
			fates = append(fates, b.everyFault()...)
		}
		paid := b.db.payments(order)
		switch {
		case err != nil || r.ctx.Err() != nil:
			return err
		case !finished:
			r.fail(allFinished, order, i18n.T("Charge keeps returning an error for %s. The message will become a dead letter.", order))
			r.update(func(res *result) { res.score += float64(len(fates) - i) })
			return nil
		case paid != 1:
			r.fail(paidOnce, order, i18n.T("%s was paid %d times.", order, paid))
			r.update(func(res *result) { res.score++ })
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.err
}

// everyFault returns each kind of fault at each of the handler's calls, and after its last.
func (b *billing) everyFault() (fates []fate) {
	const maxCalls = 16 // keeps the number of a process at two digits
	b.mu.Lock()
	defer b.mu.Unlock()
	for call := 1; call <= min(b.mostCalls+1, maxCalls); call++ {
		fates = append(fates, fate{"crash", call}, fate{"error", call}, fate{"rebalance", call}, fate{"resend", call})
	}
	b.rand.Shuffle(len(fates), func(i, j int) { fates[i], fates[j] = fates[j], fates[i] })
	return fates
}

// playOrder sends an order, and again if it was paid once. That shows whether its fault has left the payment unrecorded.
func (b *billing) playOrder(shop *pocketmq.Producer, order string, f fate) (finished bool, err error) {
	b.setFate(order, f)
	finished, err = b.sell(shop, order, i18n.T("The shop sends %s.", order))
	if !finished || b.db.payments(order) != 1 {
		return finished, err
	}
	if f.kind == "resend" {
		b.setFate(order, fate{"error", f.call})
	}
	if b.fixed != seeded {
		b.start() // a new process knows only what the database has
		b.sleep(time.Second)
	}
	return b.sell(shop, order, i18n.T("The shop has not seen the result, and sends %s again as a new message.", order))
}

func (b *billing) setFate(order string, f fate) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.fates[order] = f
}

// sell sends an order, and reports whether the group has finished it within two retries.
func (b *billing) sell(shop *pocketmq.Producer, order string, sentence i18n.Text) (bool, error) {
	b.tell(order, sentence)
	if _, err := shop.Send(b.ctx, &pocketmq.Message{Topic: topic, Keys: []string{order}, Body: []byte("one book")}); err != nil {
		return false, err
	}
	ctx, cancel := context.WithTimeout(b.ctx, hangAfter+10*time.Second)
	defer cancel()
	if err := b.cluster.WaitConsumed(ctx, group); err != nil {
		if ctx.Err() != nil {
			err = nil
		}
		return false, err
	}
	// For a handler that has lost its queue. Whole steps hide the jitter of commits, so a seed repeats its times.
	if !b.sleep((b.clock.Now() + stall + time.Second).Truncate(10*time.Second) + 10*time.Second - b.clock.Now()) {
		return false, nil
	}
	b.mu.Lock()
	replaced := slices.Clone(b.processes[:len(b.processes)-1])
	b.mu.Unlock()
	for _, p := range replaced {
		_ = p.consumer.Close() // it has no queue
	}
	return true, nil
}

// start starts a process, which takes the queue.
func (b *billing) start() {
	p := &process{seen: make(map[string]bool)}
	if !b.call("", "newBiller", func() { p.biller = b.newBiller() }) {
		return
	}
	b.mu.Lock()
	p.name = fmt.Sprintf("process-%02d", len(b.processes)+1)
	b.processes = append(b.processes, p)
	b.mu.Unlock()
	consumer, err := b.cluster.StartConsumer(b.ctx, pocketmq.ConsumerConfig{
		Group: group, InstanceName: p.name, Subscriptions: map[string]pocketmq.Filter{topic: {}}, From: pocketmq.FromFirstOffset,
		Strategy: newest{}, Concurrency: 1,
		Handler: pocketmq.EachMessage(func(ctx context.Context, m *pocketmq.MessageExt) error { return b.handle(ctx, p, m) }),
	})
	b.mu.Lock()
	defer b.mu.Unlock()
	p.consumer = consumer
	if err != nil {
		b.err, b.processes = err, b.processes[:len(b.processes)-1]
	}
}

func (b *billing) handle(ctx context.Context, p *process, m *pocketmq.MessageExt) error {
	if !b.sleep(time.Millisecond) { // for start to finish
		return b.ctx.Err()
	}
	order := m.Keys[0]
	b.mu.Lock()
	if !slices.Contains(b.ids, m.MsgID) {
		b.ids = append(b.ids, m.MsgID)
	}
	id, consumer := slices.Index(b.ids, m.MsgID)+1, p.consumer
	d := &delivery{billing: b, process: p.name, order: order, fate: b.fates[order]}
	delete(b.fates, order)
	b.mu.Unlock()
	b.tell(order, i18n.T("%s gets %s, with message ID no. %d at offset %d.", p.name, order, id, m.QueueOffset))
	var err error
	switch {
	case !b.callWithin(hangAfter, order, "Charge", func() { err = p.biller.Charge(d, m) }):
		return b.ctx.Err()
	case d.crashed || d.fate.kind == "crash":
		if !d.crashed {
			b.tell(order, i18n.T("%s returns from Charge, and crashes before the broker learns of that.", p.name))
		}
		b.cluster.Inject(pocketmq.Fault{From: consumer.ClientID(), Err: errors.New("crashed")})
		b.closing.Go(func() {
			b.start()
			_ = consumer.Close() // it cannot commit
		})
		<-ctx.Done()
		return ctx.Err()
	case err != nil:
		b.tell(order, i18n.T("%s returns the error %q.", p.name, err.Error()))
	case d.calls == 0 && !p.seen[order]:
		b.tell(order, i18n.T("%s returns nil without a database call. If a package variable has told it to, note that real processes share none.", p.name))
		b.fail(paidOnce, order, i18n.T("%s skipped %s, of which it could know nothing.", p.name, order))
	default:
		b.tell(order, i18n.T("%s returns nil.", p.name))
	}
	p.seen[order] = true
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mostCalls = max(b.mostCalls, d.calls)
	return err
}
