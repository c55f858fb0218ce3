package remoting

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/tlscert"
	"github.com/pocketmq/pocketmq/protocol"
)

// TLSMode selects which connections servers accept. One port serves both kinds, because no
// frame begins with the first byte of a TLS handshake. Java: tls.server.mode, TlsMode.
type TLSMode int

const (
	TLSPermissive TLSMode = iota // accept TLS and plaintext
	TLSEnforcing                 // accept only TLS; close plaintext connections
	TLSDisabled                  // accept only plaintext; close TLS connections
)

// String returns RocketMQ's name for the mode, such as "permissive".
func (m TLSMode) String() string {
	switch m {
	case TLSPermissive:
		return "permissive"
	case TLSEnforcing:
		return "enforcing"
	case TLSDisabled:
		return "disabled"
	}
	return fmt.Sprintf("TLSMode(%d)", int(m))
}

// Options configures a Transport. The zero value matches RocketMQ's defaults, except for
// ProxyProtocol.
type Options struct {
	// TLS selects which connections servers accept. The default is TLSPermissive.
	TLS TLSMode
	// ServerTLS is the servers' TLS config. It is copied. If it is nil or has no
	// certificates, the first handshake generates a self-signed ECDSA P-256 certificate.
	// Java: tls.test.mode.enable, which is on by default.
	ServerTLS *tls.Config
	// DialTLS enables TLS for outgoing connections. It is copied, and its ServerName
	// defaults to the dialled host. If it is nil, connections are plaintext unless TLS is
	// TLSEnforcing. In that mode they use TLS and trust only the certificate of this
	// Transport's servers. Java: tls.enable.
	DialTLS *tls.Config
	// ProxyProtocol accepts a PROXY protocol header, v1 or v2, at the start of a
	// connection. Its source address becomes the client's address.
	//
	// Differs: RocketMQ always accepts one, which lets any client spoof its address.
	ProxyProtocol bool
	// VIPChannel makes each broker also listen on its port minus 2, if that is free. Any other
	// server of the Transport takes precedence, also one that starts later.
	//
	// Differs: RocketMQ's broker requires that port, and serves no pulls or pops there.
	VIPChannel bool
}

// security is Options at work. Safe for concurrent use.
type security struct {
	mode  TLSMode
	proxy bool
	err   error // what is wrong with the options

	server *tls.Config // nil with TLSDisabled
	dial   *tls.Config // nil without TLS

	selfSigned func() (*tls.Certificate, error) // made by the first call
}

func newSecurity(o Options) *security {
	s := &security{mode: o.TLS, proxy: o.ProxyProtocol, selfSigned: sync.OnceValues(tlscert.SelfSigned)}
	if o.TLS < TLSPermissive || o.TLS > TLSDisabled {
		s.err = fmt.Errorf("%w: %v: want TLSPermissive, TLSEnforcing or TLSDisabled", protocol.ErrInvalidConfig, o.TLS)
		return s
	}
	if o.TLS != TLSDisabled {
		s.server = &tls.Config{}
		if o.ServerTLS != nil {
			s.server = o.ServerTLS.Clone()
		}
		if !tlscert.Has(s.server) {
			s.server.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return s.selfSigned() }
		}
		refuseGRPC(s.server)
	}
	switch {
	case o.DialTLS != nil:
		s.dial = o.DialTLS.Clone()
	case o.TLS == TLSEnforcing && o.ServerTLS != nil && tlscert.Has(o.ServerTLS) && len(o.ServerTLS.Certificates) == 0:
		s.err = fmt.Errorf("%w: ServerTLS selects certificates with a callback, so the transport cannot verify its own servers; set DialTLS", protocol.ErrInvalidConfig)
	case o.TLS == TLSEnforcing:
		s.dial = &tls.Config{
			InsecureSkipVerify: true, // in favour of the closer check of isOurs
			VerifyConnection:   s.isOurs,
		}
		if o.ServerTLS != nil { // where both sides show certificates it is the same one
			s.dial.Certificates = slices.Clone(o.ServerTLS.Certificates)
		}
	}
	return s
}

// errNotOurs is a server with another certificate than this transport's own.
var errNotOurs = errors.New("the server's certificate does not belong to this transport")

// isOurs accepts servers with this transport's own certificate.
func (s *security) isOurs(with tls.ConnectionState) error {
	own := s.server.Certificates
	if len(own) == 0 {
		c, err := s.selfSigned()
		if err != nil {
			return err
		}
		own = []tls.Certificate{*c}
	}
	for _, c := range own {
		if len(c.Certificate) > 0 && len(with.PeerCertificates) > 0 && bytes.Equal(c.Certificate[0], with.PeerCertificates[0].Raw) {
			return nil
		}
	}
	return errNotOurs
}

// secure makes a connection that was dialled one with TLS, unless it is to have
// none. On an error conn is closed.
func (s *security) secure(ctx context.Context, conn net.Conn, addr string) (net.Conn, error) {
	if s.dial == nil {
		return conn, nil
	}
	c := s.dial
	if c.ServerName == "" {
		host, _, _ := net.SplitHostPort(addr) // it was dialled
		c = c.Clone()
		c.ServerName = host
	}
	limited, cancel := context.WithTimeout(ctx, handshakeLimit)
	defer cancel()
	secured := tls.Client(conn, c)
	start := time.Now()
	err := secured.HandshakeContext(limited)
	if err == nil {
		return secured, nil
	}
	_ = conn.Close() // The handshake's error says more.
	if ended := pastDeadline(ctx); ended != nil {
		return nil, errDialEnded(addr, time.Since(start), ended)
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return nil, protocol.Tagged(fmt.Sprintf("%s: no TLS connection: the handshake timed out after %v; if the server does not use TLS, unset DialTLS", addr, handshakeLimit), protocol.ErrUnreachable)
	}
	return nil, protocol.Tagged(fmt.Sprintf("%s: no TLS connection: %v; %s", addr, err, remedy(err)), protocol.ErrUnreachable, err)
}

// remedy is what to do about a failed handshake.
func remedy(err error) string {
	var (
		unknown x509.UnknownAuthorityError
		invalid x509.CertificateInvalidError
		name    x509.HostnameError
		header  tls.RecordHeaderError
	)
	switch {
	case errors.Is(err, errNotOurs):
		return "set DialTLS, with the server's certificate or its CA in RootCAs"
	case errors.As(err, &unknown):
		return "add the server's certificate or its CA to DialTLS.RootCAs; for a self-signed test server, set InsecureSkipVerify"
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return "renew the server's certificate, or correct the clock of this machine"
	case errors.As(err, &invalid):
		return "replace the server's certificate"
	case errors.As(err, &name):
		return "set DialTLS.ServerName to a name in the certificate, or dial that name"
	case errors.As(err, &header):
		return "the server does not use TLS; unset DialTLS to connect in plaintext"
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), isReset(err):
		return "the server closed the connection during the handshake; if it has TLSDisabled, unset DialTLS"
	case isAlert(err):
		return "the server rejected the handshake: check Certificates, MinVersion and CipherSuites in DialTLS, and ClientAuth and ClientCAs in its ServerTLS"
	}
	return "check DialTLS and the server's ServerTLS"
}
