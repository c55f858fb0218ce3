package grpc

import (
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	rmq "github.com/apache/rocketmq-clients/golang/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/grpcproxy"
)

// breakable is a listener whose connections can be broken.
type breakable struct {
	net.Listener
	conns sync.Map
}

func (l *breakable) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err == nil {
		l.conns.Store(conn, true)
	}
	return conn, err
}

func (l *breakable) breakAll() {
	for conn := range l.conns.Range {
		_ = conn.(net.Conn).Close()
	}
}

// logLines passes on the lines of a log, and drops those that do not fit.
type logLines chan string

func (l logLines) Write(b []byte) (int, error) {
	select {
	case l <- string(b):
	default:
	}
	return len(b), nil
}

// The SDK opens a new stream only with its settings, every 5 minutes. If this test fails because the
// first producer gets the check, the SDK has been fixed, and the warning can go.
func TestAProducerThatHasLostItsStreamIsLoggedAndAnotherGetsItsChecks(t *testing.T) {
	s := begin(t, pocketmq.ClusterConfig{Timings: pocketmq.Timings{TransactionImmunity: time.Minute}})
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	listener, log := &breakable{Listener: socket}, make(logLines, 100)
	server, err := grpcproxy.Start(s.ctx, s.Cluster, grpcproxy.Config{Listener: listener, Logger: slog.New(slog.NewTextHandler(log, nil))})
	require.NoError(t, err)
	s.endpoint = server.Addr()
	checker := func(checks *atomic.Int32) rmq.ProducerOption {
		return rmq.WithTransactionChecker(&rmq.TransactionChecker{Check: func(*rmq.MessageView) rmq.TransactionResolution {
			checks.Add(1)
			return rmq.COMMIT
		}})
	}
	var first, second atomic.Int32
	p := s.producer("T", checker(&first))
	_, err = p.SendWithTransaction(s.ctx, &rmq.Message{Topic: "T", Body: []byte("open")}, p.BeginTransaction())
	require.NoError(t, err)
	time.Sleep(3 * time.Second) // the SDK repeats its settings 1 s after its start
	listener.breakAll()
	for line := ""; !strings.Contains(line, "mistake=lost-stream topic=T"); { // at its next heartbeat
		select {
		case line = <-log:
		case <-s.ctx.Done():
			t.Fatal("no warning")
		}
	}
	require.NoError(t, s.FastForward(s.ctx, time.Hour)) // longer than all checks

	s.producer("T", checker(&second))
	require.NoError(t, s.FastForward(s.ctx, 2*time.Minute))
	assert.Equal(t, []string{"open"}, bodies(s.take(s.simple("G", "T", rmq.SUB_ALL), 1)))
	assert.Equal(t, []int32{0, 1}, []int32{first.Load(), second.Load()})
}
