package produce

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// reconnectWait is how long a reply waits for a requester that no broker knows. After a
// restart or failover, the replier may reach the broker first.
const reconnectWait = 1500 * time.Millisecond

// replyTarget says where and for how long to look for a requester.
type replyTarget struct {
	broker string // stored the request, so it probably knows the requester
	until  time.Time
}

// Reply sends reply to the producer of request. Java: MessageUtil.createReplyMessage.
func (p *Producer) Reply(ctx context.Context, request *message.Ext, reply *message.Message) (*Result, error) {
	reply, observer, err := p.interceptOne(ctx, reply, false)
	if err != nil {
		return nil, err
	}
	return observer.notify(p.send(ctx, func() (*outgoing, error) { return p.prepareReply(request, reply) }))
}

func (p *Producer) prepareReply(request *message.Ext, reply *message.Message) (*outgoing, error) {
	if request == nil || reply == nil {
		return nil, fmt.Errorf("%w: the request or the reply is nil", protocol.ErrIllegalMessage)
	}
	props := map[string]string{message.PropMsgType: "reply"}
	for _, name := range []string{message.PropReplyToClient, message.PropCorrelationID, message.PropCluster} {
		if props[name] = request.Property(name); props[name] == "" {
			return nil, fmt.Errorf("%w: message %s has no property %s; only a message sent with Request can get a reply",
				protocol.ErrIllegalMessage, truncate.Name(request.MsgID), name)
		}
	}
	m := *reply
	m.Topic = message.ReplyTopic(props[message.PropCluster])
	switch {
	case reply.Topic != "" && reply.Topic != m.Topic:
		return nil, fmt.Errorf("%w: the reply has topic %q, but goes to the requester; leave Topic empty",
			protocol.ErrIllegalMessage, truncate.Name(reply.Topic))
	case delayed(&m) || orderKey(&m) != "":
		return nil, fmt.Errorf("%w: a reply goes directly to the requester; set no delay, ShardingKey or LiteTopic", protocol.ErrIllegalMessage)
	}
	wait := min(reconnectWait, p.cfg.SendTimeout/2)
	if ttl := request.Property(message.PropTTL); ttl != "" {
		props[message.PropTTL] = ttl
		if ms, err := strconv.ParseInt(ttl, 10, 32); err == nil {
			wait = min(wait, time.Until(request.BornTime.Add(time.Duration(ms)*time.Millisecond)))
		}
	}
	out, err := p.prepareWith(&m, 0, message.EncodeProperties(props))
	if err != nil {
		return nil, err
	}
	out.reply = &replyTarget{broker: request.Queue.BrokerName, until: time.Now().Add(wait)}
	return out, nil
}

// prefer narrows queues to one on the request's broker, if there is one.
func (t *replyTarget) prefer(queues []message.Queue) []message.Queue {
	if i := slices.IndexFunc(queues, func(q message.Queue) bool { return q.BrokerName == t.broker }); i >= 0 {
		return queues[i : i+1]
	}
	return queues
}

// seekRequester moves on from a broker that does not know the requester. It returns false when
// every group has been tried and the time for a reconnect has passed.
func (d *delivery) seekRequester() bool {
	if oneBroker(except(d.route, d.skipped)) && !time.Now().Before(d.out.reply.until) {
		return false
	}
	d.skipGroup(nil)
	return true
}
