package console

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/text/i18n"
	"github.com/pocketmq/pocketmq/message"
)

type sendRequest struct {
	content
	Delay      duration  `json:"delay"`
	DelayLevel int       `json:"delayLevel"`
	DeliverAt  time.Time `json:"deliverAt"`
}

type sendResponse struct {
	ID          string `json:"id"`
	OffsetID    string `json:"offsetId"`
	Queue       queue  `json:"location"`
	QueueOffset int64  `json:"offset"`
	partial            // stored, but not yet flushed or replicated
}

func (c *Console) send(ctx context.Context, r *http.Request, q sendRequest) (sendResponse, error) {
	if q.Body != "" && q.BodyBase64 != nil {
		return sendResponse{}, refuse(http.StatusBadRequest, "give body or bodyBase64, not both")
	}
	p, err := pocketmq.NewProducer(pocketmq.ProducerConfig{
		Group: "POCKETMQ_CONSOLE", NameServers: c.cluster.NameServerAddrs(), Transport: c.cluster.Transport(), Credentials: c.cluster.Credentials(),
	})
	if err != nil {
		return sendResponse{}, err
	}
	defer p.Close()
	if err := p.Start(ctx); err != nil {
		return sendResponse{}, err
	}
	res, err := p.Send(ctx, &pocketmq.Message{
		Topic: r.PathValue("topic"), Tag: q.Tag, Keys: q.Keys, ShardingKey: q.ShardingKey, Properties: q.Properties,
		Body: append(q.BodyBase64, q.Body...), Delay: time.Duration(q.Delay), DelayLevel: q.DelayLevel, DeliverAt: q.DeliverAt,
	})
	if res == nil {
		return sendResponse{}, err
	}
	resp := sendResponse{ID: res.MsgID, OffsetID: res.OffsetMsgID, Queue: queueOf(res.Queue), QueueOffset: res.QueueOffset}
	err = resp.accept(1, err)
	return resp, err
}

func (c *Console) resend(ctx context.Context, r *http.Request, _ none) (none, error) {
	m, err := c.cluster.Admin().MessageByID(ctx, r.PathValue("id"))
	if err != nil {
		return none{}, err
	}
	return none{}, c.cluster.Admin().ResendDeadLetter(ctx, m)
}

// resolver is a method of Admin that deletes dead letters.
type resolver func(_ *pocketmq.Admin, _ context.Context, group string, ids []string) ([]string, error)

// resolving returns the handler that applies resolve to one dead letter.
func (c *Console) resolving(resolve resolver) func(context.Context, *http.Request, none) (none, error) {
	return func(ctx context.Context, r *http.Request, _ none) (none, error) {
		m, err := c.cluster.Admin().MessageByID(ctx, r.PathValue("id"))
		if err != nil {
			return none{}, err
		}
		group, dead := strings.CutPrefix(m.Queue.Topic, message.DLQPrefix)
		if !dead {
			return none{}, fmt.Errorf("%w: the message is in topic %s, and is no dead letter", pocketmq.ErrInvalidConfig, m.Queue.Topic)
		}
		_, err = resolve(c.cluster.Admin(), ctx, group, []string{m.OffsetMsgID})
		return none{}, err
	}
}

type resetRequest struct {
	Topic string `json:"topic"`
	To    string `json:"to"`
}

type resetResponse struct {
	Offsets []queueOffset `json:"offsets"`
	Note    string        `json:"note,omitempty"` // no warning: a test may set a start position
	partial
}

type queueOffset struct {
	queue
	Offset int64 `json:"offset"`
}

func (c *Console) reset(ctx context.Context, r *http.Request, q resetRequest) (resp resetResponse, err error) {
	to, ok := map[string]pocketmq.ConsumeFrom{"first": pocketmq.FromFirstOffset, "last": pocketmq.FromEnd}[q.To]
	if t, err := time.Parse(time.RFC3339, q.To); err == nil {
		to = pocketmq.FromTime(t)
	} else if !ok {
		return resp, refuse(http.StatusBadRequest, `to is %q, must be "first", "last" or a time such as 2030-01-31T12:00:00Z`, q.To)
	}
	before, unknown := c.group(ctx, r)
	offsets, err := c.cluster.Admin().MoveOffsets(ctx, r.PathValue("group"), q.Topic, pocketmq.OffsetMove{To: to})
	for _, queue := range slices.SortedFunc(maps.Keys(offsets), pocketmq.MessageQueue.Compare) {
		resp.Offsets = append(resp.Offsets, queueOffset{queueOf(queue), offsets[queue]})
	}
	resp.partial = c.missing()
	if unknown != nil || !slices.ContainsFunc(before.Queues, func(g groupQueue) bool { return g.Topic == q.Topic }) {
		resp.Note = fmt.Sprintf("group %s did not read topic %s, whose messages may now count as its lag", r.PathValue("group"), q.Topic)
	}
	return resp, err
}

