package access

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/protocol"
)

// A stream begins with a handshake in which both ends prove that they know the secret of
// the dialler's account. The nonces make a recorded handshake useless.
//
//	dialler   streamMagic, nonce, length of the access key (1 byte), access key
//	listener  nonce
//	dialler   proof
//	listener  proof, or zeros for a denial
const (
	streamMagic = "PMQAUTH1"
	nonceSize   = 16

	handshakeTimeout = 5 * time.Second
	maxHandshakes    = 64 // in progress per listener; the oldest makes room for a new one
)

func proof(secret acl.Secret, role string, nonces ...[]byte) []byte {
	mac := hmac.New(sha256.New, []byte(secret.Reveal()))
	mac.Write([]byte(streamMagic + role))
	mac.Write(slices.Concat(nonces...))
	return mac.Sum(nil)
}

func newNonce() []byte {
	nonce := make([]byte, nonceSize)
	rand.Read(nonce)
	return nonce
}

// exchange writes out and then reads n bytes.
func exchange(conn net.Conn, out []byte, n int) ([]byte, error) {
	if len(out) > 0 {
		if _, err := conn.Write(out); err != nil {
			return nil, err
		}
	}
	in := make([]byte, n)
	_, err := io.ReadFull(conn, in)
	return in, err
}

// handshake runs one side of the handshake, and closes conn if it fails or ctx ends first.
func handshake(ctx context.Context, conn net.Conn, side func() error) error {
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() }) // only to interrupt side
	err := conn.SetDeadline(time.Now().Add(handshakeTimeout))
	if err == nil {
		err = cmp.Or(side(), conn.SetDeadline(time.Time{}))
	}
	if !stop() {
		err = ctx.Err()
	}
	if err != nil {
		_ = conn.Close() // err matters more
	}
	return err
}

// prove is the dialler's side.
func prove(conn net.Conn, c acl.Credentials) error {
	ours := newNonce()
	theirs, err := exchange(conn, slices.Concat([]byte(streamMagic), ours, []byte{byte(len(c.AccessKey))}, []byte(c.AccessKey)), nonceSize)
	var answer []byte
	if err == nil {
		answer, err = exchange(conn, proof(c.SecretKey, "dial", ours, theirs), sha256.Size)
	}
	switch {
	case err != nil:
		return fmt.Errorf("%w; the server is down, or has no ACL", err)
	case !hmac.Equal(answer, proof(c.SecretKey, "accept", ours, theirs)):
		return fmt.Errorf("%w: the server has no configured admin account %q with this secret key; replication and elections need one: %s",
			protocol.ErrAccessDenied, c.AccessKey, shareCredentials)
	}
	return nil
}

// verify is the listener's side. It accepts configured administrators only, which no change revokes.
func (p *Policy) verify(conn net.Conn) error {
	magic, err := exchange(conn, nil, len(streamMagic))
	if err != nil || string(magic) != streamMagic {
		return cmp.Or(err, errors.New("the peer has no ACL, so it does not authenticate"))
	}
	hello, err := exchange(conn, nil, nonceSize+1)
	if err != nil {
		return err
	}
	name, err := exchange(conn, nil, int(hello[nonceSize]))
	if err != nil {
		return err
	}
	theirs, ours := hello[:nonceSize], newNonce()
	answer, err := exchange(conn, ours, sha256.Size)
	if err != nil {
		return err
	}
	a := p.store.configured[string(name)]
	if a == nil || !a.admin || !hmac.Equal(answer, proof(a.secret, "dial", theirs, ours)) {
		_, _ = conn.Write(make([]byte, sha256.Size)) // the stream is closed either way
		return protocol.ErrAccessDenied
	}
	_, err = conn.Write(proof(a.secret, "accept", theirs, ours))
	return err
}

// streamListener accepts authenticated streams only. Handshakes run concurrently, so a
// silent peer delays no other.
type streamListener struct {
	net.Listener
	policy  *Policy
	results chan accepted
	ctx     context.Context // ends with Close
	cancel  context.CancelFunc
	running sync.WaitGroup
}

type accepted struct {
	conn net.Conn
	err  error
}

func newStreamListener(ctx context.Context, inner net.Listener, p *Policy) *streamListener {
	l := &streamListener{Listener: inner, policy: p, results: make(chan accepted)}
	l.ctx, l.cancel = context.WithCancel(context.WithoutCancel(ctx))
	l.running.Go(l.run)
	return l
}

// Accept implements net.Listener.
func (l *streamListener) Accept() (net.Conn, error) {
	select {
	case r := <-l.results:
		return r.conn, r.err
	case <-l.ctx.Done():
		return nil, net.ErrClosed
	}
}

// Close ends the handshakes in progress and joins their goroutines.
func (l *streamListener) Close() error {
	l.cancel()
	defer l.running.Wait()
	return l.Listener.Close()
}

func (l *streamListener) run() {
	var latest [maxHandshakes]context.CancelFunc // a ring; cancelling a finished handshake does nothing
	for i := 0; l.ctx.Err() == nil; i = (i + 1) % len(latest) {
		conn, err := l.Listener.Accept()
		if err != nil {
			l.deliver(accepted{err: err})
			continue
		}
		if latest[i] != nil {
			latest[i]()
		}
		ctx, cancel := context.WithCancel(l.ctx)
		latest[i] = cancel
		l.running.Go(func() {
			defer cancel()
			// The dialler reports a failure.
			if handshake(ctx, conn, func() error { return l.policy.verify(conn) }) == nil && !l.deliver(accepted{conn: conn}) {
				_ = conn.Close() // never used
			}
		})
	}
}

// deliver waits for Accept, and reports false if the listener closes first.
func (l *streamListener) deliver(r accepted) bool {
	select {
	case l.results <- r:
		return true
	case <-l.ctx.Done():
		return false
	}
}
