// Package delay delivers messages after their delay level has elapsed: delayed sends and
// consumer retries. Java: ScheduleMessageService.
//
//	Defer -> message.ScheduleTopic, queue level - 1 -> Service -> Restore -> real topic
//
// Each level is a store queue whose messages have the same delay, so only its first
// message needs a timer. Schedule computes which level to check next, and when. Service
// runs it with one goroutine and one timer, without polling.
//
// # Crash recovery
//
// Progress holds each level's delivered offset, saved after the delivered copies are
// synced. Each copy also names the delayed record, so State recovers later deliveries from
// the log and a crash repeats none. An offset outside its queue is clamped.
//
// Differs: RocketMQ saves progress on an independent timer, so a crash may lose messages.
// It polls each level every 100 ms.
//
// # Due times and deletions
//
// The due time is the tag hash field of the consume-queue entry. Rebuilt entries use the
// current levels, so store.Store.Check does not compare it.
//
// A topic deletion records the end offset of each level with pending messages. Its log position
// would not do: a start from a checkpoint does not see it, and a topic without queues has none.
package delay
