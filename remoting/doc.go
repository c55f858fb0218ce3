// Package remoting implements RocketMQ's remoting protocol: frames, their two header
// encodings, and the bodies of requests and responses.
//
// Applications do not need this package: they call pocketmq.TCP.
//
// A frame consists of a length, a header and a body. Each frame encodes its header as JSON
// or in RocketMQ's binary format. The header has a code, an ID that pairs a response with
// its request (opaque), and a list of named strings (extFields).
//
// Each request type of package protocol has one command: a value with its wire
// codes, its scheduling traits and the codecs of its request and response.
//
// Input from the network is validated before memory is allocated for it. A malformed frame
// closes the connection, as it does in RocketMQ's servers.
//
// Files are grouped by prefix: cmd (commands, in the families of package protocol),
// conn (connections and the client), frame (frames and headers), json (lenient JSON)
// and server.
//
// # Extensions
//
// PocketMQ adds these header fields. RocketMQ ignores unknown fields, and PocketMQ
// requires none of them:
//
//	pmq.node     the caller's client ID or broker name; only in a connection's first request
//	pmq.cluster  the cluster and the broker group that the caller expects; only in the first
//	pmq.broker   request. Another broker sends the one-way code 31000 and serves nothing
//	pmq.template when creating a topic: create it from this template, and only if it is missing
//	pmq.left     milliseconds until the caller's deadline, if it has one. The handler's ctx
//	             ends then
//	pmq.epoch    the log epoch that the offsets refer to, in pulls, their responses and
//	             commits. -1 in a pull requests the current epoch
//	pmq.incarnation
//	             the incarnation of the queue that the offsets refer to, in the same frames.
//	             "?" in a pull requests it
//	pmq.elected  in a notification to consumers: the broker has become master
//	pmq.resetTopic, pmq.resetBroker, pmq.resetQueue
//	             in the same notification: the group was reset in this queue, or with -1 in all
//	pmq.rankOf   when listing a consumer group: a client ID. If that client is a member, the
//	             response has its index in pmq.rank and the count in pmq.members, and no IDs
//
// A server sends the one-way code 31001 to each client that has sent pmq.node, to announce
// that it supports cancellation. Either side may then cancel a request with the one-way
// code 31002, which ends the handler's ctx:
//
//	pmq.opaque  the ID of the cancelled request
//
// RocketMQ's servers and clients therefore receive neither code.
//
// A signature covers all fields, including these. A signed client therefore repeats those
// of the first request until the server has responded.
package remoting
