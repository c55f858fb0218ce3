package pocketmq

import (
	"context"
	"crypto/tls"
	"net"
	"time"

	"github.com/pocketmq/pocketmq/internal/disk/lastrun"
	"github.com/pocketmq/pocketmq/internal/linkfault"
	"github.com/pocketmq/pocketmq/internal/node/inprocess"
	"github.com/pocketmq/pocketmq/internal/transport/memnet"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/remoting"
)

// MemoryNetwork is an in-process Transport with fault injection. Calls are direct and
// addresses are only labels. Several clusters may share one. There is nothing to close.
// Safe for concurrent use.
//
// The fault methods take a node name ("ns-0", "broker-a/0" for broker group and ID, or
// a ClientID), a broker group ("broker-a"), an address, or "*" for all nodes outside the
// other argument. A rule applies to existing and future connections until Heal.
// Cluster.CheckFaults reports names that match no node.
//
// Cluster.Links of a TCP cluster also has this type. Its rules act on the TCP
// connections, and as a Transport it is the cluster's.
type MemoryNetwork struct {
	net   Transport
	rules *linkfault.Rules
	runs  *lastrun.Network
}

// InMemory returns an empty network, which connects servers and clients without sockets. It does not
// decide where messages are stored: see ClusterConfig.Dir.
func InMemory() *MemoryNetwork {
	n := memnet.New()
	return &MemoryNetwork{n, n.Rules, new(lastrun.Network)}
}

// networkOf returns the links of t, or nil for a custom Transport.
func networkOf(t Transport) *MemoryNetwork {
	if links := tcpLinks(t); links != nil {
		return &MemoryNetwork{t, links.Rules, lastrun.Exposed()}
	}
	n, _ := t.(*MemoryNetwork)
	return n
}

// tcpLinks returns the links of a TCP transport, or of the command's wrapper of one; else nil.
func tcpLinks(t Transport) *linkfault.Table {
	switch t := t.(type) {
	case *remoting.Transport:
		return t.Links()
	case interface{ WrappedLinks() *linkfault.Table }:
		return t.WrappedLinks()
	}
	return nil
}

// release closes the sockets of closed clusters that a rule has kept open.
func (n *MemoryNetwork) release() {
	if links := tcpLinks(n.net); links != nil {
		links.Release()
	}
}

func (n *MemoryNetwork) linkRules() *linkfault.Rules {
	if n == nil {
		panic("pocketmq: Cluster.Network is nil unless the cluster is in memory: use Cluster.Links, which also works over TCP; a custom Transport has neither")
	}
	return n.rules
}

// Cut breaks the link in both directions. Connections, calls in flight and dials fail
// immediately.
func (n *MemoryNetwork) Cut(a, b string) { n.linkRules().Cut(a, b) }

// CutOneWay silently discards the requests and responses sent from the first node to the
// second.
func (n *MemoryNetwork) CutOneWay(from, to string) { n.linkRules().CutOneWay(from, to) }

// Drop silently discards all traffic between a and b. Connections stay open, and calls
// time out.
//
// Replication data that was written meanwhile arrives after Heal, like a TCP retransmission.
func (n *MemoryNetwork) Drop(a, b string) { n.linkRules().Drop(a, b) }

// Delay adds latency d in each direction between a and b. 0 removes it.
func (n *MemoryNetwork) Delay(a, b string, d time.Duration) { n.linkRules().Delay(a, b, d) }

// Heal removes every rule between a and b, in both directions. A group includes its
// members. A rule for "*" or for a group is removed only by naming that.
func (n *MemoryNetwork) Heal(a, b string) { n.linkRules().Heal(a, b) }

// HealAll removes every rule.
func (n *MemoryNetwork) HealAll() { n.linkRules().HealAll() }

// ListenNameServer implements Transport.
func (n *MemoryNetwork) ListenNameServer(ctx context.Context, l protocol.Listen, s protocol.NameServer) (protocol.Listener, error) {
	return n.net.ListenNameServer(ctx, l, s)
}

// ListenBroker implements Transport.
func (n *MemoryNetwork) ListenBroker(ctx context.Context, l protocol.Listen, s protocol.Broker) (protocol.Listener, error) {
	return n.net.ListenBroker(ctx, l, s)
}

// DialNameServer implements Transport.
func (n *MemoryNetwork) DialNameServer(ctx context.Context, d protocol.Dial) (protocol.NameServerConn, error) {
	return n.net.DialNameServer(ctx, d)
}

// DialBroker implements Transport.
func (n *MemoryNetwork) DialBroker(ctx context.Context, d protocol.Dial) (protocol.BrokerConn, error) {
	if inprocess.DirectCalls(ctx) { // a gRPC endpoint, which need not be a service of the cluster
		n.runs.Expose()
	}
	return n.net.DialBroker(ctx, d)
}

