package console

import (
	"cmp"
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq"
)

// retention is a TopicConfig.Retention that JSON gives as a duration, "never" or "broker".
type retention time.Duration

func (r retention) MarshalText() ([]byte, error) {
	switch {
	case r == -1:
		return []byte("never"), nil
	case r <= 0:
		return []byte("broker"), nil
	}
	return duration(r).MarshalText()
}

func (r *retention) UnmarshalText(text []byte) error {
	switch word := strings.ToLower(string(text)); {
	case word == "never":
		*r = -1
	case word == "broker":
		*r = retention(pocketmq.RetentionOfBroker)
	case (*duration)(r).UnmarshalText(text) != nil || *r <= 0:
		return refuse(http.StatusBadRequest, `retention is %q, must be a positive duration such as 90m or 30d, "never" or "broker"`, text)
	}
	return nil
}

type topicSettingsList struct {
	Brokers []topicSettings `json:"brokers"`
	partial
}

type topicSettings struct {
	Broker      string    `json:"broker"`
	Queues      int       `json:"queues"`
	WriteQueues int       `json:"writeQueues"`
	Perm        string    `json:"perm"`
	Type        string    `json:"type"`
	Order       bool      `json:"order"`
	Compacted   bool      `json:"compacted"`
	Retention   retention `json:"retention"`

	LiteExpiration duration `json:"liteExpiration,omitzero"`
	MaxAge         duration `json:"maxAge,omitzero"`
}

func (c *Console) topicSettings(ctx context.Context, r *http.Request) (topicSettingsList, error) {
	found, err := c.cluster.Admin().TopicSettings(ctx, r.PathValue("topic"))
	list := topicSettingsList{[]topicSettings{}, c.missing()}
	for _, t := range found {
		list.Brokers = append(list.Brokers, topicSettings{
			t.Brokers[0], t.ReadQueues, t.WriteQueues, t.Perm.String(), string(cmp.Or(t.MessageType, pocketmq.MessageTypeUnspecified)),
			t.Order, t.Compacted, retention(t.Retention), duration(t.LiteExpiration), duration(max(t.MaxAge, 0)),
		})
	}
	err = list.accept(len(found), err)
	return list, err
}

type topicChange struct {
	Queues      *int      `json:"queues"`
	WriteQueues *int      `json:"writeQueues"` // nil = Queues, if that is given
	Type        string    `json:"type"`
	Order       *bool     `json:"order"`
	Retention   retention `json:"retention"`

	LiteExpiration retention `json:"liteExpiration"`
	MaxAge         retention `json:"maxAge"`
}

func (c *Console) updateTopic(ctx context.Context, r *http.Request, q topicChange) (partial, error) {
	return c.missing(), c.cluster.Admin().UpdateTopic(ctx, r.PathValue("topic"), pocketmq.TopicUpdate{
		ReadQueues: q.Queues, WriteQueues: q.WriteQueues, RefuseUnreadQueues: true, Order: q.Order,
		MessageType: pocketmq.MessageType(strings.ToUpper(q.Type)), Retention: time.Duration(q.Retention), LiteExpiration: time.Duration(q.LiteExpiration),
		MaxAge: time.Duration(q.MaxAge),
	})
}

type groupSettingsList struct {
	Groups []groupSettings `json:"groups"`
	partial
}

type groupSettings struct {
	Name        string     `json:"name"`
	Consume     bool       `json:"consume"`
	FIFO        bool       `json:"fifo"`
	MaxRetries  int        `json:"maxRetries"`
	RetryDelays []duration `json:"retryDelays,omitempty"`
	Exponential bool       `json:"exponential,omitempty"`
	Lite        liteGroup  `json:"lite,omitzero"`
}

// groupSettings includes the groups that the overview lacks, because they have never consumed.
func (c *Console) groupSettings(ctx context.Context, _ *http.Request) (groupSettingsList, error) {
	configs, err := c.cluster.Admin().GroupConfigs(ctx, false)
	list := groupSettingsList{[]groupSettings{}, c.missing()}
	for _, g := range configs {
		s := groupSettings{Name: g.Name, Consume: !g.ConsumeDisabled, FIFO: g.FIFO, MaxRetries: max(g.MaxReconsume, 0), Lite: liteGroup(g.Lite)}
		if p := g.RetryPolicy; p != nil {
			s.Exponential = p.Delays == nil
			for _, d := range p.Delays {
				s.RetryDelays = append(s.RetryDelays, duration(d))
			}
		}
		list.Groups = append(list.Groups, s)
	}
	if configs != nil { // some broker group has responded
		err = list.accept(1, err)
	}
	return list, err
}

type groupChange struct {
	Consume     *bool      `json:"consume"`
	FIFO        *bool      `json:"fifo"`
	MaxRetries  *int       `json:"maxRetries"`
	RetryDelays []duration `json:"retryDelays"` // empty but not nil = the delay levels
	Lite        *liteGroup `json:"lite"`
}

func (c *Console) updateGroup(ctx context.Context, r *http.Request, q groupChange) (partial, error) {
	u := pocketmq.GroupUpdate{Consume: q.Consume, FIFO: q.FIFO, MaxReconsume: q.MaxRetries, Lite: (*pocketmq.LiteGroup)(q.Lite)}
	if u.DefaultRetryPolicy = q.RetryDelays != nil && len(q.RetryDelays) == 0; !u.DefaultRetryPolicy {
		u.RetryPolicy = retryPolicy(q.RetryDelays)
	}
	return c.missing(), c.cluster.Admin().UpdateGroup(ctx, r.PathValue("group"), u)
}

func retryPolicy(delays []duration) *pocketmq.RetryPolicy {
	if delays == nil {
		return nil
	}
	p := &pocketmq.RetryPolicy{Delays: []time.Duration{}}
	for _, d := range delays {
		p.Delays = append(p.Delays, time.Duration(d))
	}
	return p
}

type brokerSettings struct {
	Settings map[string]string `json:"settings"`
}

func (c *Console) brokerSettings(ctx context.Context, r *http.Request) (brokerSettings, error) {
	b, err := c.brokerOf(r)
	if err != nil {
		return brokerSettings{}, err
	}
	settings, err := c.cluster.Admin().BrokerSettings(ctx, b.Addr())
	return brokerSettings{settings}, err
}
