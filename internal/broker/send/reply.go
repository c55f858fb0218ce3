package send

import (
	"context"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/rocketmq/apache"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

const (
	pushTimeout    = 10 * time.Second // Java: Broker2Client.callClient
	maxRequesterID = 512              // bytes of a client ID remembered from a request
)

// reply passes a reply to its requester and stores a copy. Java: ReplyMessageProcessor.
//
// Differs: a reply that was not pushed is not stored, because the replier repeats it.
func (h *Handlers) reply(ctx context.Context, session *node.Session, q *protocol.SendReplyRequest) (*protocol.SendMessageResponse, error) {
	m := q.Message
	clientID, err := h.checkReply(&m)
	if err != nil {
		return nil, err
	}
	now := time.Now()
	m.Properties = string(message.AppendProperty([]byte(terminated(m.Properties)), message.PropPushReplyTime, strconv.FormatInt(now.UnixMilli(), 10)))
	if err := h.push(ctx, session, clientID, &protocol.PushReplyRequest{
		ProducerGroup: m.ProducerGroup, Topic: m.Topic, QueueID: max(m.QueueID, 0), SysFlag: m.SysFlag, Flag: m.Flag,
		BornTime: m.BornTime, StoreTime: now, BornHost: session.Remote, StoreHost: h.Addr, Properties: m.Properties, Body: m.Body,
	}); err != nil {
		return nil, err
	}
	resp, err := h.storeReply(ctx, session, m)
	if resp == nil { // an error would make the replier repeat a delivered reply
		h.env.Log.Debug("reply delivered but not stored", "topic", truncate.Name(m.Topic), "err", err)
		resp = &protocol.SendMessageResponse{MsgID: "0", QueueID: max(m.QueueID, 0), Region: protocol.DefaultRegion, TraceOn: true}
	}
	return resp, nil
}

// checkReply returns the requester's client ID. The default mode accepts an empty body, because
// the official Go client's CreateReplyMessage sets none.
func (h *Handlers) checkReply(m *protocol.SendMessageRequest) (clientID string, _ error) {
	opts, err := h.parseOptions(m.Topic, m.Properties)
	switch {
	case err != nil:
		return "", err
	case m.Batch || opts.delayed() || opts.transaction || m.SysFlag&message.FlagTransactionMask != 0:
		return "", protocol.Errorf(protocol.MessageIllegal, "a reply can't be a batch, delayed or part of a transaction")
	case len(m.Body) == 0 && !h.env.Warnings.Use(h.env.Policy.EmptyReplies, apache.EmptyReply(), m.Topic):
		return "", protocol.Errorf(protocol.SystemError, "the body of the reply is empty")
	case len(m.Body) > h.MaxMessageSize.Get():
		return "", h.bodyTooBig(m)
	case len(m.Properties) > message.MaxPropertiesLength:
		return "", propertiesTooLong(m.Topic, len(m.Properties), message.MaxPropertiesLength)
	case opts.replyTo == "":
		return "", protocol.Errorf(protocol.SystemError, "the reply has no property %s; copy it from the request", message.PropReplyToClient)
	}
	return opts.replyTo, nil
}

// push offers a reply to a client's sessions until one accepts it. Producers of
// different groups can share a client ID.
func (h *Handlers) push(ctx context.Context, from *node.Session, clientID string, q *protocol.PushReplyRequest) error {
	peers := from.Requesters(q.Properties, h.Members.ProducerPeers(clientID))
	if len(peers) == 0 {
		known := from.Requesters(q.Properties, append(h.requesters.peers(clientID), h.Members.ProducerPeers(clientID)...))
		if len(known) > 0 && h.env.Warnings.Use(h.env.Policy.RepliesWithoutHeartbeat, apache.ReplyWithoutHeartbeat(), q.Topic) {
			peers = known
		}
	}
	pushCtx, cancel := context.WithTimeout(ctx, pushTimeout)
	defer cancel()
	failure := protocol.Errorf(protocol.SystemError, "%s <%s> not found.", protocol.RemarkNoRequester, truncate.Name(clientID))
	for _, peer := range peers {
		switch _, err := protocol.Call(pushCtx, peer, q); {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
		case protocol.AsError(err).Code != protocol.QueryNotFound: // that is another producer
			failure = protocol.Errorf(protocol.SystemError, "push reply to <%s>: %v", truncate.Name(clientID), err)
		}
	}
	return failure
}

// storeReply appends a delivered reply without waiting for the disk or the slaves. Only
// this part counts as a write, so a slow requester cannot delay a handover.
func (h *Handlers) storeReply(ctx context.Context, session *node.Session, m protocol.SendMessageRequest) (*protocol.SendMessageResponse, error) {
	role, err := h.Replica.BeginWrite(protocol.CodeSendMessage)
	if err != nil {
		return nil, err
	}
	defer h.Replica.EndWrite()
	if err := h.Replica.CheckLease(role); err != nil {
		return nil, err
	}
	m.Properties = string(message.AppendProperty(message.AppendWithout(nil, m.Properties, message.PropWait), message.PropWait, "false"))
	return h.send(ctx, session, &m)
}

// SessionClosed forgets a connection's requester.
func (h *Handlers) SessionClosed(id uint64) { h.requesters.remove(id) }

// requesters remembers which connection a client's requests came from. Official clients
// may send no heartbeat for 30 s after they connect. A heartbeat takes precedence,
// because a client can also forward the request of another.
type requesters struct {
	mu        sync.Mutex // guards the maps, which mirror each other
	byClient  map[string]protocol.Handler
	bySession map[uint64]string
}

// add keeps the first connection of a client, and one client per connection.
func (r *requesters) add(session *node.Session, clientID string) {
	if len(clientID) > maxRequesterID || session.Peer == nil {
		return
	}
	_ = session.Register(func() { // an ended session can receive no reply
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.byClient[clientID] != nil {
			return
		}
		if r.byClient == nil {
			r.byClient, r.bySession = make(map[string]protocol.Handler), make(map[uint64]string)
		}
		delete(r.byClient, r.bySession[session.ID])
		id := strings.Clone(clientID)
		r.byClient[id], r.bySession[session.ID] = session.Peer, id
	})
}

func (r *requesters) remove(sessionID uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.byClient, r.bySession[sessionID])
	delete(r.bySession, sessionID)
}

func (r *requesters) peers(clientID string) []protocol.Handler {
	r.mu.Lock()
	defer r.mu.Unlock()
	if peer := r.byClient[clientID]; peer != nil {
		return []protocol.Handler{peer}
	}
	return nil
}
