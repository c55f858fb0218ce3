// Package pkcs8 decrypts private keys. A library handles PBES2, which OpenSSL writes by default. It
// lacks the older schemes of PKCS #12, which RocketMQ's TLS guide uses, so those are here.
// They use the standard ciphers. x/crypto/pkcs12 and go-pkcs12 export no key derivation, and lack RC4.
package pkcs8
