package produce

import (
	"bytes"
	"compress/zlib"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

const (
	// connectWait limits how long a first request waits for sessions with other brokers.
	connectWait = 250 * time.Millisecond
	// brokerRoom is the property bytes that a request or transaction leaves for CLUSTER and
	// the other properties that brokers add, also on a retry.
	brokerRoom = 512
)

// Request sends m and waits for the first reply. Java: DefaultMQProducerImpl.request.
func (p *Producer) Request(ctx context.Context, m *message.Message) (*message.Ext, error) {
	if err := p.begin(); err != nil {
		return nil, err
	}
	defer p.sends.Leave()
	ttl := p.cfg.SendTimeout
	if until, ok := ctx.Deadline(); ok {
		ttl = time.Until(until)
	} else {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, ttl)
		defer cancel()
	}
	id, arrived := p.requests.open()
	reply, err := p.exchange(ctx, m, id, ttl, arrived)
	if _, unanswered := p.requests.waiting.LoadAndDelete(id); reply == nil {
		if unanswered {
			return nil, err
		}
		reply = <-arrived // deliver has taken the entry, so it sends
	}
	return p.decodeReply(reply)
}

// exchange sends a request and keeps the producer's sessions open until its reply arrives.
func (p *Producer) exchange(ctx context.Context, m *message.Message, id string, ttl time.Duration, arrived replySlot) (*protocol.PushReplyRequest, error) {
	m, observer, err := p.interceptOne(ctx, m, false)
	if err != nil {
		return nil, err
	}
	stored, err := observer.notify(p.send(ctx, func() (*outgoing, error) {
		out, err := p.prepareWith(m, brokerRoom, message.EncodeProperties(map[string]string{
			message.PropCorrelationID: id, message.PropReplyToClient: p.ID(), message.PropTTL: strconv.FormatInt(ttl.Milliseconds(), 10),
		}))
		if err == nil {
			out.isRequest = true
		}
		return out, err
	}))
	if stored == nil {
		return nil, err
	}
	redial := time.NewTicker(client.RedialPause)
	defer redial.Stop()
	for {
		select {
		case reply := <-arrived:
			return reply, nil
		case <-redial.C:
			p.client.RedialMasters()
		case <-p.ctx.Done():
			return nil, fmt.Errorf("waiting for the reply to request %s: %w", stored.MsgID, p.Life.ErrClosed())
		case <-ctx.Done():
			if !errors.Is(ctx.Err(), context.DeadlineExceeded) {
				return nil, fmt.Errorf("waiting for the reply to request %s: %w", stored.MsgID, ctx.Err())
			}
			return nil, protocol.Tagged(fmt.Sprintf("request %s is stored, but got no reply within %v; "+
				"check that a consumer of topic %q replies, or give the context a later deadline",
				stored.MsgID, ttl.Round(time.Millisecond), m.Topic), protocol.ErrTimeout, ctx.Err())
		}
	}
}

// decodeReply goes through the stored format, so a reply decodes like any other message.
func (p *Producer) decodeReply(q *protocol.PushReplyRequest) (*message.Ext, error) {
	props := message.AppendWithout(nil, q.Properties, message.PropArriveTime)
	props = message.AppendProperty(props, message.PropArriveTime, strconv.FormatInt(time.Now().UnixMilli(), 10))
	rec := message.Record{
		Topic: q.Topic, QueueID: int32(q.QueueID), Flag: q.Flag, SysFlag: q.SysFlag, Body: q.Body, Properties: string(props), Accepted: true,
		BornTime: q.BornTime.UnixMilli(), StoreTime: q.StoreTime.UnixMilli(), BornHost: q.BornHost, StoreHost: q.StoreHost,
	}
	// The official Go client flags a large reply as compressed but sends it uncompressed.
	if q.SysFlag == message.FlagCompressed {
		if _, err := zlib.NewReader(bytes.NewReader(q.Body)); err != nil {
			rec.SysFlag = 0
		}
	}
	raw, err := message.AppendRecord(nil, &rec)
	if err != nil {
		return nil, fmt.Errorf("decode the reply: %w", err)
	}
	reply, err := p.codec.DecodeExt(raw, "", q.Topic)
	if err != nil {
		return nil, fmt.Errorf("decode the reply: %w", err)
	}
	reply.OffsetMsgID = "" // it has no position
	return reply, nil
}

// replySlot has room for the one reply of a request.
type replySlot chan *protocol.PushReplyRequest

// requests matches the replies that brokers push with the requests that wait for them.
type requests struct {
	prefix  string   // of this producer's correlation IDs; random
	waiting sync.Map // correlation ID -> replySlot
	late    atomic.Int64
}

func (r *requests) open() (id string, arrived replySlot) {
	id, arrived = r.prefix+rand.Text(), make(replySlot, 1) // random, so no other account can claim it first
	r.waiting.Store(id, arrived)
	return id, arrived
}

// deliver passes a reply to its request. It does not block.
func (r *requests) deliver(reply *protocol.PushReplyRequest) error {
	id, _ := message.Property(reply.Properties, message.PropCorrelationID)
	if !strings.HasPrefix(id, r.prefix) {
		return protocol.Errorf(protocol.QueryNotFound, "this producer did not send the request")
	}
	if slot, ok := r.waiting.LoadAndDelete(id); ok {
		slot.(replySlot) <- protocol.Detached(reply)
	} else {
		r.late.Add(1)
	}
	return nil
}
