package remoting

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pocketmq/pocketmq/protocol"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/semaphore"
)

func TestSetOfLastingCommands(t *testing.T) {
	var broker, names []string
	for _, r := range commandsOf(toBroker) {
		if r.has(lasting) {
			broker = append(broker, r.title())
		}
	}
	for _, r := range commandsOf(toNameServer) {
		if r.has(lasting) {
			names = append(names, r.title())
		}
	}
	slices.Sort(broker)
	slices.Sort(names)
	assert.Equal(t, []string{
		"AckMessage", "BatchAck", "ChangeInvisibleTime",
		"CleanUnusedTopics", "CloneGroupOffset", "ConsumerSendMsgBack", "CreateTopic", "CreateTopicList", "DeleteExpired", "DeleteGroup", "DeleteTopic", "EndTransaction", "NotifyMinBrokerID",
		"RecallMessage", "ResetOffset", "ResumeCheckHalfMessage", "SendMessage", "SendReply", "SetRequestMode", "UnlockQueues", "UnregisterClient", "UpdateBrokerConfig", "UpdateConsumerOffset", "UpdateGroup", "UpdateGroupList", "UpdateSubscription",
	}, broker)
	assert.Equal(t, []string{
		"AddWritePerm", "DeleteKVConfig", "DeleteTopic", "PutKVConfig", "RegisterBroker", "RegisterTopic", "UnregisterBroker", "UpdateNameServerConfig", "WipeWritePerm",
	}, names)
}

// This concerns the requests that are still unread when a client disconnects.
func TestOnlyLastingRequestsAreServedAfterDisconnect(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("other systems may discard unread data on a reset")
	}
	const rounds = 20
	var (
		mu    sync.Mutex
		done  = make(map[string]int)
		sends = make(chan int, 2+rounds)
		gone  = make(chan struct{})
		lis   *listener
	)
	note := func(what string) int {
		mu.Lock()
		defer mu.Unlock()
		done[what]++
		return done[what]
	}
	b := &fakeBroker{
		send: func(ctx context.Context, _ *protocol.SendMessageRequest) (*protocol.SendMessageResponse, error) {
			n := note("send")
			sends <- n
			switch n {
			case 1:
				<-gone
			case 2:
				<-lis.openSessions()[0].link.reader.Done() // the previous response could not be written
			}
			return &protocol.SendMessageResponse{}, nil
		},
		maximum: func(context.Context, *protocol.GetMaxOffsetRequest) (*protocol.GetMaxOffsetResponse, error) {
			note("maximum")
			return &protocol.GetMaxOffsetResponse{}, nil
		},
		pull: func(context.Context, *protocol.PullMessageRequest) (*protocol.PullMessageResponse, error) {
			note("pull")
			return &protocol.PullMessageResponse{}, nil
		},
		commit: func(context.Context, *protocol.UpdateConsumerOffsetRequest) (*protocol.UpdateConsumerOffsetResponse, error) {
			note("commit")
			return &protocol.UpdateConsumerOffsetResponse{}, nil
		},
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	lim := defaultLimits()
	lim.connServed = 1
	lis = serve(ln, ln.Addr().String(), brokerEndpoint("broker-a", b), testTable, newSecurity(Options{}), lim)
	defer func() { assert.NoError(t, lis.Close()) }()
	conn, err := net.Dial("tcp", ln.Addr().String())
	require.NoError(t, err)
	send := sendMessage().request(&protocol.SendMessageRequest{Topic: "T", Body: make([]byte, 100)})
	oneway := sendMessage().request(&protocol.SendMessageRequest{Topic: "T", Body: make([]byte, 100), Oneway: true})
	maximum := commandOf[*protocol.GetMaxOffsetRequest]().request(&protocol.GetMaxOffsetRequest{Topic: "T"})
	frames := []*Frame{maximum, send, maximum, send}
	for range rounds {
		frames = append(frames,
			maximum, pullMessage().request(&protocol.PullMessageRequest{Group: "G", Topic: "T"}), oneway,
			commandOf[*protocol.UpdateConsumerOffsetRequest]().request(&protocol.UpdateConsumerOffsetRequest{Group: "G", Topic: "T"}))
	}
	var all []byte
	for _, f := range frames {
		all, err = f.Append(all)
		require.NoError(t, err)
	}
	_, err = conn.Write(all)
	require.NoError(t, err)
	_, err = conn.(*net.TCPConn).Read(make([]byte, 1)) // the unread rest of the first response turns the close into a reset
	require.NoError(t, err)
	require.Equal(t, 1, <-sends)
	require.NoError(t, conn.Close())
	close(gone)
	late := time.After(20 * time.Second)
	for n := 2; n <= 2+rounds; n++ {
		select {
		case <-sends:
		case <-late:
			require.FailNow(t, "sends that were not served", "%d of %d", n, 2+rounds)
		}
	}
	require.Eventually(t, func() bool { return len(lis.openSessions()) == 0 }, 20*time.Second, time.Millisecond)
	assert.Equal(t, rounds, done["commit"])
	assert.Zero(t, done["pull"])
	assert.LessOrEqual(t, done["maximum"], 2, "those read before a response failed to be written")
}

