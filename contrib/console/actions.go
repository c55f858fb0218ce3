package console

import (
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/faultinject/faulttarget"
	"github.com/pocketmq/pocketmq/internal/text/i18n"
	"github.com/pocketmq/pocketmq/protocol"
)

// injections are the faults that the API or a lesson has injected into a cluster.
type injections struct {
	log *Events // gets an event for each; may be nil

	mu        sync.Mutex       // guards the fields below
	delays    map[string]delay // by node name
	cuts      []cut
	faults    []injected // oldest first
	lastFault int64
}

func newInjections(log *Events) *injections {
	return &injections{log: log, delays: make(map[string]delay)}
}

// delay is a fault that holds back a broker's sends.
type delay struct {
	by    time.Duration
	fault *pocketmq.FaultHandle
}

// setDelay replaces the delay of a broker's sends. 0 removes it.
func (c *injections) setDelay(cluster *pocketmq.Cluster, node string, by time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	old, ok := c.delays[node]
	if by == old.by {
		return
	}
	if ok {
		old.fault.Remove()
		delete(c.delays, node)
	}
	if by == 0 {
		c.log.note(i18n.T("%s is no longer slowed down.", node))
		return
	}
	c.log.note(i18n.T("%s was slowed down by %v per send.", node, by))
	c.delays[node] = delay{by, cluster.Inject(pocketmq.Fault{Node: node, Code: protocol.CodeSendMessage, Delay: by})}
}

func (c *injections) delayOf(node string) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.delays[node].by
}

// cut has the targets of a link rule that loses traffic.
type cut struct{ a, b string }

// noteLinks records an action of the route links/{action}, from one target to several.
func (c *injections) noteLinks(action string, by time.Duration, from string, to ...string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if action == "heal-all" {
		c.log.note(i18n.T("All links were healed."))
		c.cuts = nil
		return
	}
	covers := func(given, ruled string) bool { // as in MemoryNetwork.Heal
		return given == ruled || given != faulttarget.Any && faulttarget.Matches(given, ruled)
	}
	for _, other := range to {
		switch {
		case action == "heal":
			c.cuts = slices.DeleteFunc(c.cuts, func(o cut) bool {
				return covers(from, o.a) && covers(other, o.b) || covers(other, o.a) && covers(from, o.b)
			})
		case action != "delay" && !slices.Contains(c.cuts, cut{from, other}):
			c.cuts = append(c.cuts, cut{from, other})
		}
	}
	a, b := targets(from), targets(to...)
	c.log.note(map[string]i18n.Text{
		"cut":         i18n.T("%s was cut off from %s.", a, b),
		"drop":        i18n.T("%s was cut off from %s, without an error at either end.", a, b),
		"heal":        i18n.T("The link between %s and %s was healed.", a, b),
		"cut-one-way": i18n.T("What %s sends to %s is now discarded.", a, b),
		"delay":       i18n.T("The link between %s and %s now has a delay of %v.", a, b, by),
	}[action])
}

// targets names the ends of a link rule.
func targets(names ...string) i18n.Text {
	if slices.Contains(names, faulttarget.Any) {
		return i18n.T("every other node")
	}
	return i18n.Verbatim(strings.Join(names, ", "))
}

// cutFrom returns the other targets of the cuts that name a broker, its group or its address.
func (c *injections) cutFrom(b *pocketmq.Broker) (others []string) {
	node := faulttarget.Node{Name: nodeName(b), Addrs: []string{b.Addr()}}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, o := range c.cuts {
		if o.a != faulttarget.Any && node.Is(o.a) {
			others = append(others, o.b)
		} else if o.b != faulttarget.Any && node.Is(o.b) {
			others = append(others, o.a)
		}
	}
	slices.Sort(others)
	return slices.Compact(others)
}
