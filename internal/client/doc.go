// Package client holds what Producer, Consumer and Admin share: the choice of a
// name server, the route cache, the sessions with brokers, and the heartbeats.
// Java: MQClientInstance, MQClientAPIImpl.
//
//	Client
//	 |-- nameServers  one is used until it fails, then the next; back-off
//	 |-- routes       topic -> *Route, refreshed by the loop and by Refresh
//	 |-- addresses    broker name -> addresses, from all routes seen
//	 '-- brokers      address -> session, dialled on first use
//
// A Client has one owner. It runs one goroutine from Start to Close, and one for
// each dial or lookup in flight, which concurrent callers share. Close joins them
// all. A caller's ctx limits only its own wait: shared work continues for the others.
//
// Finding the route, the address and the session of a send costs three loads
// and map lookups, without a lock.
//
// Lock order: a route change, then the addresses, then the unresponsive brokers. A
// shared dial or lookup comes before the Client's own mutex.
package client
