package remoting

import (
	"errors"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/testutil/pipenet"
	"github.com/pocketmq/pocketmq/protocol"
)

func TestConnectionsLeavePartOfTheOpenFiles(t *testing.T) {
	for files, conns := range map[int]int{24: 12, 256: 128, 1024: 768, 65536: 49152} {
		assert.Equal(t, conns, connsWithin(files), files)
	}
}

func TestListenersShareTheLimitOfOpenFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := pipenet.New()
		tr := NewTransport("127.0.0.1", network)
		tr.files = newFileBudget(TCP{})
		tr.files.limit = func() int { return 8 }
		listen := func() *listener {
			l, err := tr.ListenBroker(t.Context(), protocol.Listen{}, &fakeBroker{})
			require.NoError(t, err)
			t.Cleanup(func() { assert.NoError(t, l.Close()) })
			return l.(*remembered).listener
		}
		dial := func(l *listener) net.Conn {
			conn, err := network.Dial(t.Context(), l.Addr())
			require.NoError(t, err)
			t.Cleanup(func() { _ = conn.Close() })
			synctest.Wait()
			return conn
		}
		request := func(conn net.Conn) error {
			write(t, conn, commandOf[*protocol.GetMinOffsetRequest]().request(&protocol.GetMinOffsetRequest{Topic: "T"}))
			_, err := Read(conn)
			return err
		}
		flooded, other := listen(), listen()
		for range 10 {
			dial(flooded)
		}
		assert.Equal(t, 4, flooded.conns())
		for range 4 {
			require.NoError(t, request(dial(other)), "an unused connection of the other listener is evicted")
		}
		assert.Equal(t, []int{0, 4}, []int{flooded.conns(), other.conns()})
		assert.Error(t, request(dial(flooded)), "all four are in use")
	})
}

func TestSilentStreamsCannotTakeTheOpenFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := pipenet.New()
		tr := NewTransport("127.0.0.1", network)
		tr.files = newFileBudget(TCP{})
		tr.files.limit = func() int { return 64 }
		l, err := tr.ListenStream(t.Context(), protocol.Listen{})
		require.NoError(t, err)
		defer l.Close()
		accept := func(first string) net.Conn {
			go func() {
				conn, err := network.Dial(t.Context(), l.Addr().String())
				if assert.NoError(t, err) && first != "" {
					_, _ = conn.Write([]byte(first))
				}
			}()
			conn, err := l.Accept()
			require.NoError(t, err)
			t.Cleanup(func() { _ = conn.Close() })
			return conn
		}
		isOpen := func(conn net.Conn) bool {
			_ = conn.SetReadDeadline(time.Now().Add(time.Second)) // it fails on a closed one, as the read does
			_, err := conn.Read(make([]byte, 1))
			return errors.Is(err, os.ErrDeadlineExceeded)
		}
		slave := accept(streamMark)
		require.True(t, isOpen(slave))
		first, second, third := accept(""), accept(""), accept("")
		assert.Equal(t, []bool{true, false, true, true}, []bool{isOpen(slave), isOpen(first), isOpen(second), isOpen(third)})
	})
}
