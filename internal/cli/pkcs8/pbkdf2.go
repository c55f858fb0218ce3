package pkcs8

import (
	"crypto/pbkdf2"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"hash"

	pbes2 "github.com/youmark/pkcs8"
)

// The library's own PBKDF2 lacks the key length, which Java writes, and then overlooks the hash
// function. Its registry is the only way to replace that.
func init() {
	pbes2.RegisterKDF(asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 5, 12}, func() pbes2.KDFParameters { return new(pbkdf2Params) })
}

// pbkdf2Params is PBKDF2-params of RFC 8018, A.2.
type pbkdf2Params struct {
	Salt       []byte
	Iterations int
	KeyLength  int                      `asn1:"optional"` // the cipher determines it
	HMAC       pkix.AlgorithmIdentifier `asn1:"optional"`
}

// DeriveKey implements pbes2.KDFParameters.
func (p *pbkdf2Params) DeriveKey(password []byte, size int) ([]byte, error) {
	var newHash func() hash.Hash
	switch p.HMAC.Algorithm.String() {
	case "", "1.2.840.113549.2.7":
		newHash = sha1.New
	case "1.2.840.113549.2.8":
		newHash = sha256.New224
	case "1.2.840.113549.2.9":
		newHash = sha256.New
	case "1.2.840.113549.2.10":
		newHash = sha512.New384
	case "1.2.840.113549.2.11":
		newHash = sha512.New
	default:
		return nil, fmt.Errorf("the hash function %v is not supported", p.HMAC.Algorithm)
	}
	return pbkdf2.Key(newHash, string(password), p.Salt, p.Iterations, size)
}
