package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/admin"
	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/protocol"
)

// startAdmin returns a client for the requests that pocketmq.Admin lacks. The caller closes it.
func (c *Console) startAdmin() *admin.Admin {
	log := slog.New(slog.DiscardHandler)
	return admin.Start(admin.Config{Timeout: changeTimeout, Log: log, Client: client.Config{
		Node: "console", NameServers: c.cluster.NameServerAddrs(), Transport: access.Transport(c.cluster.Transport(), c.cluster.Credentials(), nil), Logger: log,
	}})
}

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
}

func (c *Console) topicSettings(ctx context.Context, r *http.Request) (topicSettingsList, error) {
	a := c.startAdmin()
	defer a.Close()
	configs, err := a.TopicConfigs(ctx, r.PathValue("topic"))
	list := topicSettingsList{[]topicSettings{}, c.missing()}
	for _, name := range slices.Sorted(maps.Keys(configs)) {
		t, attributes := configs[name], configs[name].Attributes.Map()
		kept, _ := time.ParseDuration(attributes["retention.ms"] + "ms") // 0 without one
		list.Brokers = append(list.Brokers, topicSettings{
			name, t.ReadQueues, t.WriteQueues, t.Perm.String(), cmp.Or(attributes["message.type"], string(pocketmq.MessageTypeUnspecified)),
			t.Order, attributes["cleanup.policy"] == "COMPACTION", retention(max(kept, -1)),
		})
	}
	err = list.accept(len(configs), err)
	return list, err
}

type topicChange struct {
	Queues      *int      `json:"queues"`
	WriteQueues *int      `json:"writeQueues"` // nil = Queues, if that is given
	Type        string    `json:"type"`
	Order       *bool     `json:"order"`
	Retention   retention `json:"retention"`
}

// updateTopic changes the given settings on each of the topic's broker groups.
func (c *Console) updateTopic(ctx context.Context, r *http.Request, q topicChange) (partial, error) {
	if q.Queues != nil && *q.Queues < 1 {
		return partial{}, refuse(http.StatusBadRequest, "queues is %d, must be 1 or more", *q.Queues)
	}
	if q.WriteQueues != nil && *q.WriteQueues < 1 {
		return partial{}, refuse(http.StatusBadRequest, "writeQueues is %d, must be 1 or more", *q.WriteQueues)
	}
	a := c.startAdmin()
	defer a.Close()
	configs, err := a.TopicConfigs(ctx, r.PathValue("topic"))
	if err != nil {
		return partial{}, err
	}
	names := slices.Sorted(maps.Keys(configs))
	for _, name := range names {
		if old := configs[name]; old.Perm == 0 || q.Queues == nil && (old.ReadQueues == 0 || old.WriteQueues == 0 && q.WriteQueues == nil) { // CreateTopic would take its defaults
			return partial{}, refuse(http.StatusConflict, "the topic is out of service on %s, with no permissions or no queues: use pocketmq topic update", name)
		}
		if read := *cmp.Or(q.Queues, new(configs[name].ReadQueues)); q.WriteQueues != nil && *q.WriteQueues > read {
			return partial{}, refuse(http.StatusBadRequest, "writeQueues is %d, but consumers read only %d queues of %s: raise queues too", *q.WriteQueues, read, name)
		}
	}
	for i, name := range names {
		old := configs[name]
		if err := c.cluster.Admin().CreateTopic(ctx, pocketmq.TopicConfig{ // it keeps the attributes that are not given
			Name: old.Name, Brokers: []string{name}, Perm: old.Perm, Order: *cmp.Or(q.Order, &old.Order),
			ReadQueues: *cmp.Or(q.Queues, &old.ReadQueues), WriteQueues: *cmp.Or(q.WriteQueues, q.Queues, &old.WriteQueues),
			MessageType: pocketmq.MessageType(strings.ToUpper(q.Type)), Retention: time.Duration(q.Retention),
		}); err != nil {
			text := err.Error()
			if e, ok := errors.AsType[*protocol.Error](err); ok {
				text = name + " refuses the change: " + e.Remark
			}
			if i > 0 {
				text += "; already changed on " + strings.Join(names[:i], ", ")
			}
			return partial{}, refusal{statusOf(err), text}
		}
	}
	return c.missing(), nil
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
}

