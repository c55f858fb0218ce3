package remoting

import (
	"context"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/pocketmq/pocketmq/internal/testutil/pipenet"
	"github.com/pocketmq/pocketmq/protocol"
)

// slowListens takes 10 ms before and after each listen.
type slowListens struct{ Network }

func (n slowListens) Listen(ctx context.Context, addr string) (net.Listener, error) {
	time.Sleep(10 * time.Millisecond)
	defer time.Sleep(10 * time.Millisecond)
	return n.Network.Listen(ctx, addr)
}

func TestAVIPChannelYieldsToABrokerThatStartsAtTheSameTime(t *testing.T) {
	for delay := time.Millisecond; delay < 60*time.Millisecond; delay += 4 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			tr := NewTransportWith("127.0.0.1", slowListens{pipenet.New()}, Options{VIPChannel: true})
			var brokers sync.WaitGroup
			for addr, after := range map[string]time.Duration{"127.0.0.1:7002": 0, "127.0.0.1:7000": delay} {
				brokers.Go(func() {
					time.Sleep(after)
					l, err := tr.ListenBroker(t.Context(), protocol.Listen{Node: addr, Addr: addr}, &fakeBroker{})
					if assert.NoError(t, err, "%v after the other", delay) {
						time.Sleep(time.Second)
						assert.NoError(t, l.Close())
					}
				})
			}
			brokers.Wait()
		})
	}
}
