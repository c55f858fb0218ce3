package console

import (
	"cmp"
	"context"
	"errors"
	"math"
	"net/http"
	"time"
	"unicode/utf8"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/msgtrace"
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
	State      string    `json:"state,omitempty"` // of a job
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
	Next     string          `json:"next,omitempty"` // the parameter after of the next page
	partial
}

// page returns the result of a query from queryParameters.query.
func (c *Console) page(q pocketmq.Query, msgs []*pocketmq.MessageExt, err error) (messageList, error) {
	list := messageList{Messages: []storedMessage{}, partial: c.missing()}
	if n := q.Max - 1; len(msgs) > n {
		msgs, list.Next = msgs[:n], cursor(msgs[n-1].StoreTime, msgs[n-1])
	}
	for _, m := range msgs {
		list.Messages = append(list.Messages, stored(m, maxListedBody))
	}
	err = list.accept(len(msgs), err)
	return list, err
}

// messages searches a topic by ID, or by any of key, tag and time.
func (c *Console) messages(ctx context.Context, r *http.Request) (messageList, error) {
	p := parameters(r, "id", "key", "tag", "from", "to", "limit", "after")
	q, topic := p.query(), r.PathValue("topic")
	switch {
	case p.err != nil:
		return messageList{}, p.err
	case p.Get("id") == "":
		msgs, err := c.cluster.Admin().Search(ctx, topic, q)
		return c.page(q, msgs, err)
	case p.Get("key")+p.Get("tag")+p.Get("from")+p.Get("to")+p.Get("after") != "":
		return messageList{}, refuse(http.StatusBadRequest, "id cannot be combined with key, tag, from, to or after")
	}
	switch m, err := c.cluster.Admin().FindMessage(ctx, topic, p.Get("id")); {
	case errors.Is(err, pocketmq.ErrNotFound), err == nil && m.Topic != topic && m.Queue.Topic != topic:
		return c.page(q, nil, nil)
	case err != nil:
		return messageList{}, err
	default:
		return c.page(q, []*pocketmq.MessageExt{m}, nil)
	}
}

// message returns the message with an offset ID, with its whole body.
func (c *Console) message(ctx context.Context, r *http.Request) (storedMessage, error) {
	m, err := c.cluster.Admin().MessageByID(ctx, r.PathValue("id"))
	if err != nil {
		return storedMessage{}, err
	}
	return stored(m, math.MaxInt), nil
}

type deliveryList struct {
	Groups []delivery `json:"groups"`
	partial
}

type delivery struct {
	Group     string    `json:"group"`
	State     string    `json:"state"`
	Failures  int       `json:"failures"`
	Due       time.Time `json:"due,omitzero"`
	LastError string    `json:"lastError,omitempty"`
}

// deliveries reports what each consumer group has done with a message.
func (c *Console) deliveries(ctx context.Context, r *http.Request) (deliveryList, error) {
	m, err := c.cluster.Admin().MessageByID(ctx, r.PathValue("id"))
	if err != nil {
		return deliveryList{}, err
	}
	found, err := c.cluster.Admin().Deliveries(ctx, m)
	list := deliveryList{Groups: []delivery{}}
	for _, d := range found {
		list.Groups = append(list.Groups, delivery(d))
	}
	err = list.accept(len(found), err)
	return list, err
}

type trace struct {
	Steps []traceStep `json:"steps"` // oldest first
	partial
}

type traceStep struct {
	Kind     string    `json:"kind"`
	Time     time.Time `json:"time,omitzero"`
	Group    string    `json:"group"`
	TookMs   int64     `json:"tookMs"`
	Success  bool      `json:"success"`
	Retries  int       `json:"retries"`
	Decision string    `json:"decision,omitempty"`
}

// trace returns what clients have recorded of a message in the default trace topic.
func (c *Console) trace(ctx context.Context, r *http.Request) (trace, error) {
	t := trace{Steps: []traceStep{}}
	m, err := c.cluster.Admin().MessageByID(ctx, r.PathValue("id"))
	if err != nil {
		return t, err
	}
	records, err := msgtrace.Query(ctx, c.cluster.Admin(), "", m.MsgID)
	for _, r := range records {
		t.Steps = append(t.Steps, traceStep{string(r.Kind), r.Time, r.Group, r.Took.Milliseconds(), r.Success, r.Retries, r.Decision})
	}
	if errors.Is(err, pocketmq.ErrNoRoute) {
		return t, nil
	}
	err = t.accept(len(records), err)
	return t, err
}

func (c *Console) deadLetters(ctx context.Context, r *http.Request) (messageList, error) {
	p := parameters(r, "tag", "from", "to", "limit", "after")
	q := p.query()
	if p.err != nil {
		return messageList{}, p.err
	}
	msgs, err := c.cluster.Admin().DeadLetters(ctx, r.PathValue("group"), q)
	return c.page(q, msgs, err)
}

// scheduled lists the messages that are due first.
func (c *Console) scheduled(ctx context.Context, r *http.Request) (messageList, error) {
	p := parameters(r, "limit", "after")
	list := messageList{Messages: []storedMessage{}}
	limit := p.limit()
	after := p.after()
	last := pocketmq.ScheduledMessage{}
	if p.err != nil {
		return list, p.err
	}
	for m, err := range c.cluster.Scheduled(ctx) {
		if err != nil {
			return list, err
		}
		if after != nil && !follows(m, after) {
			continue
		}
		if len(list.Messages) == limit {
			list.Next = cursor(last.Due, last.MessageExt)
			break
		}
		s := stored(m.MessageExt, maxListedBody)
		s.Due, s.RetryGroup = m.Due, m.RetryGroup
		list.Messages, last = append(list.Messages, s), m
	}
	return list, nil
}

// follows reports whether m comes after a cursor in the order of Cluster.Scheduled.
func follows(m pocketmq.ScheduledMessage, at *pocketmq.MessageExt) bool {
	return cmp.Or(m.Due.Compare(at.StoreTime), cmp.Compare(m.Queue.BrokerName, at.Queue.BrokerName), cmp.Compare(m.CommitLogOffset, at.CommitLogOffset)) > 0
}

type transactionList struct {
	Transactions []transaction `json:"transactions"`
	Total        int           `json:"total"`
	partial
}

type transaction struct {
	ID            string    `json:"id"`
	OffsetID      string    `json:"offsetId"`
	Queue         queue     `json:"location"`
	ProducerGroup string    `json:"producerGroup"`
	StoreTime     time.Time `json:"storeTime"`
	Checks        int       `json:"checks"`
}

// transactions lists the oldest open transactions.
func (c *Console) transactions(ctx context.Context, r *http.Request) (transactionList, error) {
	p := parameters(r, "topic", "limit")
	limit := p.limit()
	if p.err != nil {
		return transactionList{}, p.err
	}
	open, err := c.cluster.Admin().OpenTransactions(ctx, p.Get("topic"), "")
	list := transactionList{[]transaction{}, len(open), c.missing()}
	for _, t := range open[:min(len(open), limit)] {
		list.Transactions = append(list.Transactions, transaction{t.TransactionID, t.OffsetMsgID, queueOf(t.Queue), t.ProducerGroup, t.StoreTime, t.Checks})
	}
	err = list.accept(len(open), err)
	return list, err
}
