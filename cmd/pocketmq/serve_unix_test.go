//go:build unix

package main

import (
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/cli/command"
)

func limitOpenFiles() error {
	return syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: 128, Max: 128})
}

func TestServeStoresWhileClientsHoldMoreConnectionsThanItHasFiles(t *testing.T) {
	p := start(t, "few files", append([]string{"serve", "-topic", "T:1"}, freePorts...)...)
	nameServer, broker := p.ready("namesrv"), p.ready("broker broker-a 0")
	producer, err := pocketmq.NewProducer(pocketmq.ProducerConfig{
		NameServers: []string{nameServer}, Transport: pocketmq.TCP(""), CompressOver: -1, SendTimeout: time.Minute,
	})
	require.NoError(t, err)
	require.NoError(t, producer.Start(t.Context()))
	defer producer.Close()
	for range 100 {
		for _, addr := range []string{nameServer, broker} {
			conn, err := net.Dial("tcp", addr)
			require.NoError(t, err)
			defer conn.Close()
		}
	}
	for range 6 { // more than one log file
		_, err := producer.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: make([]byte, 1<<20)})
		require.NoError(t, err)
	}
	assert.Equal(t, command.ExitClean, p.end(os.Interrupt))
	assert.NotContains(t, p.errs.String(), "too many open files")
}
