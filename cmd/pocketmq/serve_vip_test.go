package main

import (
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/cli/command"
	"github.com/pocketmq/pocketmq/protocol"
)

// freeRun returns n free addresses whose ports are 2 apart. They are outside the ranges from which
// servers and outgoing connections choose.
func freeRun(t *testing.T, n int) (addrs []string) {
	for first := 0; len(addrs) < n; {
		if len(addrs) == 0 {
			first = 12_000 + rand.IntN(7_000)
		}
		ln, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", first+2*len(addrs)))
		if err != nil {
			addrs = nil
			continue
		}
		addrs = append(addrs, ln.Addr().String())
		require.NoError(t, ln.Close())
	}
	return addrs
}

// brokerAt returns the name of the broker at addr, or "".
func brokerAt(t *testing.T, addr string) string {
	conn, err := pocketmq.TCP("").DialBroker(t.Context(), protocol.Dial{Addr: addr})
	if err != nil {
		return ""
	}
	defer conn.Close()
	resp, err := protocol.Call(t.Context(), protocol.FromBrokerConn(conn), &protocol.GetBrokerConfigRequest{})
	require.NoError(t, err)
	return resp.Settings["brokerName"]
}

func TestServeOpensVIPChannelsOnlyOnPortsThatNoServerNeeds(t *testing.T) {
	at := freeRun(t, 7)
	p := start(t, "1", "serve", "-namesrv", at[0], "-group", "a@"+at[1], "-group", "c@"+at[4], "-group", "b@"+at[3], "-group", "d@"+at[6], "-http", at[5])
	for _, server := range []string{"namesrv", "broker a 0", "broker c 0", "broker b 0", "broker d 0", "http"} {
		p.ready(server)
	}
	for addr, want := range map[string]string{at[1]: "a", at[2]: "b", at[3]: "b", at[4]: "c", at[6]: "d"} {
		assert.Equal(t, want, brokerAt(t, addr), addr)
	}
	assert.Equal(t, command.ExitClean, p.end(os.Interrupt))
	assert.Regexp(t, `no VIP channel.*node=a/0.*`+at[0], p.errs.String())

	p = start(t, "1", "serve", "-namesrv", at[0], "-group", "a@"+at[2], "-vip=false")
	p.ready("namesrv")
	p.ready("broker a 0")
	assert.Empty(t, brokerAt(t, at[1]))
	assert.Equal(t, command.ExitClean, p.end(os.Interrupt))
}
