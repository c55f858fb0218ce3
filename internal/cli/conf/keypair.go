package conf

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"

	"github.com/pocketmq/pocketmq/internal/cli/pkcs8"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
)

// KeyPassword decrypts a private key. The zero value is for a program that takes no password.
type KeyPassword struct {
	Key  string // that sets it
	Text string
}

// readPEM accepts the encodings that editors on Windows write.
func readPEM(file string) ([]byte, error) {
	data, err := truncate.ReadFile(file, 4, "a PEM file")
	return []byte(decodeText(data)), err
}

// LoadKeyPair reads a PEM certificate and its key, which may be encrypted as PKCS #8.
func LoadKeyPair(certFile, keyFile string, password KeyPassword) (tls.Certificate, error) {
	cert, certErr := readPEM(certFile)
	key, keyErr := readPEM(keyFile)
	if err := cmp.Or(certErr, keyErr); err != nil {
		return tls.Certificate{}, err
	}
	key, err := password.decrypt(keyFile, key)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}

// decrypt returns the PEM content of a key file without encryption.
func (p KeyPassword) decrypt(file string, content []byte) ([]byte, error) {
	block := encryptedBlock(content)
	switch {
	case block == nil:
		return content, nil
	case p.Key == "":
		return nil, fmt.Errorf("%s is encrypted: decrypt it with openssl pkey", file)
	case p.Text == "":
		return nil, fmt.Errorf("%s is encrypted: set %s", file, p.Key)
	}
	key, err := pkcs8.Decrypt(block.Bytes, p.Text)
	if errors.Is(err, pkcs8.ErrPassword) {
		return nil, fmt.Errorf("cannot decrypt %s: check %s", file, p.Key)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot decrypt %s: %w; convert it with openssl pkcs8 -topk8 -v2 aes-256-cbc", file, err)
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), err
}

// encryptedBlock returns the first encrypted key, as PKCS #8 or in OpenSSL's older form, or nil.
func encryptedBlock(content []byte) *pem.Block {
	for {
		block, rest := pem.Decode(content)
		if block == nil || block.Type == "ENCRYPTED PRIVATE KEY" || block.Headers["DEK-Info"] != "" {
			return block
		}
		content = rest
	}
}

// LoadCA reads PEM certificates.
func LoadCA(file string) (*x509.CertPool, error) {
	content, err := readPEM(file)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(content) {
		return nil, fmt.Errorf("%s holds no PEM certificate", file)
	}
	return pool, nil
}
