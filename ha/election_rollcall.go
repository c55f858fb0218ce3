package ha

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// The controller runs a roll call while it knows no epoch, or a lower one than its
// replicas. It elects no master and waits for all Members to register (rules 7 and 8).
//
// The Seen of a registration must be, and remain, the highest epoch that the replica has
// promised. A registration therefore counts only if it names this controller incarnation,
// which the replica learns from the first response. That orders it after every instruction
// from an earlier incarnation.
//
// Once all have registered, First becomes master if no election has ever taken place and no
// other log is longer. Otherwise only an unclean election can proceed.

// rollCall handles a message during a roll call.
func (c *Controller) rollCall(now time.Time, m Message, out *Output) {
	c.lost = max(c.lost, c.lostBy(m))
	switch was, came := c.roll[m.From]; {
	case m.Kind != MessageRegister && came && was.Incarnation == m.Incarnation:
		c.heard[m.From] = now
		c.respond(out, m, cmp.Or(c.Stuck(), RefusedEarly))
		return
	case m.Kind != MessageRegister || m.Life != c.cfg.Life && !c.lacks(guardLife):
		c.respond(out, m, RefusedUnknown).Life = c.cfg.Life
		return
	}
	if e := c.entry(m.From); e != nil && slices.Contains(e.Former, m.Incarnation) {
		c.respond(out, m, RefusedFormer)
		return
	}
	c.heard[m.From] = now
	c.roll[m.From] = m
	if c.lost == 0 && c.allRegistered() {
		c.begin(now, out)
	}
	if c.lost > 0 || c.state.Epoch == 0 {
		c.respond(out, m, cmp.Or(c.Stuck(), RefusedEarly))
	}
}

// lostBy returns the epoch in m that shows that the state is lost, or 0. Epochs that the
// replica has not promised may date from before failover was enabled.
func (c *Controller) lostBy(m Message) int64 {
	known := m.known()
	if known <= c.state.Epoch || c.state.Epoch == 0 && c.lost == 0 && m.Seen == 0 {
		return 0
	}
	return known
}

// begin elects First as the first master, if it has every acknowledged append (rule 7).
//
// Before failover, First was the master and the other logs were copies of its log. If its
// log is now older than another, or shorter in the same epoch, it has lost records or uses
// the wrong directory.
func (c *Controller) begin(now time.Time, out *Output) {
	first, known := c.roll[c.cfg.First], int64(0)
	for _, m := range c.roll {
		known = max(known, m.known())
		c.behind = c.behind || cmp.Or(cmp.Compare(first.LastEpoch, m.LastEpoch), cmp.Compare(first.End, m.End)) < 0
	}
	c.behind = (c.behind || first.known() < known) && !c.lacks(guardBehind)
	if c.behind {
		c.lost = max(known, 1)
		return
	}
	c.state.Epoch = known
	for _, m := range c.takeRoll() {
		c.enrol(m)
		c.respond(out, m, "")
	}
	c.state.Set, c.state.SetEpoch = []int64{c.cfg.First}, 1
	c.leaseOver = true // no lease was ever granted
	c.elect(now, out)
	c.advance(now, out)
}

// epochsForgotten is the number of epochs skipped after the state is lost. They may be
// known only to a lost disk or a removed replica.
const epochsForgotten = 1000

// adopt carries out an unclean election after the state is lost (rule 8). Any replica may
// lack acknowledged appends. The new epoch is above every promised one.
func (c *Controller) adopt(now time.Time, m Message, out *Output) {
	_, came := c.roll[m.ID]
	switch {
	case !came || !c.responsive(now, m.ID):
		c.respond(out, m, RefusedAbsent)
		return
	case c.lost == 0 || !c.allRegistered():
		c.respond(out, m, RefusedEarly)
		return
	case !m.Unclean:
		c.respond(out, m, c.Stuck())
		return
	}
	for _, r := range c.roll {
		c.lost = max(c.lost, r.known())
	}
	c.lost += epochsForgotten
	if c.lacks(guardAdopt) {
		c.lost = c.state.Epoch
	}
	c.state.Epoch = max(c.state.Epoch, c.lost)
	c.lost = 0
	c.behind = false
	c.state.Set = nil
	for _, r := range c.takeRoll() {
		if e := c.entry(r.From); e == nil || e.Incarnation != r.Incarnation {
			c.enrol(r)
		}
		c.entry(r.From).Unclean = true
		c.state.Set = append(c.state.Set, r.From)
	}
	c.state.SetEpoch++
	c.leaseFrom, c.leaseOver = now, false // a master from the lost state may hold a lease
	c.elect(now, out)
	c.requestedID, c.unclean = m.ID, true
	c.respond(out, m, "")
	c.advance(now, out)
}

// takeRoll ends the roll call and returns the registrations, sorted by id.
func (c *Controller) takeRoll() []Message {
	list := slices.SortedFunc(maps.Values(c.roll), func(a, b Message) int { return cmp.Compare(a.From, b.From) })
	clear(c.roll)
	return list
}

func (c *Controller) allRegistered() bool {
	if c.lacks(guardRollCall) {
		_, ok := c.roll[c.cfg.First]
		return ok
	}
	return !slices.ContainsFunc(c.cfg.Members, func(id int64) bool {
		_, ok := c.roll[id]
		return !ok
	})
}

// Stuck returns [RefusedLost] or [RefusedBehind] if the controller can elect no master
// until an operator requests an unclean election. It returns "" otherwise, and until all
// Members have registered.
func (c *Controller) Stuck() Refusal {
	switch {
	case c.lost == 0 || !c.allRegistered():
		return ""
	case c.behind:
		return RefusedBehind
	}
	return RefusedLost
}

// known returns the highest epoch that the sender reports.
func (m *Message) known() int64 { return max(m.Seen, m.LastEpoch, m.Unelected) }
