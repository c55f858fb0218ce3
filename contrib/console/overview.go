package console

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/text/advice"
	"github.com/pocketmq/pocketmq/message"
)

// overview is read from the members directly, so it stays quick while some are down.
// Its counters restart with their broker.
type overview struct {
	Time         time.Time      `json:"time"`
	Cluster      string         `json:"cluster"`
	AllowChanges bool           `json:"allowChanges"`
	Demo         bool           `json:"demo"`
	Lessons      bool           `json:"lessons"`
	Chaos        string         `json:"chaos"`
	NameServers  []nameServer   `json:"nameServers"`
	Brokers      []broker       `json:"brokers"`
	Leases       []lease        `json:"leases"`
	Producers    []producer     `json:"producers"`
	Topics       []topicSummary `json:"topics"`
	Groups       []groupSummary `json:"groups"`
}

type nameServer struct {
	Name    string `json:"name"`
	Addr    string `json:"addr"`
	State   string `json:"state"`
	Brokers int    `json:"brokers"`

	Routes   []registration `json:"routes"`
	ExpireMs int64          `json:"expireMs"`
}

// registration is a broker in a name server's routes. It expires without contact.
type registration struct {
	Group string `json:"group"`
	ID    int64  `json:"id"` // 0 for the current master
	Addr  string `json:"addr"`
	AgeMs int64  `json:"ageMs"`
}

// lease is that of a master with failover, while its controller runs.
type lease struct {
	Group    string `json:"group"`
	Master   int64  `json:"master"`
	Epoch    int64  `json:"epoch"`
	LeftMs   int64  `json:"leftMs"`
	LengthMs int64  `json:"lengthMs"`
	Electing bool   `json:"electing"`
}

type broker struct {
	Group     string       `json:"group"`
	ID        int64        `json:"id"`
	Addr      string       `json:"addr"`
	State     string       `json:"state"`
	Role      string       `json:"role,omitempty"`
	Epoch     int64        `json:"epoch"`
	Writable  bool         `json:"writable"`
	Problem   string       `json:"problem,omitempty"`
	DelayMs   int64        `json:"delayMs"`
	In        int64        `json:"in"`
	Out       int64        `json:"out"`
	Scheduled int64        `json:"scheduled"`
	Replica   *replication `json:"replication,omitempty"` // as the group's master sees it
	Kept      []kept       `json:"kept,omitempty"`
	Space     *space       `json:"space,omitempty"` // nil while the broker is stopped

	WritesDisabled bool     `json:"writesDisabled,omitempty"` // a master that the routes do not offer to producers
	Replaced       bool     `json:"replaced,omitempty"`       // a master that has not learned of its successor
	CutFrom        []string `json:"cutFrom,omitempty"`
}

// space has the fields of pocketmq.StoreMetrics.
type space struct {
	DirBytes  int64 `json:"dirBytes"`
	MaxBytes  int64 `json:"maxBytes"`
	RoomBytes int64 `json:"roomBytes"`
}

type kept struct {
	Group    string `json:"group"`
	Topic    string `json:"topic"`
	Messages int64  `json:"messages"`
}

type replication struct {
	Connected   bool  `json:"connected"`
	InSync      bool  `json:"inSync"`
	LagMessages int64 `json:"lagMessages"`
	LagMs       int64 `json:"lagMs"`
}

type topicSummary struct {
	Name   string `json:"name"`
	System bool   `json:"system"`
	In     int64  `json:"in"`
}

type groupSummary struct {
	Name        string `json:"name"`
	Out         int64  `json:"out"`
	Lag         int64  `json:"lag"`
	InFlight    int64  `json:"inFlight"`
	Retries     int64  `json:"retries"`
	DeadLetters int64  `json:"deadLetters"`
	LagUnknown  string `json:"lagUnknown,omitempty"` // why Lag and InFlight are only a lower limit

	OutByBroker map[string]int64 `json:"outByBroker,omitempty"` // by broker group
	Acked       int64            `json:"acked,omitempty"`       // of Out, by POP consumers
}

func state(running, paused bool) string {
	switch {
	case !running:
		return "stopped"
	case paused:
		return "paused"
	}
	return "running"
}

func nodeName(b *pocketmq.Broker) string { return fmt.Sprintf("%s/%d", b.Name(), b.ID()) }

