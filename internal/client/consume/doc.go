// Package consume implements consumers. A Consumer takes queues, pulls or pops their messages,
// passes them to a handler or to Poll, and commits offsets. Java: DefaultMQPushConsumerImpl,
// RebalanceImpl, PullMessageService, ProcessQueue, ConsumeMessageConcurrentlyService,
// RemoteBrokerOffsetStore, LocalFileOffsetStore.
//
// # Parts
//
// Consumer owns the lifecycle, the subscriptions and the pauses. Each Start creates a run, which
// wires these parts. Each part's type states its invariant. None points to the run or to a part
// above it in this list; workerPool, redelivery and popper reach one through a callback.
//
//	rebalancer    takes and drops queues                      rebalance*.go
//	allocator     computes the member's assignment            assignment*.go, members.go
//	startOffsets  decides where a new queue starts            start_offsets.go
//	workerPool    calls the handler                           workers.go, orderly*.go, pop_workers.go, hung_calls.go
//	poller        serves Poll and Receive                     poll.go
//	puller        fills each queue's processQueue             pull.go, seek.go, incarnation.go, corrupt.go
//	popper        pops and acknowledges                       pop.go, pop_*.go
//	redelivery    sends failed messages back                  sendback.go, local_redelivery.go, overdue.go
//	outcomeWaiter repeats the outcomes that a broker refuses  refused_outcomes.go
//	decoder       decodes records, reports unreadable ones    unreadable.go
//	committer     commits offsets                             offsets.go, localoffsets.go
//	queueLocks    locks an orderly consumer's queues          locks.go
//	flowControl   limits the cache                            flow.go
//
// They share the queueTable, the taskGroup, the stats, the failureLog and the brokerCalls. A pulled
// message takes this path:
//
//	broker ── long poll ──> processQueue ── ready list ──> worker ──> Handler
//	  ▲  ▲                    │  ▲  ▲                                  │  │
//	  │  └─ commit offset ────┘  │  └──────── nil: finished ───────────┘  │
//	  │                          │ accepted: finished; else it waits      │
//	  └──────────────────── send-back, or send to %RETRY% <───── error ───┘
//
// Every member of a clustering group also consumes the group's retry topic. The broker tracks
// popped messages, so a popped queue commits no offset.
//
// # Guarantees
//
//   - A committed offset never passes an unfinished message. It is the lowest unfinished offset
//     of the queue, or the end of what was received. It is sent every OffsetPersist, with every
//     pull, when the queue is dropped, and at the end. The last commit also lists the unfinished
//     messages with their failures, so the next consumer repeats no others.
//   - If a broker lacks space for the outcome of a handler, the request is repeated and the handler is
//     not. That holds for a dead letter after any refusal, and lasts while the member has the message.
//   - Deliveries are numbered, so a handler that returns after its timeout cannot finish a later
//     delivery of the message.
//   - A message that hangs keeps one worker, or two if its handler ignores the context.
//   - An orderly queue on pulls is not taken again while its old handler runs. Other queues are, so a
//     slow handler does not stop them. A queue that is taken again queries its offset and keeps no earlier state.
//   - A reset past all messages of an orderly call ends the wait for that call, here and in the next
//     point. After any other reset the queue waits for it.
//   - A reassigned orderly queue is committed after its handler has returned, and only then
//     unlocked. If Close gives up on the handler, the lock is left to expire.
//   - A broker that has missed a new version of a subscription refuses the pull, and is sent
//     another heartbeat.
//   - Pulls and commits name the queue's incarnation, so no offset of a deleted queue counts in a
//     new one. RocketMQ's brokers report none.
//   - No loop polls. An idle consumer wakes only for its timers and to renew long polls.
//
// # Locks
//
// A run has one mutex, queueTable.mu. No code waits, uses a channel or calls user code under it.
// The subscriptions, the pauseSet, the failureLog and the localOffsets have leaf mutexes, which may be
// taken under it. Client.MasterAddr, MemberAddr and Current do not block and may be called under it.
//
// Two one-slot channels serialise requests: queueLocks.turn, and heldQueue.committing for each queue.
//
// # Goroutines
//
// The taskGroup counts these, and Shutdown and Close wait for them:
//
//   - The rebalance, commit, retry and failureLog loops, which exit at halt.
//   - The loop for ConsumeTimeout, in a clustering group or an orderly consumer.
//   - The lock loop of an orderly consumer in a clustering group. It outlives halt until the last
//     handler has returned.
//   - One loop per held queue, and a second goroutine while it pulls from a slave in place of the master.
//   - Concurrency workers, and one goroutine per ConsumeDirectly. Each exits when its handler has
//     returned after halt.
//   - Up to Concurrency senders per broker group while send-backs are pending.
//   - One goroutine per held queue whose outcomes wait.
//   - One goroutine per pop of a Receive, and per POP result that waits for a master. A renewal
//     runs on a timer, and the worker of its batch waits for it. So do acknowledgements that have
//     waited too long for a shared request.
//   - While messages are prefetched, one sender of acknowledgements per queue, and one goroutine per hand-back.
//
// Commits and lock requests use one goroutine per broker group, which their caller joins.
//
// # Differences from RocketMQ
//
// The comments marked "Differs:" list more.
//
//   - A queue lock also ends with its connection and with a change of master. A lost lock is
//     requested at once; Java waits 3 s. A queue that another member has locked does not delay Start.
//   - Acknowledgements wake flow control; Java retries every 50 ms. A pull is sent only when a
//     whole batch fits, so MaxCached is never exceeded; Java exceeds it by one batch.
//   - A notification triggers a rebalance at once; Java keeps 1 s between two.
//   - A changed filter keeps the queue, and applies to the messages that no handler has had.
//   - Send-backs do not run on the worker. Those of a dropped queue are left to its next owner.
//   - The commit offset passes filtered messages with the pull that reports them, not only with
//     the next empty one.
//   - The cache holds stored records, and each delivery decodes a new message.Ext. A handler may
//     therefore modify it, and keep it unless ReuseMessages is set.
//   - An undecodable record becomes a dead letter and is reported; Java drops it silently.
//   - A corrupt record is read from another replica, or reported and skipped if none has it.
package consume
