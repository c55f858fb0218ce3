package console

import (
	"context"
	"errors"
	"math"
	"net/http"
	"time"
	"unicode/utf8"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/message"
)

// maxListedBody is the most bytes of a body in a list of messages.
const maxListedBody = 4 << 10

// content is what a message has when it is sent and when it is read.
type content struct {
	Tag         string            `json:"tag,omitempty"`
	Keys        []string          `json:"keys,omitempty"`
	ShardingKey string            `json:"shardingKey,omitempty"`
	Properties  map[string]string `json:"properties,omitempty"`
	Body        string            `json:"body,omitempty"`
	BodyBase64  []byte            `json:"bodyBase64,omitempty"` // in place of a Body that is not UTF-8
}

type storedMessage struct {
	ID          string    `json:"id"`
	OffsetID    string    `json:"offsetId"`
	Topic       string    `json:"topic"` // the original one of a retry or dead letter
	Queue       queue     `json:"location"`
	QueueOffset int64     `json:"offset"`
	StoreTime   time.Time `json:"storeTime"`
	content
	BodySize   int       `json:"bodySize"`
	Truncated  bool      `json:"truncated,omitempty"`
	Retries    int       `json:"retries,omitempty"`
	LastError  string    `json:"lastError,omitempty"`
	Due        time.Time `json:"due,omitzero"`
	RetryGroup string    `json:"retryGroup,omitempty"`
}

func stored(m *pocketmq.MessageExt, maxBody int) storedMessage {
	s := storedMessage{
		ID: m.MsgID, OffsetID: m.OffsetMsgID, Topic: m.Topic, Queue: queueOf(m.Queue), QueueOffset: m.QueueOffset, StoreTime: m.StoreTime,
		content:  content{Tag: m.Tag, Keys: m.Keys, ShardingKey: m.ShardingKey, Properties: m.Properties},
		BodySize: len(m.Body), Truncated: len(m.Body) > maxBody, Retries: m.ReconsumeTimes, LastError: m.LastError(),
	}
	n := min(len(m.Body), maxBody)
	if !utf8.Valid(m.Body) {
		s.BodyBase64 = append([]byte(nil), m.Body[:n]...)
		return s
	}
	for n < len(m.Body) && !utf8.RuneStart(m.Body[n]) {
		n--
	}
	s.Body = string(m.Body[:n])
	return s
}

type messageList struct {
	Messages []storedMessage `json:"messages"`
	partial
}

func (c *Console) listOf(msgs []*pocketmq.MessageExt, err error) (messageList, error) {
	list := messageList{[]storedMessage{}, c.missing()}
	for _, m := range msgs {
		list.Messages = append(list.Messages, stored(m, maxListedBody))
	}
	err = list.accept(len(msgs), err)
	return list, err
}

// messages searches a topic by ID, by key or by time alone.
func (c *Console) messages(ctx context.Context, r *http.Request) (messageList, error) {
	p := parameters(r, "id", "key", "from", "to", "limit")
	admin, topic, from, to, limit := c.cluster.Admin(), r.PathValue("topic"), p.time("from"), p.time("to"), p.limit()
	id, key := p.Get("id"), p.Get("key")
	switch {
	case p.err != nil:
		return messageList{}, p.err
	case id != "" && (key != "" || !from.IsZero() || !to.IsZero()):
		return messageList{}, refuse(http.StatusBadRequest, "id cannot be combined with key, from or to")
	case key != "":
		return c.listOf(admin.MessagesByKey(ctx, topic, key, from, to, limit))
	case id == "":
		return c.listOf(admin.MessagesByTime(ctx, topic, from, to, limit))
	}
	m, err := admin.MessageByUniqueKey(ctx, topic, id)
	if errors.Is(err, pocketmq.ErrNotFound) { // both kinds of ID look alike
		if m, err = admin.MessageByID(ctx, id); err != nil || m.Queue.Topic != topic && m.Topic != topic {
			return c.listOf(nil, nil)
		}
	}
	if err != nil {
		return messageList{}, err
	}
	return c.listOf([]*pocketmq.MessageExt{m}, nil)
}

// message returns the message with an offset ID, with its whole body.
func (c *Console) message(ctx context.Context, r *http.Request) (storedMessage, error) {
	m, err := c.cluster.Admin().MessageByID(ctx, r.PathValue("id"))
	if err != nil {
		return storedMessage{}, err
	}
	return stored(m, math.MaxInt), nil
}

func (c *Console) deadLetters(ctx context.Context, r *http.Request) (messageList, error) {
	p := parameters(r, "from", "to", "limit")
	group, from, to, limit := r.PathValue("group"), p.time("from"), p.time("to"), p.limit()
	if err := errors.Join(p.err, message.ValidateGroup(group)); err != nil {
		return messageList{}, err
	}
	msgs, err := c.cluster.Admin().MessagesByTime(ctx, message.DLQTopic(group), from, to, limit)
	if errors.Is(err, pocketmq.ErrNoRoute) { // the first dead letter creates the topic
		_, err = c.group(ctx, r)
	}
	return c.listOf(msgs, err)
}

// scheduled lists the messages that are due first.
func (c *Console) scheduled(ctx context.Context, r *http.Request) (messageList, error) {
	p := parameters(r, "limit")
	list, limit := messageList{Messages: []storedMessage{}}, p.limit()
	if p.err != nil {
		return list, p.err
	}
	for m, err := range c.cluster.Scheduled(ctx) {
		if err != nil {
			return list, err
		}
		s := stored(m.MessageExt, maxListedBody)
		s.Due, s.RetryGroup = m.Due, m.RetryGroup
		if list.Messages = append(list.Messages, s); len(list.Messages) == limit {
			break
		}
	}
	return list, nil
}
