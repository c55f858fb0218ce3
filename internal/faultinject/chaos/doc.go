// Package chaos injects the faults that Apache RocketMQ's guarantees allow into the first
// messages of each topic. A Cluster has one [Engine], which its brokers call.
//
//	spec.go       the setting, and which message gets which fault
//	send.go       numbers messages, and fails or checks their sends
//	outage.go     breaks a connection or restarts a broker
//	queue.go      copies messages, and holds back the readers of a queue
//	reassign.go   takes a member's queues away for a moment
//	report.go     ranks the faults by their effect on the application
//
// # Design
//
//   - A duplicate is a second record, appended together with the first. Every way to consume
//     therefore gets it, it counts as lag, and no other message comes between the two.
//   - Nothing is removed from a log or reordered in a queue. A hold only ends a read early.
//   - A send is failed at most once, and at once, so one retry suffices. Only a lost response
//     that is selected by name takes the sender's timeout.
//   - Engine.mu is a leaf: no Broker method or Config function runs under it.
package chaos
