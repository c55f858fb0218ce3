package sentence

import (
	"cmp"
	"fmt"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/text/i18n"
)

// Of describes an event with its cause or effect.
func Of(event pocketmq.Event) i18n.Text {
	switch e := event.(type) {
	case pocketmq.BrokerRegistered:
		return say("%s added %s of %s at %s to its routes.", e.Node, role(e.ID), e.Broker, e.Addr)
	case pocketmq.BrokerExpired:
		return say("%s dropped %s of %s at %s from its routes, because %s.", e.Node, role(e.ID), e.Broker, e.Addr, because(e.Reason))
	case pocketmq.RouteChanged:
		return say("%s changed the route of %s, which clients learn at their next refresh.", e.Node, list(e.Topics))
	case pocketmq.SlaveConnected:
		return say("%s began to replicate to slave %d, whose log matches up to position %d.", e.Node, e.ID, e.Position)
	case pocketmq.SlaveDisconnected:
		if e.ID < 0 {
			return say("%s stopped replicating to %s%s.", e.Node, e.Addr, linkCause(e.Err))
		}
		return say("%s stopped replicating to slave %d%s.", e.Node, e.ID, linkCause(e.Err))
	case pocketmq.MasterFollowed:
		return say("%s follows member %d as its master in epoch %d, and copies the log after position %d.", e.Node, e.ID, e.Epoch, e.Position)
	case pocketmq.MasterLost:
		return say("%s lost its master and keeps trying to connect%s.", e.Node, linkCause(e.Err))
	case pocketmq.ElectionStarted:
		return say("%s began an election for epoch %d, because the master %s/%d %s.",
			e.Node, e.Epoch, e.Broker, e.ID, cmp.Or(sayIf(e.Expired, "let its lease run out"), say("stepped down or restarted")))
	case pocketmq.Elected:
		return say("%s was elected master for epoch %d, so it now takes the sends of its broker group.%s", e.Node, e.Epoch,
			sayIf(e.Epoch > 1, " Unless an operator chooses, the in-sync replica with the longest log wins."))
	case pocketmq.UncleanElection:
		return say("%s made %s/%d master for epoch %d although it was not in sync, so acknowledged messages may be lost.", e.Node, e.Broker, e.ID, e.Epoch)
	case pocketmq.Truncated:
		return say("%s removed the last %s of its log, because the master of epoch %d does not have them.", e.Node, i18n.Count(e.From-e.To, "%d records"),
			e.Epoch)
	case pocketmq.LogRestarted:
		return say("%s copies its master's log again from position %d, because its own %s.",
			e.Node, e.Position, cmp.Or(sayIf(e.Err != nil, "is unusable: %v", e.Err), say("was empty")))
	case pocketmq.UnconfiguredBrokerFound:
		return say("%s has data in %s but is not configured, so its messages are not served.", e.Node, e.Dir)
	case pocketmq.MessagesAtRisk:
		return say("%s warns of a risk to messages: %s.", e.Node, e.Text)
	case pocketmq.ChaosInjected:
		return chaos(e)
	case pocketmq.MemberJoined:
		return say("%s joined the group %s at %s.", e.Client, e.Group, e.Node)
	case pocketmq.MemberLeft:
		return say("%s left the group %s at %s, because %s.", e.Client, e.Group, e.Node, because(e.Reason))
	case pocketmq.Rebalanced:
		return say("%s of the group %s %s of %s, because %s.", e.Client, e.Group, change(e.Before, e.After), e.Topic, because(e.Reason))
	case pocketmq.QueuesMoved:
		return say("In the group %s, %s of %s moved from %s to %s, because %s.",
			e.Group, queues(e.Queues...), e.Topic, e.From, e.To, movedBecause(e.Reason, e.From, e.To))
	case pocketmq.SubscriptionsDiffer:
		return say("%s found that the members of the group %s differ, so messages may be skipped: %s.", e.Node, e.Group, e.How)
	case pocketmq.DuplicateClient:
		return say("%s has two connections of the client %s in the group %s (%s), so both consume the same queues.", e.Node, e.Client, e.Group, list(e.Addrs))
	case pocketmq.ConsumerIdle:
		return say("%s is idle, because the strategy %s gave it no queue of %s: the group %s has %s for %s.",
			e.Client, e.Strategy, e.Topic, e.Group, i18n.Count(e.Members, "%d members"), i18n.Count(e.Queues, "%d queues"))
	case pocketmq.OffsetJumped:
		return say("%s continues %s of %s at offset %d instead of %d, because the group %s was reset or the queue lacks that offset.",
			e.Node, queues(e.Queue), e.Queue.Topic, e.To, e.From, e.Group)
	case pocketmq.MessageUnreadable:
		return say("%s %s offset %d in %s of %s, because it cannot be read: %v.",
			e.Node, cmp.Or(sayIf(e.DeadLetter, "made a dead letter of"), say("skipped")), e.Offset, queues(e.Queue), e.Queue.Topic, e.Err)
	case pocketmq.BrokerAvoided:
		return say("%s avoids %s for %v, because a send %s.",
			e.Node, e.Broker, e.Until.Sub(e.Time), cmp.Or(sayIf(e.Err != nil, "failed%s", linkCause(e.Err)), say("took %v", e.Latency)))
	case pocketmq.StoreFenced:
		return say("%s refuses sends and only serves reads: %v.", e.Node, e.Err)
	case pocketmq.StoreRepaired:
		return say("%s can store messages again%s.", e.Node, sayIf(e.Cut > 0, ", after it removed %s of an unfinished write", i18n.Count(e.Cut, "%d records")))
	case pocketmq.MessagesDeleted:
		return say("%s deleted %s from the start of its log, because %s.", e.Node, i18n.Count(e.To-e.From+1, "%d records"), because(e.Reason))
	case pocketmq.UnconsumedDeleted:
		if e.Group == "" {
			return say("%s deleted %s of %s before the topic's retention ended, because %s.",
				e.Node, i18n.Count(e.Messages, "%d messages"), e.Topic, because(e.Reason))
		}
		if e.Reason == "" {
			return say("%s deleted %s of %s that the group %s had not finished, while only a slave knew the group's offset.",
				e.Node, i18n.Count(e.Messages, "%d messages"), e.Topic, e.Group)
		}
		return say("%s deleted %s of %s that the group %s had not finished, because %s.",
			e.Node, i18n.Count(e.Messages, "%d messages"), e.Topic, e.Group, because(e.Reason))
	case pocketmq.SubscriptionUnconfirmed:
		return say("%s could not confirm the subscription of the group %s to %s, so the next master may not keep its backlog: %v.",
			e.Node, e.Group, e.Topic, e.Err)
	case pocketmq.DamageFound:
		return say("%s found corrupt data, so consumers need another replica for it or skip it: %v.", e.Node, e.Err)
	case pocketmq.TransactionDiscarded:
		return say("%s discarded the transaction %s of %s in %s, because %s.", e.Node, e.TransactionID, e.ProducerGroup, e.Topic, discardedBecause(e.Reason))
	}
	return i18n.Verbatim(fmt.Sprint(event))
}
