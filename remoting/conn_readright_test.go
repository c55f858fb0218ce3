package remoting

import (
	"context"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pocketmq/pocketmq/protocol"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// prompt sends enough requests on a connection that the reader serves the next one inline.
func prompt(t *testing.T, conn net.Conn) {
	t.Helper()
	for range inlineRest {
		readResponse(t, conn, commandOf[*protocol.GetMinOffsetRequest]().request(&protocol.GetMinOffsetRequest{Topic: "T"}))
	}
}

// readResponse returns the response to a request.
func readResponse(t *testing.T, conn net.Conn, f *Frame) *Frame {
	t.Helper()
	write(t, conn, f)
	reply, err := Read(conn)
	require.NoError(t, err)
	return reply
}

func TestBlockingRequestDelaysConnectionOnlyBriefly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var running atomic.Int64
		var closed atomic.Bool
		b := blocking(&running)
		b.close = func() { closed.Store(true) }
		lis, raw := limited(t, b, func(*limits) {})
		conn := raw()
		prompt(t, conn)
		start := time.Now()
		blocks := commandOf[*protocol.GetMaxOffsetRequest]().request(&protocol.GetMaxOffsetRequest{Topic: "T"})
		quick := commandOf[*protocol.GetMinOffsetRequest]().request(&protocol.GetMinOffsetRequest{Topic: "T"})
		quick.Opaque = 77
		write(t, conn, blocks, quick, blocks)
		f, err := Read(conn)
		require.NoError(t, err)
		assert.EqualValues(t, 77, f.Opaque)
		synctest.Wait()
		assert.EqualValues(t, 2, running.Load(), "while one request blocks, the others are served concurrently")
		assert.Equal(t, overdue, time.Since(start))
		require.NoError(t, conn.Close())
		synctest.Wait()
		assert.True(t, closed.Load(), "blocked requests do not hide the close")
		require.NoError(t, lis.Close())
		assert.Zero(t, running.Load())
	})
}

func TestTheEndOfAConnectionIsNoticedWhileARequestBlocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ended := make(chan time.Time, 1)
		b := &fakeBroker{maximum: func(context.Context, *protocol.GetMaxOffsetRequest) (*protocol.GetMaxOffsetResponse, error) {
			time.Sleep(time.Hour)
			return &protocol.GetMaxOffsetResponse{}, nil
		}, pull: func(ctx context.Context, _ *protocol.PullMessageRequest) (*protocol.PullMessageResponse, error) {
			<-ctx.Done() // of the connection
			ended <- time.Now()
			return nil, ctx.Err()
		}}
		lis, raw := limited(t, b, func(*limits) {})
		conn := raw()
		prompt(t, conn)
		write(t, conn, pullMessage().request(&protocol.PullMessageRequest{Group: "G", Topic: "T"}), commandOf[*protocol.GetMaxOffsetRequest]().request(&protocol.GetMaxOffsetRequest{Topic: "T"}))
		synctest.Wait()
		start := time.Now()
		require.NoError(t, conn.Close())
		assert.Equal(t, overdue, (<-ended).Sub(start))
		require.NoError(t, lis.Close())
		assert.Equal(t, time.Hour, time.Since(start), "Close waits for handlers")
	})
}

func TestServerCloseDoesNotWaitForReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var running atomic.Int64
		lis, raw := limited(t, blocking(&running), func(*limits) {})
		conn := raw()
		prompt(t, conn)
		write(t, conn, commandOf[*protocol.GetMaxOffsetRequest]().request(&protocol.GetMaxOffsetRequest{Topic: "T"}))
		synctest.Wait()
		require.EqualValues(t, 1, running.Load())
		start := time.Now()
		require.NoError(t, lis.Close())
		assert.Zero(t, time.Since(start))
		assert.Zero(t, running.Load())
		require.NoError(t, conn.Close())
	})
}