// ListenStream implements Transport. Rules also apply to streams, but dropped data is
// buffered and arrives after Heal, like a TCP retransmission. Write blocks once 64 KiB
// are buffered.
func (n *MemoryNetwork) ListenStream(ctx context.Context, l protocol.Listen) (net.Listener, error) {
	return n.net.ListenStream(ctx, l)
}

// DialStream implements Transport.
func (n *MemoryNetwork) DialStream(ctx context.Context, d protocol.Dial) (net.Conn, error) {
	return n.net.DialStream(ctx, d)
}

// Claim implements Transport.
func (n *MemoryNetwork) Claim(group, clientID string) (release func(), err error) {
	return n.net.Claim(group, clientID)
}

// TCP returns a Transport that speaks RocketMQ's remoting protocol, for official
// clients and tools. Without ClusterConfig.ACL every client may do everything: then listen
// only on a trusted interface, such as 127.0.0.1.
//
// Servers listen on host, an IP literal or a name resolved at the first listen, and
// on a free port unless their Addr sets one. One port accepts connections with
// and without TLS. Brokers on a wildcard host need BrokerConfig.AdvertiseAddr.
// Clients need no host. The Transport dials the servers of its own Clusters at the addresses on which
// they listen, whatever they advertise.
//
// A restarted node gets its previous port if that is still free. Until a Cluster is
// closed, the ports of its stopped members are not chosen for other nodes. There is
// nothing to close. Safe for concurrent use.
//
// If another program has taken its port, a restarted broker or controller moves to a free one,
// unless its port is configured. A name server cannot move, so its restart fails. On macOS and
// Windows a server first dials its address, because a bind there does not notice a listener on all
// addresses.
//
// A request that is meant for another broker, as after the reuse of an address, is ErrUnreachable,
// and code 1 for official clients. When a broker registers, name servers drop any other broker
// group's member at its address.
func TCP(host string) Transport { return TCPWith(TCPConfig{Host: host}) }

// TCPWith is TCP with options. An invalid cfg makes the Start of a server or client
// that uses it fail with ErrInvalidConfig.
func TCPWith(cfg TCPConfig) Transport {
	return remoting.NewTransportWith(cfg.Host, remoting.TCP{}, remoting.Options{
		TLS: cfg.TLS, ServerTLS: cfg.ServerTLS, DialTLS: cfg.DialTLS, ProxyProtocol: cfg.ProxyProtocol, VIPChannel: cfg.VIPChannel,
	})
}

// overWire reports whether t encodes requests and responses as frames.
func overWire(t Transport) bool {
	_, ok := t.(*remoting.Transport)
	return ok
}

// TCPConfig configures how a TCP Transport listens and dials.
type TCPConfig struct {
	// Host is where servers listen, as in TCP. Required for servers without an Addr.
	Host string

	// TLS selects the connections that servers accept [TLSPermissive]. A handshake
	// may take 10 s (tls.server.mode).
	TLS TLSMode

	// ServerTLS is the servers' TLS config; it is copied. To require client certificates, set
	// ClientAuth, ClientCAs and TLSEnforcing: the default mode still accepts plaintext.
	// Without Certificates, a self-signed one is
	// created at the first handshake. It encrypts but does not authenticate the server,
	// so clients must skip verification, as RocketMQ's do by default
	// (tls.server.certPath, tls.server.keyPath, tls.server.need.client.auth,
	// tls.test.mode.enable).
	ServerTLS *tls.Config

	// DialTLS makes clients and brokers dial with TLS; it is copied. ServerName
	// defaults to the dialled host. An untrusted server is ErrUnreachable, wrapping
	// the crypto/x509 error. nil means no TLS, except with TLSEnforcing: then users of
	// this Transport trust exactly its servers' certificate (tls.enable, tls.client.*).
	DialTLS *tls.Config

	// ProxyProtocol accepts a PROXY v1 or v2 header, as load balancers send it. Its
	// address becomes the client's born host and its address in Admin.Members. Clients
	// can forge the header, so set this only if the proxy alone can connect.
	//
	// Differs: RocketMQ always accepts the header.
	ProxyProtocol bool

	// VIPChannel makes each broker also listen on its port minus 2, which RocketMQ Dashboard
	// and Java clients before 4.5.1 dial by default. If that port is in use, a broker with a
	// fixed port logs a warning. A server of this Transport that starts later takes the port over.
	//
	// Tools then reach the other server or nothing, unless you turn the channel off in the tool:
	// --rocketmq.config.isVIPChannel=false for the Dashboard. A channel never takes port 10911, but it
	// can take another port that a later process needs.
	VIPChannel bool
}

// TLSMode selects whether servers accept TLS connections, plain ones, or both.
type TLSMode = remoting.TLSMode

// Modes of TLS. Java: TlsMode.
const (
	TLSPermissive = remoting.TLSPermissive // accept both
	TLSEnforcing  = remoting.TLSEnforcing  // accept only TLS connections
	TLSDisabled   = remoting.TLSDisabled   // accept only plain connections
)
