package main

import (
	"bufio"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/cli/command"
)

func TestServeResetsAtTheSameAddresses(t *testing.T) {
	for _, more := range []string{"", " -advertise 127.0.0.1", " -flush sync", " -min-free 1M"} {
		s := runUntilReady(t, nil, append(split("serve -http 127.0.0.1:0 -http-write -grpc 127.0.0.1:0 -topic T"+more), freePorts...)...)
		post := func(path, body string) {
			resp, err := http.Post("http://"+s.addr(3)+"/api/"+path, "application/json", strings.NewReader(body))
			require.NoError(t, err)
			require.NoError(t, resp.Body.Close())
			require.Equal(t, http.StatusOK, resp.StatusCode, path+more)
		}
		post("topics/T/messages", `{"body": "old"}`)
		post("links/cut", `{"from": "*", "to": "broker-a"}`)
		assert.NotEqual(t, command.ExitClean, call(t, "", "topic", "create", "U", "-n", s.addr(0)).code)
		post("reset", "")
		post("topics/T/messages", `{"body": "new"}`)
		assert.Equal(t, "new\n", call(t, "", "consume", "T", "--body", "-n", s.addr(0)).out)
		assert.Equal(t, pb.Code_OK, queryRoute(t, s.addr(2), "created"))
		_, overview := fetch(t, s, "GET", "/api/overview", "")
		assert.Contains(t, overview, s.addr(1))
		s.stop()
	}
}

func TestServeExitsWithStandardInput(t *testing.T) {
	exe, err := os.Executable()
	require.NoError(t, err)
	tmp := t.TempDir()
	cmd := exec.CommandContext(t.Context(), exe, append(split("serve -exit-with-stdin -log info"), freePorts...)...)
	cmd.Env = append(os.Environ(), asProgram+"=1", "TMPDIR="+tmp, "TMP="+tmp)
	in, err := cmd.StdinPipe()
	require.NoError(t, err)
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	cmd.Stderr = cmd.Stdout
	require.NoError(t, cmd.Start())
	for lines := bufio.NewScanner(out); !strings.HasPrefix(lines.Text(), "broker broker-a"); {
		require.True(t, lines.Scan())
	}
	require.NoError(t, out.Close()) // a parent that is killed closes all its pipes
	require.NoError(t, in.Close())
	require.NoError(t, cmd.Wait())
	left, err := os.ReadDir(tmp)
	require.NoError(t, err)
	assert.Empty(t, left)
}
