package proxy

import (
	"context"
	"errors"
	"fmt"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/client/produce"
	"github.com/pocketmq/pocketmq/internal/rocketmq/recall"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Outgoing is a valid message with encoded properties.
type Outgoing struct {
	Type               Type
	Topic              string
	MsgID, ShardingKey string // also in Properties; the key of a lite message is its lite topic
	Properties         []byte
	Body               []byte
}

// Sent locates a stored message.
type Sent struct {
	Offset       int64
	RecallHandle string
}

// Send stores a message. It may return a result with an error, as Producer.Send does. The ID
// of a transaction is its message's.
func (s *Session) Send(ctx context.Context, m *Outgoing) (*Sent, error) {
	if err := s.caller.Authorize(access.Publish, &protocol.SendMessageRequest{Topic: m.Topic}); err != nil {
		return nil, err
	}
	if err := s.checkType(ctx, m.Topic, m.Type); err != nil {
		return nil, err
	}
	out, props := produce.Relayed{Topic: m.Topic, ProducerGroup: m.Topic, MsgID: m.MsgID, ShardingKey: m.ShardingKey, Body: m.Body}, m.Properties
	if m.Type == Transaction {
		if err := s.expectChecks(ctx, m.Topic); err != nil {
			return nil, err
		}
		props = message.AppendProperty(props, message.PropTransactionPrepared, "true")
		props = message.AppendProperty(props, message.PropProducerGroup, m.Topic)
		out.SysFlag = message.FlagTransactionPrepared
	}
	if s.proxy.cfg.Policy.JumpHash && m.ShardingKey != "" {
		out.Selector = func(_ *message.Message, queues []message.Queue) (message.Queue, error) {
			return queues[jumpHash(m.ShardingKey, len(queues))], nil
		}
	}
	out.Properties = string(props)
	res, err := s.producer.Relay(ctx, out)
	err = s.Redact(err)
	if res == nil {
		return nil, err
	}
	if m.Type == Transaction {
		if _, position, err := message.ParseOffsetMsgID(res.OffsetMsgID); err == nil { // else End looks it up
			s.transactions.put(m.Topic, m.MsgID, prepared{broker: res.Queue.BrokerName, index: res.QueueOffset, position: position})
		}
	}
	return &Sent{res.QueueOffset, res.RecallHandle}, err
}

// jumpHash returns one of n buckets, by the jump consistent hash of a key's Java hash code.
// Java: SendMessageQueueSelector.
func jumpHash(key string, n int) (bucket int) {
	for state, next := uint64(message.TagHash(key)), 0.0; next >= 0 && next < float64(n); {
		bucket, state = int(next), state*2862933555777941757+1
		next = float64(bucket+1) * (1 << 31) / float64(int32(state>>33)+1)
	}
	return bucket
}

// Recall cancels a timer message and returns its ID.
func (s *Session) Recall(ctx context.Context, topic, handle string) (string, error) {
	if err := s.caller.Authorize(access.Publish, &protocol.RecallMessageRequest{Topic: topic}); err != nil {
		return "", err
	}
	if err := s.checkType(ctx, topic, Delay); err != nil {
		return "", err
	}
	handles, err := recall.ParseAny(handle)
	if err != nil {
		return "", fmt.Errorf("%w: %w", protocol.ErrIllegalMessage, err)
	}
	for _, h := range handles { // the broker compares the topic
		if err := s.findBroker(ctx, topic, h.Broker); errors.Is(err, protocol.ErrNoRoute) {
			return "", fmt.Errorf("%w: the recall handle is not of this topic: %v", protocol.ErrIllegalMessage, err)
		}
		q := &protocol.RecallMessageRequest{ProducerGroup: topic, Topic: topic, Handle: h.String()}
		if _, err := produce.CallMaster(ctx, &s.producer, h.Broker, q); err != nil {
			return "", err
		}
	}
	return handles[0].UniqKey, nil
}
