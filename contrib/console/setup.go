package console

import (
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq"
)

type topicRequest struct {
	Queues    int       `json:"queues"`
	Type      string    `json:"type"`
	Order     bool      `json:"order"`
	Compacted bool      `json:"compacted"`
	Brokers   []string  `json:"brokers"`
	Retention retention `json:"retention"`

	LiteExpiration retention `json:"liteExpiration"`
	MaxAge         retention `json:"maxAge"`
}

func (c *Console) createTopic(ctx context.Context, r *http.Request, q topicRequest) (partial, error) {
	return c.missing(), c.cluster.Admin().CreateTopic(ctx, pocketmq.TopicConfig{
		Name: r.PathValue("topic"), ReadQueues: q.Queues, MessageType: pocketmq.MessageType(strings.ToUpper(q.Type)),
		Order: q.Order, Compacted: q.Compacted, Brokers: q.Brokers, Retention: time.Duration(q.Retention), LiteExpiration: time.Duration(q.LiteExpiration),
		MaxAge: time.Duration(q.MaxAge),
	})
}

func (c *Console) deleteTopic(ctx context.Context, r *http.Request, _ none) (partial, error) {
	return c.missing(), c.cluster.Admin().DeleteTopic(ctx, r.PathValue("topic"))
}

type groupRequest struct {
	FIFO        bool       `json:"fifo"`
	MaxRetries  *int       `json:"maxRetries"`
	RetryDelays []duration `json:"retryDelays"`
	Lite        liteGroup  `json:"lite"`
}

func (c *Console) createGroup(ctx context.Context, r *http.Request, q groupRequest) (partial, error) {
	g := pocketmq.GroupConfig{Name: r.PathValue("group"), FIFO: q.FIFO, RetryPolicy: retryPolicy(q.RetryDelays), Lite: pocketmq.LiteGroup(q.Lite)}
	switch n := q.MaxRetries; {
	case n == nil:
	case *n < 0:
		return partial{}, refuse(http.StatusBadRequest, "maxRetries is %d, must be 0 or more", *n)
	case *n == 0:
		g.MaxReconsume = pocketmq.NoRetries
	default:
		g.MaxReconsume = *n
	}
	return c.missing(), c.cluster.Admin().CreateGroup(ctx, g)
}

func (c *Console) deleteGroup(ctx context.Context, r *http.Request, _ none) (partial, error) {
	return c.missing(), c.cluster.Admin().DeleteGroup(ctx, r.PathValue("group"))
}

type warningList struct {
	Warnings []string `json:"warnings"`
}

func (c *Console) warnings(context.Context, *http.Request) (warningList, error) {
	return warningList{append([]string{}, c.cluster.Warnings()...)}, nil
}

// resetCluster warns of the faults that had no effect, for which mqtest would fail the test.
func (c *Console) resetCluster(ctx context.Context, _ *http.Request, _ none) (partial, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), changeTimeout) // a caller that leaves must not leave servers down
	defer cancel()
	unmatched := c.unmatched()
	if err := c.cluster.Reset(ctx); err != nil {
		return partial{}, err
	}
	c.cfg.Events.clear()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, f := range c.faults { // one may have been injected since
		f.handle.Remove()
	}
	for _, d := range c.delays {
		d.fault.Remove()
	}
	c.faults, c.cuts = nil, nil
	clear(c.delays)
	return unmatched, nil
}
