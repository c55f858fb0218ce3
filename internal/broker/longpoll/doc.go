// Package longpoll blocks empty pulls until a message arrives.
// Java: PullRequestHoldService.
//
// A long poll is a goroutine blocked in [Waiters.Wait]. The code that stores messages
// calls [Waiters.Notify] for each one:
//
//	pull: read nothing -> Wait(topic, queue, offset) -> read again -> respond
//	send: append -> readable -> Notify(topic, queue, offset, tagsCode)
//
// Wait checks again after it parks, so it cannot miss a message that arrives between the
// read and the Wait. There is no scan: wake-ups are immediate and timeouts exact.
//
// Differs: RocketMQ stores the requests and rescans them every 5 s for missed messages.
// Goroutines are cheap, and make direct and network calls behave alike.
//
// Notify runs for every message. It costs one atomic load if there are no waiters, and
// little more if they wait on other queues.
//
// Wait does not spin first: on two cores that raises the p99 latency and gains no throughput.
package longpoll