// The budget for responses being built is per server, not per client.
func TestResponsesAreCountedBeforeTheyAreBuilt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size, clients = 4 << 20, 20
		record := make([]byte, size)
		record[1] = size >> 16
		var reading, most, read atomic.Int64
		lis, raw := limited(t, &fakeBroker{pull: func(ctx context.Context, _ *protocol.PullMessageRequest) (*protocol.PullMessageResponse, error) {
			if err := protocol.ReserveAnswer(ctx, size); err != nil {
				return nil, err
			}
			most.Store(max(most.Load(), reading.Add(1)))
			defer reading.Add(-1)
			read.Add(1)
			time.Sleep(time.Second) // a slow disk
			return &protocol.PullMessageResponse{Records: [][]byte{record}}, nil
		}}, func(l *limits) { l.making, l.responses = 3*size, clients*4*size })
		pulls := manyOf(pullMessage().request(&protocol.PullMessageRequest{Group: "G", Topic: "T"}), 50)
		var conns []net.Conn
		for range clients {
			conn := raw()
			conns = append(conns, conn)
			write(t, conn, pulls...)
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		assert.EqualValues(t, 3, most.Load())
		assert.LessOrEqual(t, read.Load(), int64(clients*(2+readsPerConn)), "per connection: responses being written, queued, and waiting for room")
		assert.LessOrEqual(t, lis.responses.bytes.Load(), int64(clients*4*(size+100)))
		require.True(t, lis.making.TryAcquire(3*size), "queued responses no longer count as being built")
		lis.making.Release(3 * size)
		for range pulls { // a client that reads gets all responses
			f, err := Read(conns[0])
			require.NoError(t, err)
			require.Len(t, f.Body, size)
		}
		for _, conn := range conns {
			require.NoError(t, conn.Close())
		}
		synctest.Wait()
		assert.Empty(t, lis.openSessions())
		assert.True(t, lis.making.TryAcquire(3*size), "the whole budget is released")
		require.NoError(t, lis.Close())
	})
}

// The end of a link wakes its waiters before it reaches the contexts derived from it.
func TestNoResponseIsBuiltForALinkThatHasJustEnded(t *testing.T) {
	conn, _ := net.Pipe()
	defer conn.Close()
	l := newLink(conn, time.Minute)
	l.reads, l.reader = make(chan struct{}, 1), t.Context()
	l.cancel()
	making := semaphore.NewWeighted(100)
	assert.ErrorIs(t, (&reservation{link: l, making: making, most: 100}).Reserve(l.reader, 10), context.Canceled)
	assert.True(t, making.TryAcquire(100))
	assert.Empty(t, l.reads)
}

// worst returns the most bytes that a server holds per connection and in shared pools.
// It excludes the topics, groups and messages that clients create, and listings of
// them. Uncollected garbage may add as much again.
func (l limits) worst() (each, shared int64) {
	each = 3*piece + readBuffer + 2*maxSpare + freeBacklog + int64(l.ownHeld)*smallFrame + int64(3+1+l.ownHeld)*goroutineBytes +
		int64(l.ownServed)*smallMade + registeredOwn
	shared = int64(l.served)*(piece+smallMade) + l.large + int64(l.held)*smallFrame + l.heldBytes + int64(l.decoders)*mostMade + l.made +
		int64(l.peerCalls)*2*maxBodyText + l.responses + 2*l.making + int64(l.served+l.held)*goroutineBytes + registeredShared + brokerHeld
	return each, shared
}

func TestDocsStateServerMemoryLimit(t *testing.T) {
	readme, err := os.ReadFile("../docs/internals/limits.md")
	require.NoError(t, err)
	says := func(what string) { assert.True(t, strings.Contains(string(readme), what), what) }
	l := defaultLimits()
	each, shared := l.worst()
	says(fmt.Sprintf("%.1f GiB that all connections share", float64(shared)/(1<<30)))
	says(fmt.Sprintf("%d KiB for each connection", each>>10))
	whole := (int64(l.conns)*each + shared + 1<<30 - 1) >> 30
	says(fmt.Sprintf("a server holds at most %d GiB", whole))
}

// A client's unread responses limit how many of its requests are served.
func TestServerStopsReadingClientThatReadsNoResponses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const asked, most = 10_000, 4000
		var served atomic.Int64
		lis, raw := limited(t, &fakeBroker{maximum: func(context.Context, *protocol.GetMaxOffsetRequest) (*protocol.GetMaxOffsetResponse, error) {
			served.Add(1)
			return &protocol.GetMaxOffsetResponse{}, nil
		}}, func(*limits) {})
		conn := raw()
		write(t, conn, manyOf(commandOf[*protocol.GetMaxOffsetRequest]().request(&protocol.GetMaxOffsetRequest{Topic: "T"}), asked)...)
		synctest.Wait()
		assert.Positive(t, served.Load())
		assert.Less(t, served.Load(), int64(most), "responses of maxPending bytes, twice, and those that are served")
		require.NoError(t, errors.Join(conn.Close(), lis.Close()))
	})
}
