package conf

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/cli/format"
	"github.com/pocketmq/pocketmq/internal/truncate"
)

// clientAuth is the key tls.server.need.client.auth.
type clientAuth int

const (
	clientAuthNone clientAuth = iota
	clientAuthOptional
	clientAuthRequire
)

// ProcessSpec holds the settings that all servers of the process share.
type ProcessSpec struct {
	Dir string // "" = temporary

	tlsMode                   pocketmq.TLSMode
	certFile, keyFile, caFile string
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
		pathKey("tls.server.trustCertPath", &p.caFile),
		choiceKey("tls.server.need.client.auth", &p.clientAuth, "none", "optional", "require"),
	}, p.accountKeys()...)
}

// tcpConfig loads the certificates.
func (p *ProcessSpec) tcpConfig() (pocketmq.TCPConfig, error) {
	cfg := pocketmq.TCPConfig{Host: format.Loopback().String(), TLS: p.tlsMode}
	switch {
	case (p.certFile == "") != (p.keyFile == ""):
		return cfg, errors.New("-tls-cert and -tls-key (tls.server.certPath, tls.server.keyPath) require each other")
	case p.certFile != "" && p.tlsMode == pocketmq.TLSDisabled:
		return cfg, errors.New("-tls-cert (tls.server.certPath) has no effect with -tls disabled")
	case p.caFile != "" && (p.certFile == "" || p.tlsMode != pocketmq.TLSEnforcing):
		return cfg, errors.New("-tls-ca (tls.server.trustCertPath) requires -tls-cert and -tls enforcing")
	case p.clientAuth != clientAuthNone && p.caFile == "":
		return cfg, errors.New("-tls-client-auth (tls.server.need.client.auth) requires -tls-ca")
	case p.certFile == "":
		return cfg, nil
	}
	cert, err := LoadKeyPair(p.certFile, p.keyFile)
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
	cfg.DialTLS = peerTLS(cert, roots)
	if p.clientAuth == clientAuthNone {
		return cfg, nil
	}
	chain, err := x509.ParseCertificates(bytes.Join(cert.Certificate, nil))
	if err == nil {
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

func readPEM(file string) ([]byte, error) { return truncate.ReadFile(file, 4, "a PEM file") }

func LoadKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, certErr := readPEM(certFile)
	key, keyErr := readPEM(keyFile)
	if err := cmp.Or(certErr, keyErr); err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}

func LoadCA(file string) (*x509.CertPool, error) {
	pem, err := readPEM(file)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("%s holds no PEM certificate", file)
	}
	return pool, nil
}
