package watermill

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/pocketmq/pocketmq"
)

// nackDelay is the default time before a message is redelivered after Nack.
const nackDelay = 100 * time.Millisecond

var errNack = errors.New("the Watermill handler called Nack")

// SubscriberConfig configures a [Subscriber].
type SubscriberConfig struct {
	// Cluster is the embedded cluster to use. Without one, Configure must set NameServers and Transport.
	Cluster *pocketmq.Cluster

	// Group names the subscribers that share the messages of a topic and resume where they
	// stopped. At the brokers each topic has its own consumer group, "<Group>--<topic>". Without a
	// Group, every subscription receives all stored messages, and its progress is not kept.
	Group string

	// Configure may change the consumer of a subscription before it starts, except its Handler and
	// ReuseMessages. The consumer is orderly, starts at the first offset, has a Concurrency of 1,
	// and redelivers a message 100 ms after Nack (Timings.OrderlySuspend).
	Configure func(topic string, consumer *pocketmq.ConsumerConfig)
}

// Subscriber implements Watermill's message.Subscriber. It is safe for concurrent use.
type Subscriber struct {
	cfg     SubscriberConfig
	closing chan struct{}
	running sync.WaitGroup // subscriptions

	mu     sync.Mutex // guards the rest
	closed bool
	errs   []error // of closing the consumers
}

// NewSubscriber returns a Subscriber. It connects at the first Subscribe.
func NewSubscriber(cfg SubscriberConfig) *Subscriber {
	return &Subscriber{cfg: cfg, closing: make(chan struct{})}
}

// Subscribe starts a consumer of a topic, which need not exist yet. The channel is closed when ctx
// ends or the Subscriber is closed. Messages that were not acknowledged by then are redelivered.
func (s *Subscriber) Subscribe(ctx context.Context, topic string) (<-chan *message.Message, error) {
	s.mu.Lock()
	closed := s.closed
	if !closed {
		s.running.Add(1)
	}
	s.mu.Unlock()
	if closed {
		return nil, fmt.Errorf("subscribe to %q: %w", topic, pocketmq.ErrClosed)
	}
	defer s.running.Done()

	handled, out := make(chan *message.Message), make(chan *message.Message)
	consumer, err := s.startConsumer(ctx, topic, func(consuming context.Context, m *pocketmq.MessageExt) error {
		return deliver(ctx, consuming, decode(m), handled)
	})
	if err != nil {
		return nil, fmt.Errorf("subscribe to %q: %w", topic, err)
	}
	s.running.Go(func() {
		defer close(out)
		s.forward(ctx, handled, out)
		if err := consumer.Close(); err != nil {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.errs = append(s.errs, err)
		}
	})
	return out, nil
}

func (s *Subscriber) startConsumer(ctx context.Context, topic string, handle func(context.Context, *pocketmq.MessageExt) error) (*pocketmq.Consumer, error) {
	cfg := pocketmq.ConsumerConfig{
		Group: escape(cmp.Or(s.cfg.Group, "watermill-broadcast") + "--" + topic), Subscriptions: map[string]pocketmq.Filter{escape(topic): {}},
		From: pocketmq.FromFirstOffset, Orderly: true, Concurrency: 1, Timings: pocketmq.Timings{OrderlySuspend: nackDelay},
	}
	if s.cfg.Group == "" {
		cfg.Model = pocketmq.Broadcasting
	}
	if s.cfg.Configure != nil {
		s.cfg.Configure(topic, &cfg)
	}
	if cfg.Handler != nil {
		return nil, fmt.Errorf("%w: Configure must not set Handler: the subscription's channel gets the messages", pocketmq.ErrInvalidConfig)
	}
	if cfg.ReuseMessages {
		return nil, fmt.Errorf("%w: Configure must not set ReuseMessages: a Watermill message stays valid after Ack", pocketmq.ErrInvalidConfig)
	}
	cfg.Handler = pocketmq.EachMessage(handle)
	if s.cfg.Cluster != nil {
		return s.cfg.Cluster.StartConsumer(ctx, cfg)
	}
	consumer, err := pocketmq.NewConsumer(cfg)
	if err != nil {
		return nil, err
	}
	if err := consumer.Start(ctx); err != nil {
		return nil, errors.Join(err, consumer.Close())
	}
	return consumer, nil
}

// deliver passes on a message and waits for its result. It ends with the consumer's context, not
// with the subscription's: a message that fails only then uses up no attempt.
func deliver(subscribed, consuming context.Context, msg *message.Message, handled chan<- *message.Message) error {
	ctx, cancel := context.WithCancel(subscribed)
	defer cancel()
	msg.SetContext(ctx)
	select {
	case handled <- msg:
	case <-consuming.Done():
		return consuming.Err()
	}
	select {
	case <-msg.Acked():
	case <-msg.Nacked():
		return errNack
	case <-consuming.Done():
		if msg.Nack() { // fails after Ack
			return consuming.Err()
		}
	}
	return nil
}

// forward copies messages until the subscription ends. Handlers do not send to out themselves,
// because they could outlast its closing.
func (s *Subscriber) forward(ctx context.Context, handled <-chan *message.Message, out chan<- *message.Message) {
	var msg *message.Message
	for from, to := handled, (chan<- *message.Message)(nil); ; {
		select {
		case msg = <-from:
			from, to = nil, out
		case to <- msg:
			from, to = handled, nil
		case <-ctx.Done():
			return
		case <-s.closing:
			return
		}
	}
}

// Close ends all subscriptions, commits their offsets and closes their channels.
func (s *Subscriber) Close() error {
	s.mu.Lock()
	if !s.closed {
		s.closed = true
		close(s.closing)
	}
	s.mu.Unlock()
	s.running.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	return errors.Join(s.errs...)
}
