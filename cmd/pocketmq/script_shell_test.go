//go:build unix

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/cli/command"
)

const quickStartPackage = "org.apache.rocketmq.example.quickstart."

// argumentsOf runs a script of the image in a shell, and returns the arguments that it gives to pocketmq.
func argumentsOf(t *testing.T, shell, script string, args ...string) []string {
	t.Helper()
	if _, err := exec.LookPath(shell); err != nil {
		t.Skip(err)
	}
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "pocketmq"), []byte("#!/bin/sh\necho \"$@\" >\"$0.args\"\n"), 0o700))
	cmd := exec.CommandContext(t.Context(), shell, append([]string{"image/" + script}, args...)...)
	cmd.Env = []string{"PATH=" + dir + ":" + os.Getenv("PATH"), "ROCKETMQ_HOME=" + dir}
	output, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", output)
	line, err := os.ReadFile(filepath.Join(dir, "pocketmq.args"))
	require.NoError(t, err)
	return strings.Fields(string(line))
}

// BusyBox's programs, such as timeout, run their own shell for the name sh.
func TestScriptsRunInAPOSIXShell(t *testing.T) {
	for _, c := range []struct{ script, args, want string }{
		{"tools.sh", "org.apache.rocketmq.tools.command.MQAdminStartup clusterList", "^mqadmin clusterList$"},
		{"tools.sh", quickStartPackage + "Producer", " --tag TagA$"},
		{"tools.sh", quickStartPackage + "Consumer --count 1", " --follow --count 1$"},
		{"entrypoint", "-log info", "^serve .* -dir /data -log info$"},
	} {
		assert.Regexp(t, c.want, strings.Join(argumentsOf(t, "dash", c.script, strings.Fields(c.args)...), " "))
	}
}

func TestTheQuickStartReadsItsJavaOptions(t *testing.T) {
	ns := startScript(t, "mqnamesrv", tlsOptions(t, "tls.server.mode=enforcing"), "", `address (\S+)\n$`).addr
	startMQBroker(t, tlsOptions(t, "tls.server.mode=enforcing"), "pocketmq.topics=TopicTest:1", "-n", ns)
	vars := map[string]string{"NAMESRV_ADDR": "127.0.0.1:1", "JAVA_OPT": "-Dtls.enable=true -Drocketmq.client.name=a -Drocketmq.namesrv.addr=" + ns}

	code, output := runScript(t, vars, argumentsOf(t, "bash", "tools.sh", quickStartPackage+"Producer")...)
	assert.Equal(t, command.ExitClean, code, output)
	assert.Equal(t, 1000, strings.Count(output, "SendResult [sendStatus=SEND_OK, "))
	assert.Contains(t, output, "JAVA_OPT: ignoring -Drocketmq.client.name\n")

	code, output = runScript(t, vars, argumentsOf(t, "bash", "tools.sh", quickStartPackage+"Consumer", "--count", "1")...)
	assert.Equal(t, command.ExitClean, code, output)
	assert.Regexp(t, `\nReceive New Messages: .*Hello RocketMQ 0\n`, output)
}
