// Package routetable holds a name server's routes: each topic's broker groups, each
// group's addresses, and the live brokers. Java: RouteInfoManager.
//
//	topic   -> broker name -> queue counts and permissions
//	broker name            -> cluster, broker id -> address
//	cluster                -> broker names
//	(cluster, address)     -> last contact, data version, connection
//	(cluster, address)     -> filter servers
//
// Nothing is persisted, because brokers register periodically. A broker is removed when it
// unregisters, disconnects or times out.
//
// The package has no clock, network or goroutines. The caller supplies the time and
// announces the returned changes. The KV configuration is in package kvconfig.
//
// # Reading order
//
//  1. table.go: [Table] and its maps.
//  2. register.go: [Table.Register] adds a broker and its topics, step by step.
//  3. route.go: [Table.Route] serves clients from a view that each change publishes.
//  4. liveness.go: heartbeats, and the three ways in which a broker is removed.
//
// The other files add topic administration (topics.go), notifications of a broker group's lowest ID
// (minid.go), compacted topics (compacted.go) and size limits (limits.go).
package routetable