// The reader goroutine serves inline, so no two requests overlap.
func TestQuickRequestsRunInlineAndSlowOnesConcurrently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var takes atomic.Int64
		on := make(chan string, 1000)
		lis, raw := limited(t, &fakeBroker{maximum: func(context.Context, *protocol.GetMaxOffsetRequest) (*protocol.GetMaxOffsetResponse, error) {
			on <- goroutine()
			time.Sleep(time.Duration(takes.Load()))
			return &protocol.GetMaxOffsetResponse{}, nil
		}}, func(*limits) {})
		conn := raw()
		prompt(t, conn)
		request := commandOf[*protocol.GetMaxOffsetRequest]().request(&protocol.GetMaxOffsetRequest{Topic: "T"})
		many := func() (took time.Duration, goroutines int) {
			start, different := time.Now(), make(map[string]bool)
			write(t, conn, manyOf(request, 40)...)
			for range 40 {
				f, err := Read(conn)
				require.NoError(t, err)
				require.EqualValues(t, protocol.Success, f.Code)
				different[<-on] = true
			}
			return time.Since(start), len(different)
		}
		_, goroutines := many()
		assert.Equal(t, 1, goroutines)

		takes.Store(int64(400 * time.Microsecond)) // such as a flush
		took, _ := many()
		slow := int(inlineMost/(400*time.Microsecond-inlineUsual)) + 1
		assert.Equal(t, time.Duration(slow+1)*400*time.Microsecond, took, "the first requests run in sequence, the rest concurrently")
		took, goroutines = many()
		assert.Equal(t, 400*time.Microsecond, took)
		assert.Equal(t, 40, goroutines)
		require.NoError(t, errors.Join(conn.Close(), lis.Close()))
	})
}

func TestInlineServingBacksOffAfterSlowRequests(t *testing.T) {
	h := newInlinePolicy()
	var gaps []int
	gap := 0
	for len(gaps) < 4 {
		gap++
		if h.may() {
			gaps = append(gaps, gap-1)
			gap = 0
			for h.rest == 0 {
				h.took(overdue)
			}
		}
	}
	assert.Equal(t, []int{inlineRest - 1, 2*inlineRest - 1, 4*inlineRest - 1, 8*inlineRest - 1}, gaps)
	for range 4 * 16 * inlineRest {
		h.rest = 0
		h.took(inlineUsual)
	}
	assert.Equal(t, inlineRest, h.again, "old slow requests do not count")
	for range 100 {
		for h.rest = 0; h.rest == 0; {
			h.took(time.Hour)
		}
	}
	assert.Equal(t, inlineLongest, h.rest)
}

// selfReading returns a client whose callers read their own responses, after enough lone calls with
// prompt responses.
func selfReading(t *testing.T, b *fakeBroker, peer protocol.Peer) (*pair, *link) {
	t.Helper()
	p := newPair(t, b, peer)
	for range readAlone + 2 {
		require.NoError(t, call(t, p.conn))
		synctest.Wait() // a call that overtakes the release of the right is read late, which ends the streak
	}
	l := clientOf(p.conn).link
	require.Equal(t, rightFree, l.right.state.Load())
	return p, l
}

func TestLoneCallerReadsItsOwnResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, l := selfReading(t, &fakeBroker{}, nil)
		time.Sleep(overdue)
		synctest.Wait()
		assert.Equal(t, rightHeld, l.right.state.Load(), "after a pause in calls, the link reads")
		p.close(t)
	})
}

func TestReadingCallerTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		asked := make(chan struct{}, 1)
		p, l := selfReading(t, &fakeBroker{maximum: func(ctx context.Context, _ *protocol.GetMaxOffsetRequest) (*protocol.GetMaxOffsetResponse, error) {
			asked <- struct{}{}
			<-ctx.Done()
			return nil, ctx.Err()
		}}, nil)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		start := time.Now()
		_, err := p.conn.GetMaxOffset(ctx, &protocol.GetMaxOffsetRequest{Topic: "T"})
		require.ErrorIs(t, err, context.DeadlineExceeded)
		assert.Equal(t, time.Second, time.Since(start))
		assert.Equal(t, rightHeld, l.right.state.Load())

		p.close(t)
		p, _ = selfReading(t, p.broker, nil)
		cancelled, stop := context.WithCancel(t.Context())
		go func() {
			<-asked
			<-asked
			stop()
		}()
		start = time.Now()
		_, err = p.conn.GetMaxOffset(cancelled, &protocol.GetMaxOffsetRequest{Topic: "T"})
		require.ErrorIs(t, err, context.Canceled)
		assert.LessOrEqual(t, time.Since(start), overdue)
		p.close(t)
	})
}

func TestReadingCallerHandsOverOtherFrames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 2 * readBuffer
		client := fakePeer{notices: make(chan string, 1)}
		record := make([]byte, size)
		record[2] = size >> 8
		b := &fakeBroker{pull: func(context.Context, *protocol.PullMessageRequest) (*protocol.PullMessageResponse, error) {
			return &protocol.PullMessageResponse{Records: [][]byte{record}}, nil
		}}
		b.maximum = func(context.Context, *protocol.GetMaxOffsetRequest) (*protocol.GetMaxOffsetResponse, error) {
			b.session.Peer.NotifyConsumerIDsChanged(&protocol.NotifyConsumerIDsChangedRequest{Group: "G"})
			return &protocol.GetMaxOffsetResponse{Offset: 5}, nil
		}
		p, _ := selfReading(t, b, client)
		start := time.Now()
		got, err := p.conn.GetMaxOffset(t.Context(), &protocol.GetMaxOffsetRequest{Topic: "T"})
		require.NoError(t, err)
		assert.EqualValues(t, 5, got.Offset)
		assert.Equal(t, "G", <-client.notices)
		p.close(t)

		p, _ = selfReading(t, b, client)
		pulled, err := p.conn.PullMessage(t.Context(), &protocol.PullMessageRequest{Group: "G", Topic: "T"})
		require.NoError(t, err)
		assert.Equal(t, [][]byte{record}, pulled.Records)
		assert.Zero(t, time.Since(start))
		p.close(t)
	})
}

func TestNotificationsArriveWithoutActiveReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := fakePeer{notices: make(chan string, 1)}
		p, _ := selfReading(t, &fakeBroker{}, client)
		start := time.Now()
		p.broker.session.Peer.NotifyConsumerIDsChanged(&protocol.NotifyConsumerIDsChangedRequest{Group: "G"})
		assert.Equal(t, "G", <-client.notices)
		assert.LessOrEqual(t, time.Since(start), overdue)
		p.close(t)
	})
}

func TestACallAfterItsServerHasClosedIsNotSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, _ := selfReading(t, &fakeBroker{}, nil)
		require.NoError(t, p.lis.Close())
		assert.False(t, clientOf(p.conn).Alive(), "a pool must dial again, although nothing has read the close")
		err := call(t, p.conn)
		assert.ErrorIs(t, err, protocol.ErrUnreachable)
		assert.NotErrorIs(t, err, protocol.ErrUnknownOutcome)
		require.NoError(t, p.conn.Close())
	})
}

func TestConnectionClosesWithoutActiveReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // for the other side
		p, l := selfReading(t, &fakeBroker{}, nil)
		require.NoError(t, p.lis.Close())
		time.Sleep(overdue)
		synctest.Wait()
		assert.False(t, l.alive())
		_, cause := l.why()
		assert.Equal(t, io.EOF, cause)
		require.NoError(t, p.conn.Close())
	})
	synctest.Test(t, func(t *testing.T) { // for this side
		p, l := selfReading(t, &fakeBroker{}, nil)
		start := time.Now()
		require.NoError(t, p.conn.Close())
		assert.Zero(t, time.Since(start))
		assert.Equal(t, rightHeld, l.right.state.Load())
		require.NoError(t, p.lis.Close())
	})
}
