package console

import (
	"context"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq"
)

// Limits of Events.
const (
	keptEvents    = 1000
	maxFieldRunes = 1000
)

// Events keeps a cluster's last 1,000 events for a Console. The zero value is ready to
// use. Safe for concurrent use.
type Events struct {
	mu   sync.Mutex // guards the fields below
	list []event
	last int64
}

type event struct {
	Seq    int64             `json:"seq"`
	Time   time.Time         `json:"time"`
	Node   string            `json:"node"`
	Type   string            `json:"type"`
	Fields map[string]string `json:"fields"`
}

// Record keeps e. Use it as ClusterConfig.OnEvent, or call it from there.
func (l *Events) Record(e pocketmq.Event) {
	v := reflect.Indirect(reflect.ValueOf(e))
	kept := event{Time: e.Base().Time, Node: e.Base().Node, Type: v.Type().Name(), Fields: make(map[string]string)}
	for _, f := range reflect.VisibleFields(v.Type()) {
		value := v.FieldByIndex(f.Index)
		inBase := f.Index[0] == 0 // every event begins with EventBase
		if f.Anonymous || inBase && (f.Name != "Dropped" || value.IsZero()) || value.Kind() == reflect.Interface && value.IsNil() {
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
	l.last++
	kept.Seq = l.last
	l.list = append(l.list[max(len(l.list)+1-keptEvents, 0):], kept)
}

// clear drops the events. Their numbers continue. l may be nil.
func (l *Events) clear() {
	if l != nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.list = nil
	}
}

type eventList struct {
	Events []event `json:"events"` // oldest first
}

func (c *Console) events(_ context.Context, r *http.Request) (eventList, error) {
	p := parameters(r, "after")
	after := p.number("after", 0, 0, 1<<62)
	resp := eventList{Events: []event{}}
	if l := c.cfg.Events; l != nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		if i := slices.IndexFunc(l.list, func(e event) bool { return e.Seq > after }); i >= 0 {
			resp.Events = slices.Clone(l.list[i:])
		}
	}
	return resp, p.err
}
