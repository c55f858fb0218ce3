package remoting

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pocketmq/pocketmq/internal/testutil/pipenet"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// overLoopback is a broker on real sockets and a client of it.
func overLoopback(t *testing.T, b *fakeBroker) (lis protocol.Listener, conn protocol.BrokerConn) {
	t.Helper()
	tr := NewTransport("127.0.0.1", TCP{})
	lis, err := tr.ListenBroker(t.Context(), protocol.Listen{Node: "broker-a/0"}, b)
	require.NoError(t, err)
	conn, err = tr.DialBroker(t.Context(), protocol.Dial{Node: "c", Addr: lis.Addr()})
	require.NoError(t, err)
	return lis, conn
}

// Closing a connection with an unread response resets it, and the OS discards unsent data.
func TestOnewayRequestsSurviveCloseWithPendingResponse(t *testing.T) {
	const many, rounds = 60, 5
	for range rounds {
		served := make(chan struct{}, many)
		asked, closed := make(chan struct{}), make(chan struct{})
		lis, conn := overLoopback(t, &fakeBroker{
			send: func(context.Context, *protocol.SendMessageRequest) (*protocol.SendMessageResponse, error) {
				served <- struct{}{}
				return &protocol.SendMessageResponse{}, nil
			},
			maximum: func(context.Context, *protocol.GetMaxOffsetRequest) (*protocol.GetMaxOffsetResponse, error) {
				close(asked)
				<-closed // respond when the client is about to close
				return &protocol.GetMaxOffsetResponse{}, nil
			},
		})
		var call sync.WaitGroup
		call.Go(func() { _, _ = conn.GetMaxOffset(t.Context(), &protocol.GetMaxOffsetRequest{Topic: "T"}) }) // it may fail
		<-asked
		body := make([]byte, 32<<10)
		for range many {
			_, err := conn.SendMessage(t.Context(), &protocol.SendMessageRequest{Topic: "T", Body: body, Oneway: true})
			require.NoError(t, err)
		}
		close(closed)
		require.NoError(t, conn.Close())
		call.Wait()
		for n := range many {
			select {
			case <-served:
			case <-time.After(10 * time.Second):
				require.FailNow(t, "some are lost", "%d of %d arrived", n, many)
			}
		}
		require.NoError(t, lis.Close())
	}
}

func TestDrainDeliversPendingResponses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release, begun := make(chan struct{}), make(chan struct{})
		lis, raw := limited(t, &fakeBroker{send: func(ctx context.Context, _ *protocol.SendMessageRequest) (*protocol.SendMessageResponse, error) {
			close(begun)
			<-release
			return &protocol.SendMessageResponse{QueueOffset: 7}, ctx.Err()
		}}, func(*limits) {})
		conn, silent := raw(), raw()
		synctest.Wait()
		write(t, conn, sendMessage().request(&protocol.SendMessageRequest{Topic: "T"}))
		<-begun
		var drained atomic.Bool
		go func() {
			lis.Drain(t.Context())
			drained.Store(true)
		}()
		synctest.Wait()
		assert.False(t, drained.Load())
		close(release)
		synctest.Wait()
		assert.False(t, drained.Load(), "the response is unread, so it has not been written")
		f, err := Read(conn)
		require.NoError(t, err)
		r, err := sendMessage().read(f)
		require.NoError(t, err)
		assert.EqualValues(t, 7, r.QueueOffset)
		synctest.Wait()
		assert.True(t, drained.Load())
		assert.Empty(t, lis.openSessions(), "a connection that sent nothing is closed too")
		require.NoError(t, errors.Join(conn.Close(), silent.Close(), lis.Close()))
	})
}

func TestDrainingEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lis, raw := limited(t, &fakeBroker{send: func(ctx context.Context, _ *protocol.SendMessageRequest) (*protocol.SendMessageResponse, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}}, func(*limits) {})
		conn := raw()
		write(t, conn, sendMessage().request(&protocol.SendMessageRequest{Topic: "T"}))
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		start := time.Now()
		go func() { // Close ends the hanging handler
			lis.Drain(ctx)
			assert.Equal(t, 5*time.Second, time.Since(start))
		}()
		time.Sleep(6 * time.Second)
		require.NoError(t, errors.Join(lis.Close(), conn.Close()))
	})
}

func TestClientResponsesAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var asked atomic.Int64
		release := make(chan struct{})
		large := []byte(`"` + strings.Repeat("x", maxBodyText) + `"`)
		call := func(peer protocol.Peer) error {
			_, err := peer.GetConsumerRunningInfo(t.Context(), &protocol.GetConsumerRunningInfoRequest{Group: "G", ClientID: "id"})
			return err
		}
		b := &fakeBroker{}
		lis, raw := limited(t, b, func(l *limits) { l.peerCalls = 2 })
		conn := raw()
		c := newClient(conn, protocol.Dial{Addr: "broker", Peer: fakePeer{info: func(context.Context) (*protocol.GetConsumerRunningInfoResponse, error) {
			asked.Add(1)
			<-release
			return &protocol.GetConsumerRunningInfoResponse{Verbatim: large}, nil
		}}}, testTable)
		_, err := protocol.AsBrokerConn(c).GetMaxOffset(t.Context(), &protocol.GetMaxOffsetRequest{Topic: "T"})
		require.NoError(t, err)
		responses := make(chan error, 3)
		for range 3 {
			go func() { responses <- call(b.session.Peer) }()
		}
		synctest.Wait()
		assert.EqualValues(t, 2, asked.Load(), "the third waits")
		close(release)
		for range 3 {
			require.ErrorContains(t, <-responses, "exceeds the limit of 1048576 bytes")
		}
		assert.EqualValues(t, 3, asked.Load())
		require.NoError(t, errors.Join(c.Close(), lis.Close()))
	})
}

// hungUp is a client connection whose peer sends data and disconnects. A write fails, and the data
// is read after that. Further reads block, without EOF, until the connection is closed or times
// out.
type hungUp struct {
	net.Conn
	writes int
	failed chan struct{} // closed by the second write
}

func (c *hungUp) Write(b []byte) (int, error) {
	c.writes++
	if c.writes == 1 {
		return c.Conn.Write(b)
	}
	close(c.failed)
	return 0, syscall.EPIPE
}

func (c *hungUp) Read(b []byte) (int, error) {
	<-c.failed
	return c.Conn.Read(b)
}

// pipe is a connection of a pipenet.Network.
func pipe(t *testing.T) (near, far net.Conn) {
	t.Helper()
	n := pipenet.New()
	ln, err := n.Listen(t.Context(), "127.0.0.1:0")
	require.NoError(t, err)
	var dial sync.WaitGroup
	dial.Go(func() {
		near, err = n.Dial(t.Context(), ln.Addr().String())
		assert.NoError(t, err)
	})
	far, accepted := ln.Accept()
	dial.Wait()
	require.NoError(t, errors.Join(accepted, ln.Close()))
	return near, far
}

func TestResponsesReceivedBeforeWriteFailureAreDelivered(t *testing.T) {
	for name, closeBy := range map[string]bool{"the end is seen": true, "the end is not seen": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				near, far := pipe(t)
				c := protocol.AsBrokerConn(newClient(&hungUp{Conn: near, failed: make(chan struct{})}, protocol.Dial{Addr: "broker"}, testTable))
				var calls sync.WaitGroup
				calls.Go(func() {
					got, err := c.GetMaxOffset(t.Context(), &protocol.GetMaxOffsetRequest{Topic: "T"})
					if assert.NoError(t, err) {
						assert.EqualValues(t, 7, got.Offset)
					}
				})
				asked, err := Read(far)
				require.NoError(t, err)
				reply := responseTo(asked)
				commandOf[*protocol.GetMaxOffsetRequest]().encodeResponse(site{}, &protocol.GetMaxOffsetRequest{}, &protocol.GetMaxOffsetResponse{Offset: 7}, reply)
				said, err := reply.Append(nil)
				require.NoError(t, err)
				calls.Go(func() {
					_, err := far.Write(said)
					assert.NoError(t, err)
					if closeBy {
						assert.NoError(t, far.Close())
					}
				})
				synctest.Wait()
				start := time.Now()
				_, err = c.GetMinOffset(t.Context(), &protocol.GetMinOffsetRequest{Topic: "T"})
				require.ErrorIs(t, err, protocol.ErrUnknownOutcome)
				if closeBy {
					assert.Zero(t, time.Since(start))
				} else {
					assert.Equal(t, readOnlyLimit, time.Since(start))
				}
				calls.Wait()
				assert.False(t, clientOf(c).Alive())
				require.NoError(t, c.Close())
				if !closeBy {
					require.NoError(t, far.Close())
				}
			})
		})
	}
}

func TestNoRequestIsSentAfterPeerStopsReading(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := pipe(t)
		c := protocol.AsBrokerConn(newClient(&hungUp{Conn: near, writes: 1, failed: make(chan struct{})}, protocol.Dial{Addr: "broker"}, testTable))
		go func() {
			_, err := c.GetMinOffset(t.Context(), &protocol.GetMinOffsetRequest{Topic: "T"})
			assert.ErrorIs(t, err, protocol.ErrUnknownOutcome)
		}()
		synctest.Wait()
		assert.False(t, clientOf(c).Alive())
		_, err := c.GetMaxOffset(t.Context(), &protocol.GetMaxOffsetRequest{Topic: "T"})
		assert.ErrorIs(t, err, protocol.ErrUnreachable)
		require.NoError(t, errors.Join(c.Close(), far.Close()))
	})
}