func (c *Console) overview(ctx context.Context, _ *http.Request) (overview, error) {
	o := overview{Time: time.Now(), AllowChanges: c.cfg.AllowChanges, Demo: c.cfg.Demo != nil, Lessons: c.lessons != nil, Leases: []lease{}}
	o.Chaos = c.cluster.Chaos().Setting
	for i, addr := range c.cluster.NameServerAddrs() {
		s := c.cluster.NameServer(i)
		if s == nil { // a reset has just removed it
			break
		}
		m, routes := s.Metrics(), []registration{}
		for _, b := range m.Status.Brokers {
			routes = append(routes, registration{b.Name, b.ID, b.Addr, b.Age.Milliseconds()})
		}
		o.NameServers = append(o.NameServers, nameServer{m.Name, addr, state(m.Running, s.Paused()), len(routes), routes, m.BrokerExpire.Milliseconds()})
	}
	topics, groups := make(map[string]topicSummary), make(map[string]groupSummary)
	addTopic := func(name string, in int64) {
		topics[name] = topicSummary{name, message.IsSystemTopic(name, o.Cluster, "") || strings.HasPrefix(name, "%"), topics[name].In + in}
	}
	unknown := c.cluster.UnknownLag()                 // before and after the brokers, one of which may start or stop meanwhile
	slaves := make(map[string][]pocketmq.SlaveStatus) // by broker group
	producers := c.newProducerSet()
	for b := range c.cluster.Brokers() {
		m := b.Metrics()
		producers.count(&m)
		if l, ok := c.cluster.Lease(b.Name()); ok && b.ID() == 0 {
			o.Leases = append(o.Leases, lease{b.Name(), l.Master, l.Epoch, max(0, time.Until(l.End).Milliseconds()), l.Length.Milliseconds(), l.Electing})
		}
		o.Cluster, o.Brokers = m.Cluster, append(o.Brokers, c.describe(b, m))
		if b == c.cluster.Master(b.Name()) {
			slaves[b.Name()] = m.Status.Slaves
		}
		for _, t := range m.Topics {
			addTopic(t.Topic, t.In.Messages)
		}
		for _, g := range m.Groups {
			s := groups[g.Group]
			if s.OutByBroker == nil {
				s.OutByBroker = make(map[string]int64)
			}
			s.OutByBroker[m.Name] += g.Out.Messages
			s.Name = g.Group
			s.Out += g.Out.Messages
			s.Lag += g.Lag
			s.InFlight += g.InFlight
			s.Retries += g.Retries
			s.DeadLetters += g.DeadLetters
			s.Acked += g.Acked
			groups[g.Group] = s
		}
	}
	maps.Copy(unknown, c.cluster.UnknownLag())
	for name, why := range unknown {
		s := groups[name]
		s.Name, s.LagUnknown = name, why
		groups[name] = s
	}
	for i, b := range o.Brokers {
		for _, s := range slaves[b.Group] {
			if s.ID == b.ID {
				o.Brokers[i].Replica = &replication{s.Connected, s.InSync, s.LagMessages, s.Lag.Milliseconds()}
			}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, 300*time.Millisecond)
	defer cancel()
	names, _ := c.cluster.Admin().Topics(ctx) // without name servers, only topics with traffic are listed
	for _, name := range names {
		if c.cluster.Broker(name, 0) == nil { // each broker group has a topic of its own name
			addTopic(name, 0)
		}
	}
	c.markMasters(ctx, o.Brokers)
	delete(groups, message.ToolsGroup)
	o.Topics, o.Groups, o.Producers = sortedValues(topics), sortedValues(groups), producers.list()
	return o, nil
}

// markMasters marks those that get no sends although they would accept them.
func (c *Console) markMasters(ctx context.Context, brokers []broker) {
	for i := range brokers {
		switch b := &brokers[i]; {
		case b.Role != "master":
		case slices.ContainsFunc(brokers, func(o broker) bool { return o.Group == b.Group && o.Role == "master" && o.Epoch > b.Epoch }):
			b.Replaced = true
			b.Writable = false
			b.Problem = "another member has been elected master"
		case c.writesDisabled(ctx, b.Group):
			b.WritesDisabled, b.Writable = true, false
			b.Problem = cmp.Or(b.Problem, "writes are disabled: see pocketmq broker enable-writes, and the setting brokerPermission")
		}
	}
}

// writesDisabled returns its previous result while no name server responds, because producers
// keep their routes too.
func (c *Console) writesDisabled(ctx context.Context, group string) bool {
	if writable, err := c.cluster.Admin().HasWritePerm(ctx, group); err == nil {
		c.disabled.Store(group, !writable)
	}
	disabled, _ := c.disabled.Load(group)
	return disabled == true
}

func (c *Console) describe(b *pocketmq.Broker, m pocketmq.BrokerMetrics) broker {
	st := m.Status
	d := broker{
		Group: b.Name(), ID: b.ID(), Addr: b.Addr(), State: state(m.Running, b.Paused()), Epoch: st.Epoch, Writable: st.Writable,
		DelayMs: c.delayOf(nodeName(b)).Milliseconds(), In: m.In.Messages, Out: m.Out.Messages, CutFrom: c.cutFrom(b),
	}
	for _, k := range st.Kept {
		d.Kept = append(d.Kept, kept(k))
	}
	if m.Running {
		d.Space = &space{DirBytes: m.Store.DirBytes, MaxBytes: m.Store.MaxBytes, RoomBytes: m.Store.RoomBytes}
	}
	switch {
	case !m.Running:
	case st.Role == pocketmq.RoleMaster:
		d.Role, d.Problem, d.Scheduled = "master", advice.ReplaceGoNames(st.Reason), m.PendingDelayed+int64(st.PendingTimers)
	case st.Master.Err != nil:
		d.Role, d.Problem = "slave", advice.ReplaceGoNames(st.Master.Err.Error())
	default:
		d.Role = "slave"
	}
	return d
}

func sortedValues[V any](m map[string]V) []V {
	list := make([]V, 0, len(m))
	for _, key := range slices.Sorted(maps.Keys(m)) {
		list = append(list, m[key])
	}
	return list
}

// health reports whether a name server runs and every broker group accepts sends.
func (c *Console) health(w http.ResponseWriter, _ *http.Request) {
	problems := []string{"no name server is running"}
	for i := range c.cluster.NameServerAddrs() {
		if s := c.cluster.NameServer(i); s != nil && s.Metrics().Running && !s.Paused() {
			problems = nil
		}
	}
	for b := range c.cluster.Brokers() {
		if m := c.cluster.Master(b.Name()); b.ID() == 0 && (m == nil || m.Paused() || !m.Status().Writable) {
			problems = append(problems, "broker group "+b.Name()+" accepts no sends")
		}
	}
	if problems != nil {
		http.Error(w, strings.Join(problems, "\n"), http.StatusServiceUnavailable)
		return
	}
	fmt.Fprintln(w, "ok")
}
