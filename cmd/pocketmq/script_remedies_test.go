package main

import (
	"context"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/cli"
	"github.com/pocketmq/pocketmq/internal/cli/command"
)

// outputUntil runs a server until it prints want, and returns its output.
func outputUntil(t *testing.T, want string, vars map[string]string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	lines := make(lineWriter)
	go func() {
		defer close(lines)
		cli.Run(ctx, &command.Env{Out: lines, Err: lines, Vars: vars}, args)
	}()
	var output strings.Builder
	for line := range lines {
		output.WriteString(line)
		if strings.Contains(line, want) {
			cancel()
		}
	}
	assert.Contains(t, output.String(), want)
	return output.String()
}

func TestScriptsAdviseTheirOwnTLSOptions(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ server, client, want string }{
		"enforcing": {"tls.server.mode=enforcing", "", "add -Dtls.enable=true to JAVA_OPT"},
		"disabled":  {"tls.server.mode=disabled", "-Dtls.enable=true", "remove -Dtls.enable=true"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ns := startScript(t, "mqnamesrv", tlsOptions(t, c.server), "", `address (\S+)\n$`).addr
			vars := map[string]string{"HOME": t.TempDir(), "NAMESRV_ADDR": ns, "JAVA_OPT": c.client}
			file := configFile(t, "bindAddress=127.0.0.1 listenPort=0 brokerIP1=127.0.0.1")
			_, ofAdmin := runScript(t, vars, "mqadmin", "clusterList")
			ofBroker := outputUntil(t, "-Dtls.enable", vars, "mqbroker", "-c", file)
			assert.Contains(t, ofAdmin, c.want)
			assert.NotRegexp(t, `--tls|DialTLS|TLSEnforcing|TLSDisabled`, ofAdmin+ofBroker)
		})
	}
}

func TestAnUnwritableLogDirectoryHasARemedy(t *testing.T) {
	t.Parallel()
	home := rocketMQHome(t, map[string]string{"logs/rocketmqlogs": "a file stops root too"})
	ns := startScript(t, "mqnamesrv", map[string]string{"HOME": home}, "", `address (\S+)\n$`)
	assert.Contains(t, ns.stop(), "run the container as the user that owns "+filepath.Join(home, "logs"))
}

func TestMQAdminAsksForPermissionsAsNumbers(t *testing.T) {
	t.Parallel()
	code, output := runScript(t, nil, "mqadmin", "updateTopic", "-t", "orders", "-p", "9")
	require.Equal(t, command.ExitUsage, code)
	assert.Contains(t, output, "want rw, r or w, or RocketMQ's 6, 4 or 2")
}
