package walk

import (
	"fmt"
	"slices"
	"time"
)

// Colours of the chart of avoidance.
const (
	colourSlow    = 1
	colourFailing = 5
	colourAvoided = 4
)

// InTurns is the state of a broker that is avoided and used in quick alternation.
const InTurns = "avoided in turns"

// Period is a time in which a broker is in a state: "slow", "failing", "avoided" or InTurns.
type Period struct {
	Broker, State string
	From, Till    time.Duration
}

// Hit is an attempt that met a broker's fault.
type Hit struct {
	Broker string
	At     time.Duration
}

// Sender is how one producer has dealt with the faults.
type Sender struct {
	Name    string
	Avoided []Period
	Hits    []Hit
}

// Avoidance draws the injected faults, and below them when each sender avoided each broker.
func Avoidance(brokers []string, faults []Period, senders []Sender, until time.Duration) *Chart {
	c := &Chart{
		Title: "Broker faults and how producers avoid them",
		Until: until,
		Legend: []Key{
			{Style: Style{Colour: colourSlow}, Text: "slow"},
			{Style: Style{Colour: colourFailing}, Text: "failing"},
			{Style: Style{Colour: colourAvoided}, Text: "avoided"},
			{Style: Style{Tick: true}, Text: "slow or failed attempt"},
		},
	}
	colours := map[string]int{"slow": colourSlow, "failing": colourFailing, "avoided": colourAvoided, InTurns: colourAvoided}
	for _, s := range append([]Sender{{Name: "Injected faults", Avoided: faults}}, senders...) {
		first := len(c.Lanes)
		for _, broker := range brokers {
			c.Lanes = append(c.Lanes, Lane{Group: s.Name, Name: broker})
		}
		for _, p := range s.Avoided {
			till := min(p.Till, until)
			c.Windows = append(c.Windows, Window{
				Lane: first + slices.Index(brokers, p.Broker), From: p.From, Till: till, Style: Style{Colour: colours[p.State], Faded: p.State == InTurns},
				Text: fmt.Sprintf("%s is %s from %s to %s", p.Broker, p.State, Seconds(p.From), Seconds(till)),
			})
		}
		for _, h := range s.Hits {
			c.Ticks = append(c.Ticks, Tick{Lane: first + slices.Index(brokers, h.Broker), At: h.At})
		}
	}
	hasTurns := slices.ContainsFunc(c.Windows, func(w Window) bool { return w.Style.Faded })
	if hasTurns {
		c.Legend = append(c.Legend, Key{Style: Style{Colour: colourAvoided, Faded: true}, Text: InTurns + " with other brokers"})
	}
	return c
}
