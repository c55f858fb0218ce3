// Package incarnation tells a queue from a later one of its name, by the log alone. It is for light
// queues and system topics, which have no stored config to hold a random incarnation.
//
// An incarnation is "OFFSET@POSITION": the queue's message at that offset was stored at or before
// that position. A queue that is created later lacks the offset, or has it at a later position.
// Replicas have the same positions, so they agree.
package incarnation
