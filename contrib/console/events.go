package console

import (
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/internal/sentence"
	"github.com/pocketmq/pocketmq/internal/text/advice"
	"github.com/pocketmq/pocketmq/internal/text/i18n"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/internal/transport/neterr"
)

// Limits of Events.
const (
	keptEvents    = 1000
	maxFieldRunes = 1000
)

// Events keeps a cluster's last 1,000 events for a Console. The zero value is ready to
// use. Safe for concurrent use.
type Events struct {
	mu      sync.Mutex // guards the fields below
	list    []event
	last    int64
	avoided []pocketmq.BrokerAvoided // until their end is in list
	limited map[string][]string      // by producer, its isolated brokers while they exceed fault.Config.MaxIsolated
}

type event struct {
	Seq    int64             `json:"seq"`
	Time   time.Time         `json:"time"`
	Node   string            `json:"node"`
	Type   string            `json:"type"`
	Text   i18n.Text         `json:"text"`
	Detail bool              `json:"detail,omitempty"` // it only accompanies another event
	Fields map[string]string `json:"fields"`

	// Of a merged event.
	Repeats  int       `json:"repeats,omitempty"`
	Others   []string  `json:"otherNodes,omitempty"`
	LastTime time.Time `json:"lastTime,omitzero"` // of the last repeat

	subject subject
}

// Types of the events that the console adds to the cluster's.
const (
	actionType           = "Action" // of a user or a lesson
	avoidanceEndedType   = "AvoidanceEnded"
	avoidanceLimitedType = "AvoidanceLimited"
)

// joined is the state of a MemberJoined. That of a MemberLeft is its reason.
const joined, brokerStopped = "joined", "broker stopped"

// avoidance is a producer and the broker group that it avoids.
type avoidance struct{ client, broker string }

func (a avoidance) String() string { return "avoided " + a.client + " " + a.broker }

func isDetail(e pocketmq.Event) bool {
	switch e := e.(type) {
	case pocketmq.RouteChanged, pocketmq.SlaveConnected, pocketmq.Rebalanced:
		return true
	case pocketmq.BrokerRegistered:
		return e.ID != 0
	case pocketmq.SlaveDisconnected:
		return errors.Is(e.Err, neterr.ErrKilled) // the master itself
	case pocketmq.MemberLeft:
		return e.Reason == brokerStopped
	}
	return false
}

