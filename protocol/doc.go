// Package protocol defines how the nodes of a cluster communicate: requests and
// responses, services, the Transport, codes and errors.
//
// Applications do not need this package. Tests take request codes from it to inject faults, and
// custom transports implement its interfaces.
//
// A command is a [Request] type and its response type, declared with its code in
// the file of its family. [Call] passes a request to a [Handler]. In memory it
// reaches the server directly; over TCP it becomes one RocketMQ command. Both
// behave the same:
//
//   - the callee does not retain a request after it returns;
//   - byte slices in a response are read-only for both sides;
//   - an unsuccessful response is an [*Error] with the server's code,
//     remark and name; a call without a response is ErrUnreachable (nothing
//     was sent) or ErrUnknownOutcome (the request may have been served);
//   - the deadline of ctx is the timeout of the call.
//
// Times are time.Time and time.Duration here; milliseconds exist only on the
// wire and in stored records. A broker truncates the times in a request to
// milliseconds on every transport.
//
// # Wrapping a session
//
// [BrokerConn], [NameServerConn] and [Peer] have a fixed set of methods. Commands
// without one use Handle. A wrapper that embeds one of these interfaces forwards
// those commands with:
//
//	func (w wrapper) Handle(ctx context.Context, q protocol.Request) (any, error) {
//		return protocol.FromBrokerConn(w.BrokerConn).Handle(ctx, q)
//	}
//
// To see every command in one method, implement [Conn] and use [AsBrokerConn], as its example does.
//
// A connection that implements the typed interface itself receives those commands through its typed
// methods. Commands without a typed method, such as QUERY_TOPIC_CONSUME_BY_WHO, go to its Handle
// method. If it has none, they fail with ErrNotSupported. The conformance suite covers only the
// typed commands.
//
// # Custom transports
//
// Implement [Transport], and run mqtest.TestTransport against it. For access control, a transport
// passes the Credentials of a Dial to the server: within a process in the
// protocol.Session, otherwise as a signature (protocol.WithSignature). Without that, a server with
// an ACL denies its requests. A wrapper of a built-in transport needs only to forward the dial, the
// listen and each context.
//
// A transport should also honour these fields, which the suite does not require. A wrapper only has
// to pass them on. Without them:
//
//   - Dial.Lost: brokers return to a restarted standalone name server with their next
//     periodic registration.
//   - Dial.Cluster, Dial.Broker, Listen.Cluster: the broker's identity
//     is not checked.
//   - Listen.Owner: addresses of stopped members are not reserved.
package protocol
