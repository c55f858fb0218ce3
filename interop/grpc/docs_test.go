package grpc

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/grpcproxy/grpctest"
	"github.com/pocketmq/pocketmq/mqtest"
)

// manual returns the code block of docs/grpc.md that begins with prefix.
func manual(t *testing.T, language, prefix string) string {
	page, err := os.ReadFile("../../docs/grpc.md")
	require.NoError(t, err)
	block := regexp.MustCompile("(?s)```" + language + "\n(" + regexp.QuoteMeta(prefix) + ".*?)```").FindSubmatch(page)
	require.NotNil(t, block, prefix)
	return string(block[1])
}

// goRun passes one source file to the go command, with the SDK's log in a temporary directory.
func goRun(t *testing.T, command, name, source string) string {
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(source), 0o600))
	cmd := exec.CommandContext(t.Context(), "go", command, filepath.Join(dir, name))
	cmd.Env = append(os.Environ(), "rocketmq.client.logRoot="+dir)
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
	return string(out)
}

// It is not parallel, because the compiler would starve the scenarios.
func TestTheManualsGoCodeRuns(t *testing.T) {
	endpoint := grpctest.Endpoint(t, mqtest.Run(t, pocketmq.ClusterConfig{}))
	assert.Equal(t, "order 1\n", goRun(t, "run", "main.go", strings.Replace(manual(t, "go", "package main"), "127.0.0.1:8081", endpoint, 1)))
	goRun(t, "test", "orders_test.go", `package orders
import (
	"testing"
	rmq "github.com/apache/rocketmq-clients/golang/v5"
	"github.com/apache/rocketmq-clients/golang/v5/credentials"
	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/grpcproxy/grpctest"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/stretchr/testify/require"
)
`+manual(t, "go", "func TestOrders"))
}
