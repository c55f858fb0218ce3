package broker

import (
	"github.com/pocketmq/pocketmq/internal/broker/retain"
	"github.com/pocketmq/pocketmq/message"
)

// Limits of the sample of the timers, of the open transactions, and of each delay level.
const (
	pendingSamples = 16
	pendingBytes   = 1 << 20
)

// pendingSizes estimates the size of the scheduled messages and open transactions. It waits for no
// service, because their own refused appends call it.
func (b *Broker) pendingSizes() []retain.Pending {
	st := b.storage.Store()
	list := b.tableSizes(b.timerState.Positions(), retain.Pending{})
	list = append(list, b.tableSizes(b.transactions.State.Positions(), retain.Pending{Transactions: true})...)
	for level := range b.delays.log.Levels() {
		var positions []int64
		next, end := b.delays.state.Pending(level)
		for at := next; at < end; at += (end-next)/pendingSamples + 1 {
			if units, _ := st.Units(message.ScheduleTopic, level, at, 1); len(units) > 0 {
				positions = append(positions, units[0].Position)
			}
		}
		list = append(list, b.extrapolate(retain.Pending{}, positions, end-next)...)
	}
	return list
}

func (b *Broker) tableSizes(all []int64, kind retain.Pending) []retain.Pending {
	var positions []int64
	for i := 0; i < len(all); i += len(all)/pendingSamples + 1 {
		positions = append(positions, all[i])
	}
	return b.extrapolate(kind, positions, int64(len(all)))
}

// extrapolate lets the records at some positions stand for a total number. It skips unreadable ones.
func (b *Broker) extrapolate(kind retain.Pending, positions []int64, total int64) (list []retain.Pending) {
	budget := pendingBytes
	for _, position := range positions {
		record, err := b.storage.Store().Record(position)
		if err != nil {
			continue
		}
		v := message.View(record)
		topic := v.Topic()
		if string(topic) == message.ScheduleTopic {
			topic, _ = message.PropertyBytes(v.Properties(), message.PropRealTopic)
		}
		kind.Topic = string(topic)
		kind.Bytes = retain.PendingBytes(v, kind.Topic)
		list = append(list, kind)
		budget -= len(record)
		if budget <= 0 {
			break
		}
	}
	for i := range list {
		n := int64(len(list))
		list[i].Messages = (total + int64(i)) / n // they add up to total
		list[i].Bytes *= list[i].Messages
	}
	return list
}
