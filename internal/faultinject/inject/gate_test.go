package inject

import (
	"context"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/transport/memnet"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// pausedPair is a stream between a broker that can be paused and one that cannot.
type pausedPair struct {
	gate     *Gate
	over     protocol.Transport // of the first
	listener net.Listener
	paused   net.Conn // the first one's end
	other    net.Conn
}

func newPausedPair(t *testing.T) *pausedPair {
	n := memnet.New()
	g := &Gate{Disk: new(store.Disk)}
	p := &pausedPair{gate: g, over: g.Transport(n)}
	var err error
	p.listener, err = p.over.ListenStream(t.Context(), protocol.Listen{Node: "a/0"})
	require.NoError(t, err)
	p.other, err = n.DialStream(t.Context(), protocol.Dial{Node: "a/1", Addr: p.listener.Addr().String()})
	require.NoError(t, err)
	p.paused, err = p.listener.Accept()
	require.NoError(t, err)
	t.Cleanup(func() { _, _, _ = p.paused.Close(), p.other.Close(), p.listener.Close() }) // a test may have closed them
	return p
}

// within returns the result of f and its duration.
func within[V any](f func() (V, error)) <-chan struct {
	v     V
	err   error
	after time.Duration
} {
	type outcome = struct {
		v     V
		err   error
		after time.Duration
	}
	c, begin := make(chan outcome, 1), time.Now()
	go func() {
		v, err := f()
		c <- outcome{v, err, time.Since(begin)}
	}()
	return c
}

func TestStreamsOfAPausedBrokerStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPausedPair(t)
		read := within(func() (int, error) { return p.paused.Read(make([]byte, 10)) })
		synctest.Wait()
		p.gate.Pause()
		_, err := p.other.Write([]byte("hello"))
		require.NoError(t, err, "the link holds")
		wrote := within(func() (int, error) { return p.paused.Write([]byte("late")) })
		heard := within(func() (string, error) {
			b := make([]byte, 4)
			_, err := io.ReadFull(p.other, b)
			return string(b), err
		})
		dialled := within(func() (net.Conn, error) {
			return p.over.DialStream(context.Background(), protocol.Dial{Node: "a/0", Addr: p.listener.Addr().String()})
		})
		accepted := within(p.listener.Accept)
		time.Sleep(time.Minute)
		p.gate.Resume()
		r := <-read
		assert.Equal(t, []any{5, nil, time.Minute}, []any{r.v, r.err, r.after})
		assert.Equal(t, time.Minute, (<-wrote).after)
		h := <-heard
		assert.Equal(t, []any{"late", nil, time.Minute}, []any{h.v, h.err, h.after})
		d, a := <-dialled, <-accepted
		require.NoError(t, d.err)
		require.NoError(t, a.err)
		assert.Equal(t, []time.Duration{time.Minute, time.Minute}, []time.Duration{d.after, a.after})
		require.NoError(t, d.v.Close())
		require.NoError(t, a.v.Close())
	})
}

func TestCallsOfAPausedBrokerGiveUpWithTheirCtx(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPausedPair(t)
		p.gate.Pause()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := p.over.DialStream(ctx, protocol.Dial{Addr: p.listener.Addr().String()})
		require.ErrorIs(t, err, protocol.ErrUnreachable)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		_, err = p.over.DialBroker(ctx, protocol.Dial{Addr: "127.0.0.1:1"})
		require.ErrorIs(t, err, protocol.ErrUnreachable)
		_, err = callThrough(ctx, p.gate, func() (any, error) {
			t.Error("the request was sent")
			return nil, nil
		})
		require.ErrorIs(t, err, protocol.ErrUnreachable)
		p.gate.Resume()
		ctx, cancel = context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err = callThrough(ctx, p.gate, func() (any, error) {
			p.gate.Pause() // while the call is in flight
			return &protocol.GetRouteResponse{}, nil
		})
		require.ErrorIs(t, err, protocol.ErrUnknownOutcome)
	})
}

func TestStreamsOfAPausedBrokerEndWithItAndWithTheirClose(t *testing.T) {
	for name, end := range map[string]func(p *pausedPair){
		"its end": func(p *pausedPair) { p.gate.Stop(); p.gate.Stop() },
		"Close":   func(p *pausedPair) { _, _ = p.paused.Close(), p.listener.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newPausedPair(t)
				accepted := within(p.listener.Accept)
				read := within(func() (int, error) { return p.paused.Read(make([]byte, 10)) })
				synctest.Wait()
				p.gate.Pause()
				_, err := p.other.Write([]byte("hello"))
				require.NoError(t, err)
				wrote := within(func() (int, error) { return p.paused.Write([]byte("never")) })
				another, err := p.over.(gatedTransport).Transport.DialStream(t.Context(), protocol.Dial{Node: "a/2", Addr: p.listener.Addr().String()})
				require.NoError(t, err)
				synctest.Wait()
				end(p)
				assert.ErrorIs(t, (<-read).err, net.ErrClosed)
				assert.ErrorIs(t, (<-wrote).err, net.ErrClosed)
				assert.ErrorIs(t, (<-accepted).err, net.ErrClosed)
				require.NoError(t, another.Close())
			})
		})
	}
}

// callThrough sends a request through the gate to a server that runs serve.
func callThrough(ctx context.Context, g *Gate, serve fakeConn) (*protocol.GetRouteResponse, error) {
	return protocol.Call(ctx, gatedConn{serve, g}, &protocol.GetRouteRequest{})
}

type fakeConn func() (any, error)

func (f fakeConn) Handle(context.Context, protocol.Request) (any, error) { return f() }
func (fakeConn) Close() error                                            { return nil }
