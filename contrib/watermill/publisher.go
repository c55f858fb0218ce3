package watermill

import (
	"context"
	"errors"
	"fmt"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/pocketmq/pocketmq"
)

// PublisherConfig configures a [Publisher].
type PublisherConfig struct {
	// Cluster is the embedded cluster to use. Without one, set Producer.NameServers and Producer.Transport.
	Cluster  *pocketmq.Cluster
	Producer pocketmq.ProducerConfig

	// ShardingKey returns the key of a message. Messages with equal keys share a queue and keep
	// their order; with the key "", a message goes to any queue. nil gives all messages of a
	// topic the same key, so only one subscriber of a group works at a time.
	ShardingKey func(topic string, msg *message.Message) string
}

// Publisher implements Watermill's message.Publisher. It is safe for concurrent use.
type Publisher struct {
	producer    *pocketmq.Producer
	shardingKey func(topic string, msg *message.Message) string
}

// NewPublisher starts a producer. ctx limits the start only.
func NewPublisher(ctx context.Context, cfg PublisherConfig) (p *Publisher, err error) {
	p = &Publisher{shardingKey: cfg.ShardingKey}
	if p.shardingKey == nil {
		p.shardingKey = func(topic string, _ *message.Message) string { return escape(topic) }
	}
	if cfg.Cluster != nil {
		p.producer, err = cfg.Cluster.StartProducer(ctx, cfg.Producer)
	} else if p.producer, err = pocketmq.NewProducer(cfg.Producer); err == nil {
		if err = p.producer.Start(ctx); err != nil {
			err = errors.Join(err, p.producer.Close())
		}
	}
	if err != nil {
		return nil, err
	}
	return p, nil
}

// Publish sends the messages in order, and returns when they are stored. It stops at the first
// error. Producer.SendTimeout limits each send. A message's context supplies only values, because
// middleware such as Timeout cancels it before the router publishes the message.
func (p *Publisher) Publish(topic string, messages ...*message.Message) error {
	for _, msg := range messages {
		m, err := encode(topic, msg)
		if err == nil {
			m.ShardingKey = p.shardingKey(topic, msg)
			_, err = p.producer.Send(context.WithoutCancel(msg.Context()), m)
		}
		if err != nil {
			return fmt.Errorf("publish message %q: %w", msg.UUID, err)
		}
	}
	return nil
}

// Close closes the producer.
func (p *Publisher) Close() error { return p.producer.Close() }
