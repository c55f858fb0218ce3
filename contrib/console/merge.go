package console

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq"
)

const (
	// repeatWithin is how soon after its last report a node can repeat an event.
	repeatWithin = 15 * time.Second
	// confirmWithin is how soon after the first report another node can report the same event.
	confirmWithin = 2 * time.Second
)

// subject identifies an event's object and the state that it reports, whichever node reports it.
// The events of one subject alternate, such as joining and leaving, so only its latest can be repeated.
type subject struct{ of, state string }

func subjectOf(e pocketmq.Event, text string) subject {
	node := e.Base().Node
	group, _, _ := strings.Cut(node, "/")
	anyNode := strings.TrimPrefix(text, node)
	switch e := e.(type) {
	case pocketmq.BrokerRegistered:
		return subject{"route " + e.Addr, anyNode}
	case pocketmq.BrokerExpired:
		return subject{"route " + e.Addr, anyNode}
	case pocketmq.RouteChanged:
		return subject{of: "routes " + fmt.Sprint(e.Topics)}
	case pocketmq.MemberJoined:
		return subject{"member " + e.Group + " " + e.Client, joined}
	case pocketmq.MemberLeft:
		return subject{"member " + e.Group + " " + e.Client, e.Reason}
	case pocketmq.SlaveConnected:
		return subject{fmt.Sprint("slave ", node, " ", e.ID), text}
	case pocketmq.SlaveDisconnected:
		return subject{fmt.Sprint("slave ", node, " ", e.ID), text}
	case pocketmq.MasterLost:
		return subject{"master " + group, anyNode}
	case pocketmq.MasterFollowed:
		return subject{"master " + group, text}
	case pocketmq.BrokerAvoided:
		return subject{avoidance{node, e.Broker}.String(), fmt.Sprint(e.Err != nil)}
	case pocketmq.QueuesMoved:
		return subject{"moves " + e.Group + " " + e.Topic, text}
	case pocketmq.Rebalanced:
		return subject{"assignment " + e.Group + " " + node, text}
	case pocketmq.ChaosInjected: // a new setting repeats the numbers in the text
		return subject{text, e.MsgID + e.Time.String()}
	case pocketmq.StoreFenced, pocketmq.StoreRepaired:
		return subject{"store " + node, text}
	}
	return subject{of: text}
}

// mergeRepeats counts each repeat at the first event of its run, and drops it. An action ends all runs.
func mergeRepeats(events []event) []event {
	type run struct {
		first int // index in merged
		last  time.Time
	}
	merged, runs := []event{}, make(map[string]run)
	for _, e := range events {
		if e.Type == actionType {
			clear(runs)
		}
		r, ok := runs[e.subject.of]
		var first *event
		if ok && merged[r.first].subject == e.subject {
			first = &merged[r.first]
		}
		known := first != nil && (e.Node == first.Node || slices.Contains(first.Others, e.Node))
		switch {
		case known && e.Time.Sub(r.last) <= repeatWithin:
			first.Repeats, first.LastTime = first.Repeats+1, e.Time
		case first != nil && e.Time.Sub(first.Time) <= confirmWithin:
			first.Others = append(first.Others, e.Node)
		default:
			r.first, merged = len(merged), append(merged, e)
		}
		runs[e.subject.of] = run{r.first, e.Time}
	}
	return merged
}
