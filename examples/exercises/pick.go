package main

import (
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/examples/exercises/internal/judge"
)

// picker is the state of one producer.
//
//	go run ./examples/exercises pick
type picker struct {
	next int
}

func newPicker() judge.Picker { return &picker{} }

// Pick returns the queue for an attempt. lastBroker is the BrokerName at which the previous attempt
// of this message failed, or "" for its first.
func (p *picker) Pick(queues []pocketmq.MessageQueue, lastBroker string) pocketmq.MessageQueue {
	p.next++
	return queues[p.next%len(queues)]
}

// Report gets the outcome of each attempt.
func (p *picker) Report(broker string, latency time.Duration, err error) {}
