package protocol

import "context"

// Signature authenticates a request from the network. The server compares Value with
// acl.Secret.Sign(Fields, Body).
type Signature struct {
	AccessKey string
	Value     string
	Fields    []byte // the values of the other header fields, in the order of their names
	Body      []byte
}

type signatureKey struct{}

// WithSignature returns the context of a signed request. A transport calls it for a
// listener with Listen.Signatures.
func WithSignature(ctx context.Context, s *Signature) context.Context {
	return context.WithValue(ctx, signatureKey{}, s)
}

// SignatureOf returns the signature of ctx's request, or nil. It is valid until the handler
// returns.
func SignatureOf(ctx context.Context) *Signature {
	s, _ := ctx.Value(signatureKey{}).(*Signature)
	return s
}
