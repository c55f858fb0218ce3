package main

import (
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/examples/exercises/internal/judge"
)

// A longer isolation wastes fewer sends on a faulty broker, but leaves a recovered one idle.
const slow, isolation = 500 * time.Millisecond, 10 * time.Second

type picker struct {
	next     int
	isolated map[string]time.Time // until when, by broker
}

func newPicker() judge.Picker { return &picker{isolated: make(map[string]time.Time)} }

// Pick takes the queues in turn. If every broker is isolated, it avoids only the one that has just failed.
func (p *picker) Pick(queues []pocketmq.MessageQueue, lastBroker string) pocketmq.MessageQueue {
	for _, lastResort := range []bool{false, true} {
		for range queues {
			p.next++
			if q := queues[p.next%len(queues)]; q.BrokerName != lastBroker && (lastResort || time.Now().After(p.isolated[q.BrokerName])) {
				return q
			}
		}
	}
	return queues[0] // there is only one broker
}

func (p *picker) Report(broker string, latency time.Duration, err error) {
	if err != nil || latency >= slow {
		p.isolated[broker] = time.Now().Add(isolation)
	}
}
