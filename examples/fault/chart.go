package main

import (
	"fmt"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/examples/internal/walk"
)

// chart draws the injected faults, and below them when each producer avoided each broker.
func (s *street) chart(until time.Duration) *walk.Chart {
	var faults []walk.Period
	for _, a := range s.ailments {
		faults = append(faults, walk.Period{Broker: a.broker, State: a.what, From: a.from, Till: a.till})
	}
	var senders []walk.Sender
	for _, shop := range s.shops {
		sender := walk.Sender{Name: shop.preset.name}
		sender.Avoided = joinTurns(shop.avoided(s.log.Since(0)))
		for _, sale := range shop.between(0, until) {
			for _, broker := range sale.isFaulty {
				sender.Hits = append(sender.Hits, walk.Hit{Broker: broker, At: sale.at})
			}
		}
		senders = append(senders, sender)
	}
	c := walk.Avoidance(brokers(), faults, senders, until)
	c.Subtitle = "Top: injected faults. Bottom: one producer per preset, each sending ten messages per second. A slow broker takes 600 ms."
	c.Moments = s.moments
	for _, shop := range s.shops {
		c.Notes = append(c.Notes, shop.preset.note())
	}
	return c
}

// joinTurns returns a period for each window, but only one for a broker's series of short ones.
func joinTurns(windows []window) (periods []walk.Period) {
	const longestTurn = 1500 * time.Millisecond // below every preset's isolation
	series := make(map[string]int)              // by broker, the index of its latest one
	for _, w := range windows {
		i, hasSeries := series[w.broker]
		isTurn := w.till-w.from < longestTurn
		switch {
		case !isTurn:
			periods = append(periods, walk.Period{Broker: w.broker, State: "avoided", From: w.from, Till: w.till})
		case hasSeries && w.from-periods[i].Till < longestTurn:
			periods[i].Till = w.till
		default:
			series[w.broker] = len(periods)
			periods = append(periods, walk.Period{Broker: w.broker, State: walk.InTurns, From: w.from, Till: w.till})
		}
	}
	return periods
}

// note explains a preset's rows.
func (p preset) note() string {
	if !p.config.Enabled {
		return p.name + ": no fault tolerance. Only a retry skips the broker that has just failed."
	}
	text := fmt.Sprintf("%s: avoids a slow broker for %g s, and a failing one for %g s.", p.name, p.slow.Seconds(), p.failing.Seconds())
	if p.config.MaxIsolated > 0 {
		text += " It avoids only one of the three at a time: the one that was slow or failed last."
	}
	return text
}

// timeline prints the same in letters, one for every cell of two seconds.
func (s *street) timeline(until time.Duration) {
	lines := s.story.Timeline(until, 2*time.Second, 12, 70)
	for _, broker := range brokers() {
		lines.Row(fmt.Sprintf("%-9s %s", first(broker, "faults"), letter(broker)), func(from, till time.Duration) byte {
			for _, a := range s.ailments {
				if a.broker == broker && a.from < till-lines.Cell/4 && a.till > from+lines.Cell/4 {
					return strings.ToUpper(a.what)[0]
				}
			}
			return '.'
		})
	}
	for _, shop := range s.shops {
		windows := shop.avoided(s.log.Since(0))
		for _, broker := range brokers() {
			lines.Row(fmt.Sprintf("%-9s %s", first(broker, shop.preset.name), letter(broker)), func(from, till time.Duration) byte {
				if shop.between(from, till).ranInto(broker) > 0 {
					return '!'
				}
				for _, w := range windows {
					if w.broker == broker && w.from < till && w.till >= till {
						return '#'
					}
				}
				return '.'
			})
		}
	}
	s.story.Line("")
	s.story.Line("S slow   F failing   # isolated   ! a message hit the fault   . in use")
}

// first is title in the line of the first broker, "" in the others.
func first(broker, title string) string {
	if broker == brokers()[0] {
		return title
	}
	return ""
}
