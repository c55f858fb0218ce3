package lesson

import (
	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/internal/sentence"
)

// onEvent passes an event on to the console, unless the lesson replaces it.
func (r *Run) onEvent(e pocketmq.Event) {
	if r.Lesson.replaceEvent == nil || !r.Lesson.replaceEvent(r, e) {
		r.cfg.OnEvent(e)
	}
}

// replaceMove omits the moves of a restart. Where queues have two owners or none, it reports what each
// consumer takes and releases: QueuesMoved names a queue's previous owner, whether or when that released it.
func (r *Run) replaceMove(e pocketmq.Event) bool {
	switch e := e.(type) {
	case pocketmq.QueuesMoved:
		return r.restarting.Load() || r.noHandovers.Load()
	case pocketmq.Rebalanced:
		if e.Topic == topic && r.noHandovers.Load() && !r.restarting.Load() {
			r.note(sentence.Of(e))
			return true
		}
	}
	return false
}

// replaceLeave rewords one replica's report that the consumer has left. It is for lessons that stop no consumer.
func (r *Run) replaceLeave(e pocketmq.Event) (replaced bool) {
	left, ok := e.(pocketmq.MemberLeft)
	if !ok || left.Reason != "connection closed" {
		return false
	}
	r.note(say("%s lost a connection to %s, but stays in the consumer group.", left.Client, left.Node))
	return true
}
