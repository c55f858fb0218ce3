// Package console serves a web console and a JSON API for a pocketmq.Cluster.
//
//	h, err := console.New(cluster, console.Config{})
//	mux.Handle("/mq/", http.StripPrefix("/mq", h))
//
// Applications need this package only to serve the console themselves.
//
// The page and its assets are embedded. The console is read-only unless
// Config.AllowChanges is set. The handler serves the API's OpenAPI file
// at /openapi.yaml.
//
// # What the page shows
//
//   - a producer: its share of sends per broker group over the last 2 to 3 s, and the brokers that
//     it avoids. Select it for its fault table and the rule that applied.
//   - a name server: the broker groups in its routes, and the time until an unresponsive one
//     expires.
//   - a running controller: the master that holds its lease, or the election.
//   - a broker group: its replication mode, each member's role and replication lag, the master's
//     lease, disabled writes, the links that the API or a lesson has cut, and the queues of the
//     selected consumer group in their owners' colours.
//   - a consumer group: each member's queues with their lag. A member's line is estimated from its
//     number of queues, or with POP from the number of members. A member with lag that commits
//     nothing for 12 s is marked.
//
// Producers in other processes appear once they have sent, without a fault table. Official ones of
// one host and producer group count as one. The picture draws the four busiest producers and
// consumer groups, with 12 members of the selected group and 3 of each other.
//
// "Fetched" counts deliveries to a consumer group, whose handlers may finish much later.
//
// The list of events merges the same report from several nodes within 2 s, and one node's repeats
// within 15 s. By default it omits details such as route changes, or a member's connection to a
// further broker. The console adds two types: "Action", when the API or a lesson acts on a server
// or a link or the API sets chaos, and "AvoidanceEnded". Only clients that the cluster has started
// report rebalances and avoided brokers. Faults of chaos are not merged.
//
// A lesson's console and API are below /lessons/{run}/, with the same access rules.
package console
