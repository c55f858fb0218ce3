package produce

import (
	"context"
	"time"

	"github.com/pocketmq/pocketmq/protocol"
)

// Relayed is a message that a proxy has validated and encoded for its client.
type Relayed struct {
	Topic, ProducerGroup string
	MsgID, ShardingKey   string // also in Properties
	Properties           string
	SysFlag              int32
	Body                 []byte
	Selector             Selector // replaces the choice by ShardingKey, and gets no message; may be nil
}

// Relay is Send for a Relayed message. After a broker's refusal it tries only other brokers.
func (p *Producer) Relay(ctx context.Context, m Relayed) (*Result, error) {
	return p.send(ctx, func() (*outgoing, error) {
		out := &outgoing{req: p.request(m.Topic, m.Body, time.Now()), target: Target{key: m.ShardingKey, selector: m.Selector}, msgID: m.MsgID, relayed: true}
		out.req.ProducerGroup = m.ProducerGroup
		out.req.Properties = m.Properties
		out.req.SysFlag = m.SysFlag
		return out, nil
	})
}

// CallMaster sends a proxy's request to the master of a broker group. It follows a failover
// within SendTimeout, and repeats only a request that had no effect.
func CallMaster[R any](ctx context.Context, p *Producer, broker string, q protocol.RequestOf[R]) (*R, error) {
	return callMaster(ctx, p, broker, q)
}