type durationRequest struct {
	Duration *duration `json:"duration"`
}

func (q durationRequest) value() (time.Duration, error) {
	if q.Duration == nil || *q.Duration < 0 {
		return 0, refuse(http.StatusBadRequest, `give a duration that is not negative, such as {"duration": "1m30s"}`)
	}
	return time.Duration(*q.Duration), nil
}

func (c *Console) brokerOf(r *http.Request) (*pocketmq.Broker, error) {
	if id, err := strconv.ParseInt(r.PathValue("id"), 10, 64); err == nil {
		if b := c.cluster.Broker(r.PathValue("group"), id); b != nil {
			return b, nil
		}
	}
	return nil, refuse(http.StatusNotFound, "the cluster has no broker %q with ID %q", r.PathValue("group"), r.PathValue("id"))
}

func (c *Console) controlBroker(ctx context.Context, r *http.Request, _ none) (none, error) {
	b, err := c.brokerOf(r)
	if err != nil {
		return none{}, err
	}
	group, id := b.Name(), b.ID()
	return none{}, c.control(r, nodeName(b), controls{
		kill: func() error { return c.cluster.Kill(group, id) }, restart: func() error { return c.cluster.Restart(ctx, group, id) },
		pause: func() error { return c.cluster.Pause(group, id) }, resume: func() error { return c.cluster.Resume(group, id) },
	})
}

func (c *Console) controlNameServer(ctx context.Context, r *http.Request, _ none) (none, error) {
	i, err := strconv.Atoi(r.PathValue("index"))
	if err != nil {
		return none{}, refuse(http.StatusNotFound, "name servers are numbered from 0, not %q", r.PathValue("index"))
	}
	return none{}, c.control(r, fmt.Sprint("ns-", i), controls{
		kill: func() error { return c.cluster.KillNameServer(i) }, restart: func() error { return c.cluster.RestartNameServer(ctx, i) },
		pause: func() error { return c.cluster.PauseNameServer(i) }, resume: func() error { return c.cluster.ResumeNameServer(i) },
	})
}

// controls are the actions on one server.
type controls struct{ kill, pause, resume, restart func() error }

func (c *Console) control(r *http.Request, node string, do controls) error {
	switch r.PathValue("action") {
	case "kill":
		return c.log.act(i18n.T("%s was killed.", node), do.kill)
	case "pause":
		return c.log.act(i18n.T("%s was paused.", node), do.pause)
	case "resume":
		return c.log.act(i18n.T("%s was resumed.", node), do.resume)
	case "restart":
		return c.log.act(i18n.T("%s was restarted.", node), do.restart)
	}
	return refuse(http.StatusNotFound, "unknown action %q: use kill, pause, resume or restart", r.PathValue("action"))
}

// delayBroker replaces the delay of a broker's sends. 0 removes it.
func (c *Console) delayBroker(_ context.Context, r *http.Request, q durationRequest) (none, error) {
	b, err := c.brokerOf(r)
	if err != nil {
		return none{}, err
	}
	by, err := q.value()
	if err != nil {
		return none{}, err
	}
	c.setDelay(c.cluster, nodeName(b), by)
	return none{}, nil
}

type consumerResponse struct {
	ClientID string `json:"clientId"`
}

func (c *Console) addConsumer(ctx context.Context, r *http.Request, _ none) (consumerResponse, error) {
	id, err := c.cfg.Demo.addConsumer(ctx, r.PathValue("group"))
	return consumerResponse{id}, err
}

func (c *Console) removeConsumer(ctx context.Context, r *http.Request, _ none) (consumerResponse, error) {
	id, err := c.cfg.Demo.removeConsumer(ctx, r.PathValue("group"))
	return consumerResponse{id}, err
}
