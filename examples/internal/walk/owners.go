package walk

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq"
)

// Owners draws the owner of each queue over time, from the events of the cluster.
type Owners struct {
	Clock   Clock
	Silent  map[string]time.Duration // members that were partitioned, and when
	moments []Moment
}

// Note marks an event in the chart.
func (o *Owners) Note(at time.Duration, text string) {
	o.moments = append(o.moments, Moment{At: at, Text: text})
}

// NameOf returns the InstanceName in a client ID.
func NameOf(clientID string) string {
	_, name, _ := strings.Cut(clientID, "@")
	return name
}

// holding is a queue assigned to a member.
type holding struct {
	member string
	from   time.Duration
}

// Chart draws the time until now.
func (o *Owners) Chart(title string, events []pocketmq.Event) *Chart {
	c := &Chart{
		Title:    title,
		Subtitle: "Each bar is a queue assigned to a consumer. Faded: the consumer is unresponsive but has not expired yet.",
		Moments:  o.moments,
		Until:    o.Clock.Now(),
	}
	lanes := lanesOf(events)
	for _, q := range lanes {
		c.Lanes = append(c.Lanes, Lane{Group: q.Topic, Name: fmt.Sprintf("%s queue %d", q.BrokerName, q.QueueID)})
	}
	colours := make(map[string]int)
	for _, name := range membersOf(events) {
		colours[name] = len(colours)
		c.Legend = append(c.Legend, Key{Style: Style{Colour: colours[name]}, Text: name})
	}
	draw := func(q pocketmq.MessageQueue, was holding, till time.Duration) {
		lane := slices.Index(lanes, q)
		add := func(from, till time.Duration, faded bool, what string) {
			if till > from {
				c.Windows = append(c.Windows, Window{
					Lane: lane, From: from, Till: till, Style: Style{Colour: colours[was.member], Faded: faded},
					Text: fmt.Sprintf("%s %s %s from %s to %s", was.member, what, q, Seconds(from), Seconds(till)),
				})
			}
		}
		cut, ok := o.Silent[was.member]
		if !ok || cut >= till {
			add(was.from, till, false, "holds")
			return
		}
		add(was.from, cut, false, "holds")
		add(max(cut, was.from), till, true, "is partitioned and keeps")
	}

	now := make(map[pocketmq.MessageQueue]holding)
	end := func(q pocketmq.MessageQueue, till time.Duration) {
		if was, ok := now[q]; ok {
			draw(q, was, till)
			delete(now, q)
		}
	}
	for _, e := range events {
		at := o.Clock.At(e.Base().Time)
		switch e := e.(type) {
		case pocketmq.Rebalanced:
			member := NameOf(e.Client)
			for _, q := range e.Before {
				if !slices.Contains(e.After, q) && now[q].member == member {
					end(q, at)
				}
			}
			for _, q := range e.After {
				if !slices.Contains(e.Before, q) { // its previous owner may report the release later
					end(q, at)
					now[q] = holding{member, at}
				}
			}
		case pocketmq.MemberLeft:
			for q, was := range now {
				if was.member == NameOf(e.Client) {
					end(q, at)
				}
			}
		}
	}
	for _, q := range slices.SortedFunc(maps.Keys(now), pocketmq.MessageQueue.Compare) {
		end(q, c.Until)
	}
	return c
}

// lanesOf lists the queues that any member held: the topics in the order in which they appeared,
// their queues sorted.
func lanesOf(events []pocketmq.Event) []pocketmq.MessageQueue {
	var topics []string
	queues := make(map[pocketmq.MessageQueue]bool)
	for _, e := range events {
		if r, ok := e.(pocketmq.Rebalanced); ok {
			if !slices.Contains(topics, r.Topic) {
				topics = append(topics, r.Topic)
			}
			for _, q := range r.After {
				queues[q] = true
			}
		}
	}
	return slices.SortedFunc(maps.Keys(queues), func(a, b pocketmq.MessageQueue) int {
		if a.Topic != b.Topic {
			return slices.Index(topics, a.Topic) - slices.Index(topics, b.Topic)
		}
		return a.Compare(b)
	})
}

// membersOf lists the members that held a queue, in the order in which they sort; a topic's members
// follow those of the topic before.
func membersOf(events []pocketmq.Event) []string {
	var all []string
	var last string
	var some []string
	for _, e := range events {
		r, ok := e.(pocketmq.Rebalanced)
		if !ok {
			continue
		}
		if r.Topic != last {
			slices.SortFunc(some, strings.Compare)
			all = append(all, some...)
			some = nil
			last = r.Topic
		}
		if name := NameOf(r.Client); !slices.Contains(all, name) && !slices.Contains(some, name) {
			some = append(some, name)
		}
	}
	slices.SortFunc(some, strings.Compare)
	return append(all, some...)
}
