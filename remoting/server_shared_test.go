package remoting

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/listen"
	"github.com/pocketmq/pocketmq/internal/testutil/pipenet"
	"github.com/pocketmq/pocketmq/protocol"
)

type recordingNameServer struct{ recorder }

func (n *recordingNameServer) Connect(protocol.Session) protocol.NameServerConn {
	return protocol.AsNameServerConn(n)
}

// onePort is a shared port for four connections, with both of its servers.
type onePort struct {
	*sharedPort
	t                *testing.T
	names            recordingNameServer
	broker           fakeBroker
	ofNames, ofGroup protocol.Listener
}

func onOnePort(t *testing.T, test func(*testing.T, *onePort)) {
	synctest.Test(t, func(t *testing.T) {
		tr := NewTransport("127.0.0.1", pipenet.New())
		tr.files = newFileBudget(TCP{})
		tr.files.limit = func() int { return 8 }
		ln, err := tr.net.Listen(t.Context(), "127.0.0.1:9876")
		require.NoError(t, err)
		cfg := listen.PortConfig{Listener: ln, Local: "127.0.0.1:9876", Advertised: "127.0.0.1:19876", Cluster: "c", Broker: "a"}
		p := &onePort{t: t, sharedPort: tr.SharePort(cfg).(*sharedPort)}
		defer func() { assert.NoError(t, p.Close()) }()
		p.ofNames, err = p.ListenNameServer(t.Context(), protocol.Listen{Node: "ns-0"}, &p.names)
		require.NoError(t, err)
		p.startBroker()
		test(t, p)
	})
}

func (p *onePort) startBroker() {
	var err error
	p.ofGroup, err = p.ListenBroker(p.t.Context(), protocol.Listen{Node: "a/0"}, &p.broker)
	require.NoError(p.t, err)
}

func (p *onePort) raw() net.Conn {
	conn, err := p.net.Dial(p.t.Context(), p.cfg.Local)
	require.NoError(p.t, err)
	p.t.Cleanup(func() { _ = conn.Close() })
	synctest.Wait()
	return conn
}

// ask sends q as an official client does. It returns the response's remark, or "closed".
func (p *onePort) ask(conn net.Conn, q protocol.Request) string {
	write(p.t, conn, testTable[q.Info().Code].encode(new(Frame), q, LanguageUnknown))
	f, err := Read(conn)
	if err != nil {
		return "closed"
	}
	return f.Remark
}

var (
	forNameServer = &protocol.GetKVConfigRequest{Namespace: "n", Key: "k"}
	forBroker     = &protocol.GetMinOffsetRequest{Topic: "T"}
)

func TestSharedPortCanDispatchEveryCode(t *testing.T) {
	for _, cmd := range commandsOf(toNameServer) {
		assert.False(t, cmd.goesTo(toBroker), cmd.title())
	}
}

func TestSharedPortServesBothServersOnOneConnection(t *testing.T) {
	onOnePort(t, func(t *testing.T, p *onePort) {
		conn := p.raw()
		for _, q := range []protocol.Request{forNameServer, forBroker, forNameServer} {
			assert.Empty(t, p.ask(conn, q))
		}
		assert.Equal(t, [][]string{{"GetKVConfig", "GetKVConfig"}, {"GetMinOffset"}}, [][]string{p.names.called, p.broker.r.called})
	})
}

func TestSharedPortOutlivesItsBroker(t *testing.T) {
	onOnePort(t, func(t *testing.T, p *onePort) {
		returned := false
		p.broker.send = func(ctx context.Context, _ *protocol.SendMessageRequest) (*protocol.SendMessageResponse, error) {
			<-ctx.Done()
			time.Sleep(time.Second)
			returned = true
			return nil, ctx.Err()
		}
		routes, sends, old := p.raw(), p.raw(), p.ofGroup
		require.Empty(t, p.ask(routes, forNameServer))
		go func() { assert.Equal(t, "closed", p.ask(sends, &protocol.SendMessageRequest{Topic: "T"})) }()
		synctest.Wait()
		require.NoError(t, old.Close())
		assert.True(t, returned, "Close cancels and joins the handlers")

		assert.Equal(t, "the broker of this port is not running", p.ask(routes, forBroker))
		assert.Empty(t, p.ask(routes, forNameServer))
		ours, err := p.DialBroker(t.Context(), protocol.Dial{Node: "client", Addr: p.cfg.Local})
		require.NoError(t, err)
		defer ours.Close()
		_, err = protocol.FromBrokerConn(ours).Handle(t.Context(), forBroker)
		assert.ErrorIs(t, err, protocol.ErrUnreachable)

		p.startBroker()
		require.NoError(t, old.Close())
		assert.Empty(t, p.ask(routes, forBroker))
	})
}

func TestSharedPortRefusesOtherBrokers(t *testing.T) {
	onOnePort(t, func(t *testing.T, p *onePort) {
		for _, node := range []string{"a/1", "b/0"} {
			_, err := p.ListenBroker(t.Context(), protocol.Listen{Node: node}, &fakeBroker{})
			assert.ErrorIs(t, err, protocol.ErrInvalidConfig)
			assert.ErrorContains(t, err, listen.OneBroker)
		}
		conn, own := p.raw(), p.cfg.Advertised
		for _, q := range []protocol.RegisterBrokerRequest{{BrokerName: "b", Addr: own}, {BrokerName: "a", BrokerID: 1, Addr: own}, {BrokerName: "a", Addr: "127.0.0.1:1"}} {
			q.Cluster = "c"
			assert.Contains(t, p.ask(conn, &q), listen.OneBroker)
		}
		assert.Empty(t, p.names.called)
	})
}