// Record keeps e. Use it as ClusterConfig.OnEvent, or call it from there.
func (l *Events) Record(e pocketmq.Event) {
	v, text := reflect.Indirect(reflect.ValueOf(e)), sentence.Of(e)
	text.English = advice.ReplaceGoNames(text.English)
	kept := event{
		Time: e.Base().Time, Node: e.Base().Node, Type: v.Type().Name(), Text: text, Detail: isDetail(e),
		Fields: make(map[string]string), subject: subjectOf(e, text.English),
	}
	for _, f := range reflect.VisibleFields(v.Type()) {
		value := v.FieldByIndex(f.Index)
		inBase := f.Index[0] == 0 // every event begins with EventBase
		hiddenBase := inBase && (f.Name != "Dropped" || value.IsZero())
		isNil := value.Kind() == reflect.Interface && value.IsNil()
		if f.Anonymous || hiddenBase || isNil {
			continue
		}
		if t, ok := reflect.TypeAssert[time.Time](value); ok {
			kept.Fields[f.Name] = t.Format(time.RFC3339)
		} else {
			kept.Fields[f.Name] = fmt.Sprintf("%.*s", maxFieldRunes, fmt.Sprint(value.Interface()))
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.endAvoidances(kept.Time)
	switch e := e.(type) {
	case pocketmq.MemberJoined:
		kept.Detail = l.isMember(kept.subject.of)
	case pocketmq.BrokerAvoided:
		l.avoided = append(slices.DeleteFunc(l.avoided, func(o pocketmq.BrokerAvoided) bool { return o.Node == e.Node && o.Broker == e.Broker }), e)
	}
	l.add(kept)
}

// add numbers and keeps e. It needs the lock.
func (l *Events) add(e event) {
	l.last++
	e.Seq = l.last
	l.list = append(l.list[max(len(l.list)+1-keptEvents, 0):], e)
}

// isMember reports whether the subject of a join is in its group already, and only connects
// to one more broker. It needs the lock.
func (l *Events) isMember(of string) bool {
	seen := make(map[string]bool) // brokers
	for _, e := range slices.Backward(l.list) {
		if e.subject.of != of || seen[e.Node] {
			continue
		}
		if e.subject.state == joined || e.subject.state == brokerStopped && len(seen) == 0 {
			return true
		}
		seen[e.Node] = true
	}
	return false
}

// endAvoidances adds an event for each avoidance that has expired. It needs the lock.
func (l *Events) endAvoidances(now time.Time) {
	slices.SortStableFunc(l.avoided, func(a, b pocketmq.BrokerAvoided) int { return a.Until.Compare(b.Until) })
	for ; len(l.avoided) > 0 && !l.avoided[0].Until.After(now); l.avoided = l.avoided[1:] {
		e := l.avoided[0]
		l.add(event{
			Time: e.Until, Node: e.Node, Type: avoidanceEndedType, Fields: map[string]string{"Broker": e.Broker},
			subject: subject{avoidance{e.Node, e.Broker}.String(), "ended"},
			Text:    i18n.T("%s may send to %s again, because it has avoided it for %v.", e.Node, e.Broker, e.Until.Sub(e.Time).Round(100*time.Millisecond)),
		})
	}
}

// followAvoidances takes the ends of avoidances from the fault tables, because producers report
// neither an extension nor the end. l may be nil.
func (l *Events) followAvoidances(producers []*pocketmq.Producer) {
	if l == nil {
		return
	}
	ends := make(map[avoidance]time.Time)
	for _, p := range producers {
		for _, item := range p.FaultTable() {
			ends[avoidance{p.ClientID(), item.Broker}] = item.AvailableFrom
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, e := range l.avoided {
		if end := ends[avoidance{e.Node, e.Broker}]; end.After(e.Until) {
			l.avoided[i].Until = end
		}
	}
	l.endAvoidances(time.Now())
}

// followLimits adds an event when a producer has isolated more brokers than it may avoid.
// BrokerAvoided does not tell that. l may be nil.
func (l *Events) followLimits(producers []*pocketmq.Producer) {
	if l == nil {
		return
	}
	limited, limits := make(map[string][]string), make(map[string]int)
	for _, p := range producers {
		isolated, avoided := isolatedBy(p)
		if avoided < len(isolated) {
			limited[p.ClientID()] = isolated
			limits[p.ClientID()] = avoided
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for client, brokers := range limited {
		if slices.Equal(brokers, l.limited[client]) {
			continue
		}
		text := i18n.T("%s has reached its limit, and now avoids only %d of %s at a time: whichever was slow or failed last.",
			client, limits[client], i18n.List(brokers))
		l.add(event{
			Time: time.Now(), Node: client, Type: avoidanceLimitedType, Text: text,
			Fields: map[string]string{"Brokers": fmt.Sprint(brokers)}, subject: subject{"limit " + client, text.English},
		})
	}
	l.limited = limited
}

// isolatedBy returns the brokers that a producer has isolated, and how many of them it avoids.
func isolatedBy(p *pocketmq.Producer) (brokers []string, avoided int) {
	for _, i := range p.Metrics().Isolations {
		if i.Avoided {
			avoided++
		}
		if i.Avoided || time.Now().Before(i.Until) {
			brokers = append(brokers, i.Broker)
		}
	}
	return brokers, avoided
}

// note records an action, and returns the event's number. l may be nil.
func (l *Events) note(text i18n.Text) int64 {
	if l == nil {
		return 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.endAvoidances(time.Now())
	text.English = truncate.To(text.English, maxFieldRunes)
	l.add(event{Time: time.Now(), Node: "console", Type: actionType, Text: text, Fields: map[string]string{}})
	return l.last
}

// act records an action before its effects, and removes it again if it fails. l may be nil.
func (l *Events) act(text i18n.Text, action func() error) error {
	seq := l.note(text)
	err := action()
	if err != nil && l != nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.list = slices.DeleteFunc(l.list, func(e event) bool { return e.Seq == seq })
	}
	return err
}

// clear drops the events. Their numbers continue. l may be nil.
func (l *Events) clear() {
	if l != nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.list = nil
		l.avoided = nil
		l.limited = nil
	}
}

// after returns a copy of the events after a number. l may be nil.
func (l *Events) after(seq int64) []event {
	list := []event{}
	if l != nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		if i := slices.IndexFunc(l.list, func(e event) bool { return e.Seq > seq }); i >= 0 {
			list = append(list, l.list[i:]...)
		}
	}
	return list
}

type eventList struct {
	Events []event `json:"events"` // oldest first
}

func (c *Console) events(r *http.Request, language i18n.Catalog) (eventList, error) {
	c.cfg.Events.followAvoidances(c.cluster.Producers())
	c.cfg.Events.followLimits(c.cluster.Producers())
	p := parameters(r, "after", "view", "text", "last")
	events, view := c.cfg.Events.after(p.number("after", 0, 0, 1<<62)), p.Get("view")
	if !slices.Contains([]string{"", "all", "merged", "main"}, view) {
		p.refuse("view is %q, must be all, merged or main", view)
	}
	if view == "main" {
		events = slices.DeleteFunc(events, func(e event) bool { return e.Detail })
	}
	if view == "merged" || view == "main" {
		// The cluster's events arrive after a delay, and so may follow a later action.
		slices.SortStableFunc(events, func(a, b event) int { return a.Time.Compare(b.Time) })
		events = mergeRepeats(events)
	}
	for i := 0; i < len(events) && language != nil; i++ {
		events[i].Text = i18n.Verbatim(truncate.To(advice.ReplaceGoNames(events[i].Text.In(language)), 3*maxFieldRunes))
	}
	words := strings.Fields(strings.ToLower(p.Get("text")))
	events = slices.DeleteFunc(events, func(e event) bool {
		text := strings.ToLower(fmt.Sprint(e.Type, " ", e.Text, e.Others))
		return slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(text, word) })
	})
	last := int(p.number("last", keptEvents, 1, keptEvents))
	return eventList{events[max(0, len(events)-last):]}, p.err
}
