package acl

import (
	"crypto/hmac"
	"crypto/sha1"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
	"unique"
)

// maxAccessKey is the longest access key, in bytes.
const maxAccessKey = 255

const redacted = "[redacted]"

// Secret is a secret key or token. Packages fmt, slog and json print it as "[redacted]",
// and it is not visible through an unexported field either. The zero value is no secret.
// Secrets with the same text are equal.
type Secret struct {
	text unique.Handle[string] // a pointer, which fmt does not follow
}

// NewSecret returns text as a Secret.
func NewSecret(text string) Secret {
	if text == "" {
		return Secret{}
	}
	return Secret{unique.Make(text)}
}

// IsZero reports whether s is empty.
func (s Secret) IsZero() bool { return s == Secret{} }

// Reveal returns the secret as a plain string.
func (s Secret) Reveal() string {
	if s.IsZero() {
		return ""
	}
	return s.text.Value()
}

// Sign returns RocketMQ's signature of the concatenated parts: their HMAC-SHA1 in
// Base64. Java: AclSigner.
func (s Secret) Sign(parts ...[]byte) string {
	mac := hmac.New(sha1.New, []byte(s.Reveal()))
	for _, p := range parts {
		mac.Write(p)
	}
	return base64.StdEncoding.EncodeToString(mac.Sum(nil))
}

// String returns "[redacted]", or "" for the zero value.
func (s Secret) String() string {
	if s.IsZero() {
		return ""
	}
	return redacted
}

// GoString is String for the verb %#v.
func (s Secret) GoString() string { return fmt.Sprintf("acl.Secret(%q)", s.String()) }

// MarshalText returns String, so a marshalled Secret cannot be read back.
func (s Secret) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText is NewSecret for config files and flags. It refuses the output of
// MarshalText.
func (s *Secret) UnmarshalText(text []byte) error {
	if string(text) == redacted {
		return errors.New("the secret is the placeholder " + redacted + ": give the real one")
	}
	*s = NewSecret(string(text))
	return nil
}

// Credentials identify a client or a server to the servers that it calls. With the zero
// value, requests are not signed. Java: SessionCredentials.
type Credentials struct {
	AccessKey string // the account's name; in RocketMQ 5, the user name
	SecretKey Secret // in RocketMQ 5, the password

	// SecurityToken is sent and signed with every request, for hosted services that issue
	// temporary keys. PocketMQ's servers need none.
	SecurityToken Secret
}

// NewCredentials returns the Credentials of an account.
func NewCredentials(accessKey, secretKey string) Credentials {
	return Credentials{AccessKey: accessKey, SecretKey: NewSecret(secretKey)}
}

// IsZero reports whether c names no account.
func (c Credentials) IsZero() bool { return c == Credentials{} }

// Validate returns an error unless c is zero or has a legal access key and a secret key.
func (c Credentials) Validate() error {
	switch {
	case c.IsZero():
		return nil
	case c.AccessKey == "":
		return errors.New("the access key is empty")
	case len(c.AccessKey) > maxAccessKey:
		return fmt.Errorf("the access key has %d bytes, at most %d are allowed", len(c.AccessKey), maxAccessKey)
	case !utf8.ValidString(c.AccessKey) || strings.ContainsFunc(c.AccessKey, func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) }):
		return errors.New("the access key contains a space or an unprintable character")
	case c.SecretKey.IsZero():
		return errors.New("the secret key is empty")
	}
	return nil
}
