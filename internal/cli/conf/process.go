package conf

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/cli/format"
)

// clientAuth is the key tls.server.need.client.auth.
type clientAuth int

const (
	clientAuthNone clientAuth = iota
	clientAuthOptional
	clientAuthRequire
)

const keyPasswordKey = "tls.server.keyPassword"

// ProcessSpec holds the settings that all servers of the process share.
type ProcessSpec struct {
	Dir string // "" = temporary

	tlsMode                   pocketmq.TLSMode
	certFile, keyFile, caFile string
	keyPassword               string
	clientAuth                clientAuth

	aclFile     string
	aclSwitches [3]*bool // RocketMQ's keys that enable access control; nil = not set
	Credentials acl.Credentials
	initialUser acl.Credentials
}

func (p *ProcessSpec) Keys() []Key {
	return append([]Key{
		pathKey("pocketmq.dir", &p.Dir),
		choiceKey("tls.server.mode", &p.tlsMode, "permissive", "enforcing", "disabled"),
		pathKey("tls.server.certPath", &p.certFile),
		pathKey("tls.server.keyPath", &p.keyFile),
		{Name: keyPasswordKey, set: func(text string) error {
			p.keyPassword = text
			return nil
		}},
		pathKey("tls.server.trustCertPath", &p.caFile),
		choiceKey("tls.server.need.client.auth", &p.clientAuth, "none", "optional", "require"),
	}, p.accountKeys()...)
}

// loadTLS sets s.TCP. An error names the files that have keys for TLS.
func (f *Flags) loadTLS(s *Settings) (err error) {
	dials := f.dialsTLS || s.Process.tlsMode == pocketmq.TLSEnforcing
	if f.isScript {
		s.Notes = append(s.Notes, s.Process.relaxTLS()...)
	}
	s.TCP, err = s.Process.tcpConfig(f.isScript, dials)
	if err != nil {
		return s.withTLSOrigins(err)
	}
	if f.isScript && dials && s.TCP.DialTLS == nil { // without a CA, RocketMQ's broker accepts any certificate
		s.TCP.DialTLS = &tls.Config{InsecureSkipVerify: true}
	}
	return nil
}

func (s *Settings) withTLSOrigins(err error) error {
	origins := make(map[string]bool)
	for key, shared := range s.shared {
		if strings.HasPrefix(key, "tls.") {
			origins[shared.origin] = true
		}
	}
	if len(origins) == 0 {
		return err
	}
	return fmt.Errorf("%s: %w", strings.Join(slices.Sorted(maps.Keys(origins)), ", "), err)
}

// relaxTLS returns warnings for the settings that serve refuses and RocketMQ accepts.
func (p *ProcessSpec) relaxTLS() (notes []string) {
	hasSettings := p.certFile+p.keyFile+p.caFile != "" || p.clientAuth != clientAuthNone
	switch {
	case p.tlsMode == pocketmq.TLSDisabled && hasSettings:
		p.certFile = ""
		p.keyFile = ""
		p.caFile = ""
		p.clientAuth = clientAuthNone
		return []string{"ignoring the certificates, because of tls.server.mode=disabled"}
	case p.tlsMode == pocketmq.TLSPermissive && p.clientAuth == clientAuthRequire:
		return []string{"clients without TLS need no certificate: set tls.server.mode=enforcing to refuse them"}
	}
	return nil
}

// tcpConfig loads the certificates. dials means that brokers connect with TLS. Only a script may
// have a CA otherwise.
func (p *ProcessSpec) tcpConfig(isScript, dials bool) (pocketmq.TCPConfig, error) {
	cfg := pocketmq.TCPConfig{Host: format.Loopback().String(), TLS: p.tlsMode}
	switch {
	case (p.certFile == "") != (p.keyFile == ""):
		return cfg, errors.New("-tls-cert and -tls-key (tls.server.certPath, tls.server.keyPath) require each other")
	case p.certFile != "" && p.tlsMode == pocketmq.TLSDisabled:
		return cfg, errors.New("-tls-cert (tls.server.certPath) has no effect with -tls disabled")
	case p.caFile != "" && (p.certFile == "" || !dials && !isScript):
		return cfg, errors.New("-tls-ca (tls.server.trustCertPath) requires -tls-cert and -tls enforcing")
	case p.clientAuth != clientAuthNone && p.caFile == "":
		return cfg, errors.New("-tls-client-auth (tls.server.need.client.auth) requires -tls-ca")
	case p.certFile == "":
		return cfg, nil
	}
	cert, err := LoadKeyPair(p.certFile, p.keyFile, KeyPassword{Key: keyPasswordKey, Text: p.keyPassword})
	if err != nil {
		return cfg, fmt.Errorf("TLS certificate %s with key %s: %w", p.certFile, p.keyFile, err)
	}
	cfg.ServerTLS = &tls.Config{Certificates: []tls.Certificate{cert}}
	if p.caFile == "" {
		return cfg, nil
	}
	roots, err := LoadCA(p.caFile)
	if err != nil {
		return cfg, err
	}
	if dials {
		cfg.DialTLS = peerTLS(cert, roots)
	}
	if p.clientAuth == clientAuthNone {
		return cfg, nil
	}
	chain, err := x509.ParseCertificates(bytes.Join(cert.Certificate, nil))
	if err == nil && dials {
		err = verifyChain(chain, roots, x509.ExtKeyUsageClientAuth)
	}
	if err != nil {
		return cfg, fmt.Errorf("brokers present %s as clients, so %s must accept it for client authentication: %w", p.certFile, p.caFile, err)
	}
	cfg.ServerTLS.ClientCAs, cfg.ServerTLS.ClientAuth = roots, tls.VerifyClientCertIfGiven
	if p.clientAuth == clientAuthRequire {
		cfg.ServerTLS.ClientAuth = tls.RequireAndVerifyClientCert
	}
	return cfg, nil
}

// peerTLS is how brokers dial other servers. They trust their own certificate and those
// that roots sign. Host names are not compared, because routes hold IP addresses.
func peerTLS(own tls.Certificate, roots *x509.CertPool) *tls.Config {
	return &tls.Config{
		Certificates:       []tls.Certificate{own},
		InsecureSkipVerify: true, // replaced by VerifyConnection
		VerifyConnection: func(s tls.ConnectionState) error {
			if bytes.Equal(s.PeerCertificates[0].Raw, own.Certificate[0]) {
				return nil
			}
			return verifyChain(s.PeerCertificates, roots, x509.ExtKeyUsageServerAuth)
		},
	}
}

func verifyChain(chain []*x509.Certificate, roots *x509.CertPool, usage x509.ExtKeyUsage) error {
	intermediates := x509.NewCertPool()
	for _, c := range chain[1:] {
		intermediates.AddCert(c)
	}
	_, err := chain[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: intermediates, KeyUsages: []x509.ExtKeyUsage{usage}})
	return err
}
