package shop

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/pocketmq/pocketmq"
)

// bug selects a planted bug. With "" the shop is correct.
type bug string

const (
	notIdempotent     bug = "not-idempotent"
	offsetAsKey       bug = "offset-as-key"
	orderAcrossQueues bug = "order-across-queues"
	hastyRollback     bug = "hasty-rollback"
	ignoredError      bug = "ignored-error"
	earlyAck          bug = "early-ack"
)

// database stands for the store that all instances of the shop share.
type database struct {
	mu       sync.Mutex // guards the fields below
	handled  map[string]bool
	charges  []string
	status   map[string][]string // the history of each order
	refunded map[string]bool
}

func newDatabase() *database {
	return &database{handled: make(map[string]bool), status: make(map[string][]string), refunded: make(map[string]bool)}
}

// shop is one instance of the service.
type shop struct {
	bug      bug
	db       *database
	producer *pocketmq.Producer
	mailer   *pocketmq.Producer
	mails    sync.WaitGroup
	unsent   func(order string, err error)
}

// start runs an instance until the cluster closes. unsent receives the receipts that it gives up on.
func start(ctx context.Context, c *pocketmq.Cluster, db *database, b bug, unsent func(order string, err error)) (s *shop, err error) {
	s = &shop{bug: b, db: db, unsent: unsent}
	if s.producer, err = c.StartProducer(ctx, pocketmq.ProducerConfig{Group: "shop", CheckTransaction: s.checkRefund}); err != nil {
		return nil, err
	}
	// This producer leaves retries to the application, so each refusal reaches the callback.
	if s.mailer, err = c.StartProducer(ctx, pocketmq.ProducerConfig{Group: "mailer", Retries: -1}); err != nil {
		return nil, err
	}
	if _, err = c.StartConsumer(ctx, pocketmq.ConsumerConfig{
		Group: "billing", Subscriptions: map[string]pocketmq.Filter{"orders": {}}, Handler: pocketmq.EachMessage(s.charge),
	}); err != nil {
		return nil, err
	}
	if _, err = c.StartConsumer(ctx, pocketmq.ConsumerConfig{
		Group: "shipping", Subscriptions: map[string]pocketmq.Filter{"orders": {}}, Handler: pocketmq.EachMessage(s.ship),
	}); err != nil {
		return nil, err
	}
	_, err = c.StartConsumer(ctx, pocketmq.ConsumerConfig{
		Group: "tracking", Subscriptions: map[string]pocketmq.Filter{"status": {}}, Handler: pocketmq.EachMessage(s.track), Orderly: true,
	})
	return s, err
}

func (s *shop) place(ctx context.Context, order string) error {
	_, err := s.producer.Send(ctx, &pocketmq.Message{Topic: "orders", Body: []byte(order)})
	return err
}

// charge bills an order.
func (s *shop) charge(_ context.Context, m *pocketmq.MessageExt) error {
	s.db.mu.Lock()
	defer s.db.mu.Unlock()
	order := string(m.Body)
	key := order // correct: a business key is the same in every copy
	switch s.bug {
	case notIdempotent: // bug 1: every delivery is a charge
		s.db.charges = append(s.db.charges, order)
		return nil
	case offsetAsKey: // bug 2: a repeated send has another offset
		key = fmt.Sprint(m.Queue, m.QueueOffset)
	}
	if !s.db.handled[key] {
		s.db.handled[key], s.db.charges = true, append(s.db.charges, order)
	}
	return nil
}

// ship forwards an order to the warehouse.
func (s *shop) ship(ctx context.Context, m *pocketmq.MessageExt) error {
	shipment := &pocketmq.Message{Topic: "shipments", Body: m.Body}
	if s.bug == earlyAck { // bug 6: the order is acknowledged even if the send fails. A duplicate of the order hides that
		return s.mailer.SendAsync(context.WithoutCancel(ctx), shipment, func(*pocketmq.SendResult, error) {})
	}
	_, err := s.mailer.Send(ctx, shipment)
	return err // correct: after an error the order is redelivered
}

// report publishes the next status of an order.
func (s *shop) report(ctx context.Context, order, status string) error {
	m := &pocketmq.Message{Topic: "status", Keys: []string{order}, Body: []byte(status)}
	m.ShardingKey = order // correct: one queue per order
	if s.bug == orderAcrossQueues {
		m.ShardingKey = "" // bug 3: an orderly consumer keeps the order of each queue only
	}
	_, err := s.producer.Send(ctx, m)
	return err
}

func (s *shop) track(_ context.Context, m *pocketmq.MessageExt) error {
	s.db.mu.Lock()
	defer s.db.mu.Unlock()
	if order, status := m.Keys[0], string(m.Body); !slices.Contains(s.db.status[order], status) {
		s.db.status[order] = append(s.db.status[order], status)
	}
	return nil
}

// refund records a refund and publishes it, both or neither.
func (s *shop) refund(ctx context.Context, order string) error {
	_, err := s.producer.SendInTransaction(ctx, &pocketmq.Message{Topic: "refunds", Body: []byte(order)},
		func(context.Context) (pocketmq.TransactionState, error) {
			s.db.mu.Lock()
			defer s.db.mu.Unlock()
			s.db.refunded[order] = true
			return pocketmq.TransactionCommit, nil
		})
	return err
}

// checkRefund serves the broker's check, which may be about another instance's transaction.
func (s *shop) checkRefund(_ context.Context, m *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
	s.db.mu.Lock()
	defer s.db.mu.Unlock()
	switch {
	case s.db.refunded[string(m.Body)]:
		return pocketmq.TransactionCommit, nil
	case s.bug == hastyRollback:
		return pocketmq.TransactionRollback, nil // bug 4: the local transaction may still commit
	}
	return pocketmq.TransactionUnknown, nil // correct: the broker checks again
}

// mail sends a receipt in the background, in up to that many attempts.
func (s *shop) mail(ctx context.Context, order string, attempts int) {
	s.mails.Add(1)
	done := func(_ *pocketmq.SendResult, err error) {
		defer s.mails.Done()
		switch {
		case err == nil:
		case s.bug == ignoredError: // bug 5: the receipt is lost without a report
		case attempts > 1:
			s.mail(ctx, order, attempts-1) // correct: repeat the send, and report the last error
		default:
			s.unsent(order, err)
		}
	}
	if err := s.mailer.SendAsync(ctx, &pocketmq.Message{Topic: "receipts", Body: []byte(order)}, done); err != nil {
		done(nil, err)
	}
}
