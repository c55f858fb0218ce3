// Package proxy serves the clients of RocketMQ 5's gRPC API through the brokers' own
// commands. contrib/grpcproxy converts the protobuf messages. Java: the proxy module.
//
// # Design
//
//   - Each gRPC client has a [Session], which is a client of the brokers under the same ID.
//     Brokers therefore list it as a member and send it transaction checks.
//   - A session is a cache. Any request creates it, and no request needs an earlier one, so
//     clients continue after a restart of the proxy.
//   - The broker counts attempts, makes dead letters and checks receipts. The proxy only
//     renews the invisible times of push consumers.
//   - A [Policy] holds all that strict mode changes.
//   - The proxy applies the access rules itself, to the client's address and account, because
//     a broker may trust the proxy's address. It then calls the broker with that account.
//   - For a runtime account it calls the broker with its own: the entries may depend on the client's
//     address, and a revoked client's messages must be handed back. So every operation needs a rule here.
//   - The only other requests with the proxy's own account are those that make a topic ready for
//     use, and reads that it needs for a decision.
package proxy
