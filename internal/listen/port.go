package listen

import (
	"net"

	"github.com/pocketmq/pocketmq/protocol"
)

// OneBroker explains why a shared port refuses a second broker, and what to use instead.
const OneBroker = "one port serves only one broker, because remoting clients tell brokers apart by their addresses; " +
	"for several, give each its own port with -group NAME@ADDR and -advertise HOST, or forward only the port of -grpc and use gRPC clients"

// PortConfig describes a listener that a name server, a broker and a gRPC endpoint share.
type PortConfig struct {
	Listener        net.Listener // the Port closes it
	Local           string       // where this process reaches Listener; the name server's address
	Advertised      string       // where clients reach it; the broker's address
	Cluster, Broker string       // the names of the only broker
}

// Sharer is a TCP transport.
type Sharer interface{ SharePort(PortConfig) Port }

// Port is a Transport whose name server and broker share a listener, whatever addresses they ask
// for. Each may stop and listen again while the port stays open. Safe for concurrent use.
type Port interface {
	protocol.Transport
	// GRPC returns the listener that gets the connections of gRPC clients, from their first byte.
	// Each is Tracked.
	GRPC() net.Listener
	// Close ends all connections and joins their goroutines.
	Close() error
}
