package produce

import (
	"context"
	"fmt"
	"strings"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/rocketmq/recall"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Recall cancels a timer message. Java: DefaultMQProducerImpl.recallMessage.
func (p *Producer) Recall(ctx context.Context, topic, handle string) (msgID string, err error) {
	if err := p.begin(); err != nil {
		return "", err
	}
	defer p.sends.Leave()
	if err := message.CheckTopic(topic); err != nil {
		return "", err
	}
	handles, err := recall.ParseAll(handle)
	switch {
	case err != nil:
		return "", fmt.Errorf("%w: %w", protocol.ErrIllegalMessage, err)
	case handles[0].Topic != topic && !strings.HasSuffix(handles[0].Topic, "%"+topic): // the broker compares the namespace
		return "", fmt.Errorf("%w: the recall handle belongs to topic %q, not %q", protocol.ErrIllegalMessage, truncate.Name(handles[0].Topic), topic)
	}
	ctx, cancel := context.WithTimeout(ctx, p.cfg.SendTimeout)
	defer cancel()
	for _, h := range handles {
		if err := p.recallAt(ctx, topic, h); err != nil {
			return "", fmt.Errorf("recall message %q: %w", truncate.Name(h.UniqKey), err)
		}
	}
	return handles[0].UniqKey, nil
}

func (p *Producer) recallAt(ctx context.Context, topic string, h recall.Handle) error {
	if _, known := p.client.MasterAddr(h.Broker); !known {
		if _, err := p.client.Route(ctx, topic); err != nil {
			return err
		}
	}
	_, err := callMaster(ctx, p, h.Broker, &protocol.RecallMessageRequest{ProducerGroup: p.cfg.Group, Topic: topic, Handle: h.String()})
	return err
}

// coverEarlierAttempts extends a timer's recall handle to the brokers that may hold a copy.
func (d *delivery) coverEarlierAttempts(res *Result) {
	if res == nil || res.RecallHandle == "" {
		return
	}
	var brokers []string
	for _, a := range d.tried {
		if client.Classify(a.err).MayHaveEffect {
			brokers = append(brokers, a.broker)
		}
	}
	res.RecallHandle = recall.Extend(res.RecallHandle, brokers)
}
