// Package timer delivers messages at a given millisecond, and recalls them.
// Java: TimerMessageStore.
//
// A timer is a prepared record under its real topic, with its due time in TIMER_OUT_MS.
// One later record closes it: the delivered copy, a recall, or a prepared copy that moves
// it out of a file that retention wants to delete. The message of a delay level moves by
// becoming a timer.
//
// Differs: RocketMQ has a timer topic and a wheel with one-second slots.
//
// Black-box tests: test/broker_timer_test.go, test/producer_timer_test.go.
package timer
