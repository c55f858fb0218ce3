package catchup

import (
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/protocol"
)

// reportPatience is how long a broker without KeepUnconsumed waits for the subscriptions of the
// others. There they only bring a report of what retention deletes.
const reportPatience = 10 * time.Second

// HoldsRetention reports whether nothing may be deleted, because the broker may lack a topic's retention or a
// subscription. Before a name server has responded, that applies only to deletions for age.
func (s *Service) HoldsRetention(forAge bool) bool {
	if s.broker.AwaitsLog() != nil { // the master reports that wait
		return true
	}
	role := s.broker.role()
	state, _ := s.currentState()
	wait, early := s.operatorWait(), time.Since(s.began) < reportPatience
	if wait != "" && !early && s.warned.Swap(wait) != wait {
		s.env.Log.Warn(wait, risk.Stalled())
	}
	if state.holdsRetention(role, forAge) || wait != "" {
		return true
	}
	return forAge && early && s.Unheard()
}

// operatorWait describes a hold on retention that may need an operator, or returns "".
func (s *Service) operatorWait() string {
	if err := s.broker.AwaitsTables(node.NeedsSettings | node.NeedsOffsets); err != nil {
		return "no messages are deleted while " + protocol.AsError(err).Remark
	}
	if s.broker.KeepUnconsumed && s.Unheard() {
		return "no messages are deleted until every broker group has responded with its subscriptions: start or remove " + strings.Join(s.unheard(), ", ")
	}
	return ""
}

// WhyHeld returns "; " and the hold that keeps retention from freeing the disk, or "".
func (s *Service) WhyHeld() string {
	if wait := s.operatorWait(); wait != "" {
		return "; " + wait
	}
	return ""
}

// Unheard reports whether another broker group of PocketMQ may have subscriptions that the broker has never read.
func (s *Service) Unheard() bool { return len(s.unheard()) > 0 }

func (s *Service) unheard() []string {
	list := s.List()
	return slices.DeleteFunc(s.others(list), func(key string) bool { return !list[key].CatchesUp || list[key].Unconfigured || s.broker.Heard(key) })
}
