package console

import (
	"cmp"
	"context"
	"maps"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/cluster/testwait"
	"github.com/pocketmq/pocketmq/internal/text/advice"
	"github.com/pocketmq/pocketmq/protocol"
)

// rejoinTimeout limits the wait of a heal for brokers to register again. Some may still be down.
const rejoinTimeout = 2 * time.Second

// maxFaults limits the request faults that exist at a time. Each request is compared with all.
const maxFaults = 1000

type faultRequest struct {
	Request string `json:"request,omitempty"` // a name for Code
	Code    int32  `json:"code,omitempty"`
	Node    string `json:"node,omitempty"`
	From    string `json:"from,omitempty"`
	Topic   string `json:"topic,omitempty"`
	Group   string `json:"group,omitempty"`
	Times   int    `json:"times,omitempty"`

	Error     string   `json:"error,omitempty"`
	ErrorCode int32    `json:"errorCode,omitempty"`
	Drop      bool     `json:"drop,omitempty"`
	DropReply bool     `json:"dropReply,omitempty"`
	Delay     duration `json:"delay,omitempty"`
}

func requestCodes() map[string]protocol.Code {
	return map[string]protocol.Code{
		"send": protocol.CodeSendMessage, "pull": protocol.CodePullMessage, "pop": protocol.CodePopMessage, "ack": protocol.CodeAckMessage,
		"send-back": protocol.CodeConsumerSendMsgBack, "commit-offset": protocol.CodeUpdateConsumerOffset,
		"end-transaction": protocol.CodeEndTransaction, "heartbeat": protocol.CodeHeartbeat, "route": protocol.CodeGetRoute,
	}
}

func (q faultRequest) fault() (pocketmq.Fault, error) {
	code, known := requestCodes()[q.Request]
	f := pocketmq.Fault{
		Code: cmp.Or(code, protocol.Code(q.Code)), Node: q.Node, From: q.From, Topic: q.Topic, Group: q.Group, Times: q.Times,
		Drop: q.Drop, DropReply: q.DropReply, Delay: time.Duration(q.Delay),
	}
	if q.Error != "" || q.ErrorCode != 0 {
		f.Err = protocol.Errorf(cmp.Or(protocol.Code(q.ErrorCode), protocol.SystemError), "%s", cmp.Or(q.Error, "injected fault"))
	}
	switch {
	case q.Request != "" && !known:
		return f, refuse(http.StatusBadRequest, "unknown request %q: use %s, or give its code",
			q.Request, strings.Join(slices.Sorted(maps.Keys(requestCodes())), ", "))
	case known && q.Code != 0:
		return f, refuse(http.StatusBadRequest, "give request or code, not both")
	case q.Times < 0 || q.Delay < 0 || q.Code < 0 || q.ErrorCode < 0:
		return f, refuse(http.StatusBadRequest, "times, delay, code and errorCode must not be negative")
	case q.Drop && q.DropReply, f.Err != nil && (q.Drop || q.DropReply):
		return f, refuse(http.StatusBadRequest, "give only one of error, drop and dropReply")
	}
	return f, nil
}

// injected is a request fault of the API.
type injected struct {
	ID int64 `json:"id"`
	faultRequest
	Hits   int `json:"hits"`
	handle *pocketmq.FaultHandle
}

func (f injected) counted() injected {
	f.Hits = f.handle.Hits()
	return f
}

func (c *Console) injectFault(_ context.Context, _ *http.Request, q faultRequest) (injected, error) {
	f, err := q.fault()
	if err != nil {
		return injected{}, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.faults) >= maxFaults {
		return injected{}, refuse(http.StatusConflict, "%d faults exist, which is the limit: remove some, or reset the cluster", maxFaults)
	}
	c.lastFault++
	added := injected{ID: c.lastFault, faultRequest: q, handle: c.cluster.Inject(f)}
	c.faults = append(c.faults, added)
	return added, nil
}

type faultList struct {
	Faults []injected `json:"faults"`
	partial
}

// unmatched warns of the names in faults and link rules that have matched no node.
func (c *Console) unmatched() (p partial) {
	if err := c.cluster.CheckFaults(); err != nil {
		p.Warning = "a fault had no effect: " + advice.ReplaceGoNames(err.Error())
	}
	return p
}

func (c *Console) listFaults(context.Context, *http.Request) (faultList, error) {
	list := faultList{[]injected{}, c.unmatched()}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, f := range c.faults {
		list.Faults = append(list.Faults, f.counted())
	}
	return list, nil
}

func (c *Console) faultOf(r *http.Request) (injected, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, f := range c.faults {
		if strconv.FormatInt(f.ID, 10) == r.PathValue("id") {
			return f, nil
		}
	}
	return injected{}, refuse(http.StatusNotFound, "there is no fault %q: it was removed, or the ID is wrong", r.PathValue("id"))
}

// awaitFault returns a fault once it has the number of hits in the parameter atLeast.
func (c *Console) awaitFault(ctx context.Context, r *http.Request) (injected, error) {
	p := parameters(r, "atLeast", "timeout")
	hits := int(p.number("atLeast", 0, 0, math.MaxInt32))
	f, err := c.faultOf(r)
	if err = cmp.Or(p.err, err); err != nil {
		return f, err
	}
	err = await(ctx, p, nil, func(ctx context.Context) error { return f.handle.Wait(ctx, hits) })
	return f.counted(), err
}

func (c *Console) removeFault(_ context.Context, r *http.Request, _ none) (injected, error) {
	f, err := c.faultOf(r)
	if err != nil {
		return f, err
	}
	f.handle.Remove()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.faults = slices.DeleteFunc(c.faults, func(o injected) bool { return o.ID == f.ID })
	return f.counted(), nil
}

type linkRequest struct {
	From string `json:"from"`
	To   string `json:"to"`
	durationRequest
}

func (c *Console) changeLink(ctx context.Context, r *http.Request, q linkRequest) (none, error) {
	links, action := c.cluster.Links(), r.PathValue("action")
	by, invalid := q.value()
	apply := map[string]func(from, to string){
		"cut": links.Cut, "cut-one-way": links.CutOneWay, "drop": links.Drop, "heal": links.Heal,
		"delay":    func(from, to string) { links.Delay(from, to, by) },
		"heal-all": func(string, string) { links.HealAll() },
	}[action]
	switch {
	case apply == nil:
		return none{}, refuse(http.StatusNotFound, "unknown action %q: use cut, cut-one-way, drop, delay, heal or heal-all", action)
	case links == nil:
		return none{}, refuse(http.StatusConflict, "a cluster with a custom Transport has no link faults: use request faults")
	case action == "heal-all" && q != linkRequest{}:
		return none{}, refuse(http.StatusBadRequest, "heal-all takes no fields: use heal for one link")
	case action != "heal-all" && (q.From == "" || q.To == ""):
		return none{}, refuse(http.StatusBadRequest, `give both ends of the link, such as {"from": "*", "to": "broker-a"}`)
	case action == "delay" && invalid != nil:
		return none{}, invalid
	case action != "delay" && q.Duration != nil:
		return none{}, refuse(http.StatusBadRequest, "%s takes no duration: it lasts until heal", action)
	}
	c.noteLinks(action, by, q.From, q.To)
	apply(q.From, q.To)
	if strings.HasPrefix(action, "heal") {
		ctx, cancel := context.WithTimeout(ctx, rejoinTimeout)
		defer cancel()
		testwait.AwaitRoutes(ctx, c.cluster)
	}
	return none{}, nil
}