// groupSettings includes the groups that the overview lacks, because they have never consumed.
func (c *Console) groupSettings(ctx context.Context, _ *http.Request) (groupSettingsList, error) {
	a := c.startAdmin()
	defer a.Close()
	configs, err := a.GroupConfigs(ctx)
	list := groupSettingsList{[]groupSettings{}, c.missing()}
	for _, g := range configs {
		s := groupSettings{Name: g.Name, Consume: g.ConsumeEnable, FIFO: g.ConsumeMessageOrderly, MaxRetries: g.RetryMaxTimes}
		if p := g.RetryPolicy; p != nil && p.Type == protocol.RetryExponential {
			s.Exponential = true
		} else if p != nil && p.Customized != nil {
			for _, ms := range p.Customized.Next {
				s.RetryDelays = append(s.RetryDelays, duration(ms)*duration(time.Millisecond))
			}
		}
		if !admin.IsSystemGroup(g.Name) {
			list.Groups = append(list.Groups, s)
		}
	}
	err = list.accept(len(configs), err)
	return list, err
}

type groupChange struct {
	Consume     *bool      `json:"consume"`
	FIFO        *bool      `json:"fifo"`
	MaxRetries  *int       `json:"maxRetries"`
	RetryDelays []duration `json:"retryDelays"` // empty but not nil = the delay levels
}

// updateGroup changes the given settings on every master.
func (c *Console) updateGroup(ctx context.Context, r *http.Request, q groupChange) (partial, error) {
	if q.MaxRetries != nil && (*q.MaxRetries < 0 || *q.MaxRetries > 1<<31-1) {
		return partial{}, refuse(http.StatusBadRequest, "maxRetries is %d, must be 0 to %d", *q.MaxRetries, 1<<31-1)
	}
	a := c.startAdmin()
	defer a.Close()
	configs, err := a.GroupConfigs(ctx)
	i := slices.IndexFunc(configs, func(g protocol.GroupConfig) bool { return g.Name == r.PathValue("group") })
	if err != nil || i < 0 {
		return partial{}, cmp.Or(err, refuse(http.StatusNotFound, "no broker has a group %q: create it first", r.PathValue("group")))
	}
	g := configs[i]
	g.RequestModes = nil // each broker keeps its own
	g.ConsumeEnable, g.ConsumeMessageOrderly, g.RetryMaxTimes = *cmp.Or(q.Consume, &g.ConsumeEnable), *cmp.Or(q.FIFO, &g.ConsumeMessageOrderly), *cmp.Or(q.MaxRetries, &g.RetryMaxTimes)
	if q.RetryDelays != nil {
		g.RetryPolicy = nil
	}
	if len(q.RetryDelays) > 0 {
		g.RetryPolicy = &protocol.RetryPolicy{Type: protocol.RetryCustomized, Customized: new(protocol.CustomizedRetry)}
		for _, d := range q.RetryDelays {
			g.RetryPolicy.Customized.Next = append(g.RetryPolicy.Customized.Next, time.Duration(d).Milliseconds())
		}
		if err := groups.CheckRetryPolicy(g.RetryPolicy); err != nil {
			return partial{}, refuse(http.StatusBadRequest, "retryDelays: %v", err)
		}
	}
	return c.missing(), a.UpdateGroup(ctx, g)
}

type brokerSettings struct {
	Settings map[string]string `json:"settings"`
}

func (c *Console) brokerSettings(ctx context.Context, r *http.Request) (brokerSettings, error) {
	b, err := c.brokerOf(r)
	if err != nil {
		return brokerSettings{}, err
	}
	a := c.startAdmin()
	defer a.Close()
	resp, err := client.Call(ctx, a.Client(), b.Addr(), &protocol.GetBrokerConfigRequest{})
	if err != nil {
		return brokerSettings{}, fmt.Errorf("settings of broker %s: %w", nodeName(b), err)
	}
	return brokerSettings{resp.Settings}, nil
}
