// Package remoting is RocketMQ's remoting protocol: frames, their two forms of
// header, and the bodies of requests and responses.
//
// A frame is a length, a header and a body. The header is JSON or RocketMQ's own
// binary form, each frame for itself; it carries a code, an id that pairs
// requests with responses (opaque), and a list of named texts (extFields).
//
// Each request type of package protocol has one command: a value with its wire
// codes, its scheduling traits and the codecs of its request and response.
//
// What comes from the network is checked before anything is allocated for it. A
// frame that cannot be understood is an error, and whoever reads it closes the
// connection, as RocketMQ's servers do.
//
// Files are grouped by prefix: cmd (commands, in the families of package protocol),
// conn (connections and the client), frame (frames and headers), json (lenient JSON)
// and server.
//
// # Fields of our own
//
// Members of this library tell each other in requests what RocketMQ has no field
// for. RocketMQ's servers pass over fields that they do not know, and ours over
// those that are absent:
//
//	pmq.node     the caller's node name, a client id or a broker's name; in the first
//	             request of a connection only
//	pmq.cluster  the cluster and the broker group that the caller expects; in the first
//	pmq.broker   request only. Another broker sends code 31000, oneway, and serves nothing
//	pmq.template in a request to create a topic: create it only if it is missing, from
//	             this template
//	pmq.left     how many milliseconds longer the caller waits for the answer; in
//	             requests whose ctx has a deadline. The handler's ctx ends then
//	pmq.epoch    the epoch of a replicated log in which offsets count; in pulls, their
//	             answers, and commits. -1 in a pull asks for it
//	pmq.elected  in a notice to consumers: the broker has become master
//	pmq.rankOf   in a request for a group's members: a client id. If it is a member's, the
//	             response has its index in pmq.rank and the count in pmq.members, and no ids
//
// A server says to whoever has named itself that it knows the following command,
// oneway, with code 31001. From then on either side says with code 31002, oneway,
// that it does not wait for an answer any more, and the handler's ctx ends:
//
//	pmq.opaque  the id of the request that nobody waits for
//
// So servers and clients of RocketMQ get neither.
//
// A signature covers all fields, including these. A signed client therefore repeats those
// of the first request until the server has responded.
package remoting