func TestSharedPortAppliesTheLinkFaultsOfEachServer(t *testing.T) {
	onOnePort(t, func(t *testing.T, p *onePort) {
		p.links.Cut("*", "a")
		assert.Equal(t, []string{"", "closed"}, []string{p.ask(p.raw(), forNameServer), p.ask(p.raw(), forBroker)})
		assert.Empty(t, p.broker.r.called)
		p.links.HealAll()
		p.links.Cut("*", "ns-0")
		assert.Equal(t, []string{"closed", ""}, []string{p.ask(p.raw(), forNameServer), p.ask(p.raw(), forBroker)})
	})
}

// inPieces writes seven bytes at a time.
type inPieces struct{ net.Conn }

func (c inPieces) Write(b []byte) (n int, err error) {
	for k := 0; n < len(b) && err == nil; n += k {
		time.Sleep(time.Millisecond)
		k, err = c.Conn.Write(b[n:min(n+7, len(b))])
	}
	return n, err
}

func TestSharedPortHandsOverGRPCFromItsFirstByte(t *testing.T) {
	onOnePort(t, func(t *testing.T, p *onePort) {
		for _, secure := range []bool{false, true} {
			var client net.Conn = inPieces{p.raw()}
			if secure {
				client = tls.Client(client, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"}})
			}
			go func() {
				_, _ = io.WriteString(client, http2Preface)
				time.Sleep(2 * idleLimit) // gRPC has its own keepalive
				_, _ = io.WriteString(client, "!")
			}()
			conn, err := p.GRPC().Accept()
			require.NoError(t, err)
			if secure {
				conn = tls.Server(conn, &tls.Config{GetCertificate: p.secure.server.GetCertificate, SessionTicketsDisabled: true})
			}
			got, err := io.ReadAll(io.LimitReader(conn, int64(len(http2Preface))+1))
			require.NoError(t, err)
			assert.Equal(t, http2Preface+"!", string(got))
		}
		secured := tls.Client(inPieces{p.raw()}, &tls.Config{InsecureSkipVerify: true})
		require.NoError(t, secured.Handshake())
		assert.Empty(t, p.ask(secured, forBroker), "remoting with TLS")
	})
}

func TestSharedPortLimitsTheConnectionsOfAllServicesTogether(t *testing.T) {
	onOnePort(t, func(t *testing.T, p *onePort) {
		var accepted net.Conn
		for range 4 {
			_, err := io.WriteString(p.raw(), http2Preface)
			require.NoError(t, err)
			accepted, err = p.GRPC().Accept()
			require.NoError(t, err)
			accepted.(listen.Tracked).Activity().Begin()
		}
		time.Sleep(2 * evictRest)
		assert.Equal(t, []string{"closed", "closed"}, []string{p.ask(p.raw(), forNameServer), p.ask(p.raw(), forBroker)})
		require.NoError(t, accepted.Close())
		synctest.Wait()
		assert.Empty(t, p.ask(p.raw(), forBroker))
		start := time.Now()
		_, err := p.raw().Read(make([]byte, 1))
		assert.Error(t, err)
		assert.Zero(t, time.Since(start), "a connection is refused before its protocol is known")
	})
}

func TestSharedPortEvictsTheLongestIdleGRPCConnection(t *testing.T) {
	onOnePort(t, func(t *testing.T, p *onePort) {
		var clients []net.Conn
		var calls []*listen.Activity
		for i := range 4 {
			clients = append(clients, p.raw())
			_, err := io.WriteString(clients[i], http2Preface)
			require.NoError(t, err)
			accepted, err := p.GRPC().Accept()
			require.NoError(t, err)
			calls = append(calls, accepted.(listen.Tracked).Activity())
			time.Sleep(time.Millisecond)
		}
		assert.Equal(t, "closed", p.ask(p.raw(), forBroker), "all are new")
		calls[0].Begin()
		calls[1].Begin()
		time.Sleep(evictRest)
		calls[1].End()
		time.Sleep(evictRest)
		assert.Empty(t, p.ask(p.raw(), forBroker))
		var closed []bool
		for _, conn := range clients {
			_ = conn.SetReadDeadline(time.Now().Add(time.Millisecond)) // a closed one may refuse it
			_, err := conn.Read(make([]byte, 1))
			closed = append(closed, !errors.Is(err, os.ErrDeadlineExceeded))
		}
		assert.Equal(t, []bool{false, false, true, false}, closed)
	})
}

func FuzzSharedPortFirstBytes(f *testing.F) {
	for _, seed := range []string{"", "P", http2Preface, "POST / HTTP/1.1\r\n", "\x16\x03\x01\x40\x00\x01", "\x16\x03\x01\x00\x04\x01\x00\x00\x00"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, first []byte) {
		onOnePort(t, func(t *testing.T, p *onePort) {
			_, _ = p.raw().Write(first) // the server may close first
			time.Sleep(3 * idleLimit)
			assert.Zero(t, p.listener.conns())
		})
	})
}
