package grpcproxy

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"sync"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/transport/tlscert"
)

// helloByte begins a TLS handshake. Plaintext HTTP/2 begins with "PRI".
const helloByte = 0x16

// inheritTLS makes the endpoint no less protected than the servers. It does not take TLSDisabled,
// because the Go and Java SDKs use TLS by default.
func (cfg *Config) inheritTLS(from pocketmq.Transport) {
	t, ok := from.(interface {
		ServerTLS() (pocketmq.TLSMode, *tls.Config)
	})
	if !ok || cfg.ServerTLS != nil {
		return
	}
	var mode pocketmq.TLSMode
	if mode, cfg.ServerTLS = t.ServerTLS(); mode == pocketmq.TLSEnforcing {
		cfg.TLS = cmp.Or(cfg.TLS, mode)
	}
}

// security serves TLS and plaintext on one port, because the SDKs differ in their default.
type security struct {
	credentials.TransportCredentials // TLS
	mode                             pocketmq.TLSMode
	log                              *slog.Logger
	warned                           *sync.Once
}

func newSecurity(mode pocketmq.TLSMode, cfg *tls.Config, log *slog.Logger) security {
	if cfg = cfg.Clone(); cfg == nil {
		cfg = new(tls.Config)
	}
	if !tlscert.Has(cfg) {
		certificate := sync.OnceValues(tlscert.SelfSigned)
		cfg.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return certificate() }
	}
	return security{credentials.NewTLS(cfg), mode, log, new(sync.Once)}
}

func (s security) Clone() credentials.TransportCredentials { return s }

func (s security) ServerHandshake(conn net.Conn) (_ net.Conn, info credentials.AuthInfo, err error) {
	first := make([]byte, 1)
	if _, err := io.ReadFull(conn, first); err != nil {
		return nil, nil, err
	}
	from, activity := conn.RemoteAddr(), conn.(*trackedConn).activity
	conn = &replayConn{conn, io.MultiReader(bytes.NewReader(first), conn)}
	switch hello := first[0] == helloByte; {
	case hello && s.mode == pocketmq.TLSDisabled:
		err = errors.New("TLS is disabled: turn it off in the client")
	case hello:
		conn, info, err = s.TransportCredentials.ServerHandshake(conn)
	case s.mode == pocketmq.TLSEnforcing:
		err = errors.New("TLS is enforced: turn it on in the client")
	case first[0] == 0:
		err = errors.New("this is a gRPC port: give a remoting client the address of a name server")
	default:
		conn, info, err = insecure.NewCredentials().ServerHandshake(conn)
	}
	if err != nil {
		s.warned.Do(func() { s.log.Warn("connection refused; further ones are not logged", "from", from, "err", err) })
	}
	return conn, &connection{AuthInfo: info, id: rand.Uint64(), activity: activity, reads: make(chan struct{}, maxReads)}, err
}

// replayConn is a connection whose first byte was read.
type replayConn struct {
	net.Conn
	r io.Reader
}

func (c *replayConn) Read(b []byte) (int, error) { return c.r.Read(b) }
