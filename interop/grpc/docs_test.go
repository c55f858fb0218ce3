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

// It is not parallel, because the compiler would starve the scenarios.
func TestTheManualsGoCodeRuns(t *testing.T) {
	endpoint, dir := grpctest.Endpoint(t, mqtest.Run(t, pocketmq.ClusterConfig{})), t.TempDir()
	args := []string{"test", "-vet=off", "-ldflags=-s -w", "-v"}
	for name, source := range map[string]string{
		"main.go": strings.Replace(manual(t, "go", "package main"), "127.0.0.1:8081", endpoint, 1),
		"main_test.go": `package main
import (
	"testing"
	rmq "github.com/apache/rocketmq-clients/golang/v5"
	"github.com/apache/rocketmq-clients/golang/v5/credentials"
	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/grpcproxy/grpctest"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/stretchr/testify/require"
)
func TestProgram(*testing.T) { main() }
` + manual(t, "go", "func TestOrders"),
	} {
		args = append(args, filepath.Join(dir, name))
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(source), 0o600))
	}
	out, err := exec.CommandContext(t.Context(), "go", args...).CombinedOutput() // it inherits the SDK's log directory
	require.NoError(t, err, "%s", out)
	assert.Contains(t, string(out), "\norder 1\n--- PASS: TestProgram")
	assert.Contains(t, string(out), "--- PASS: TestOrders")
}

// TestExamples runs these files.
func TestTheManualShowsTheExamples(t *testing.T) {
	for language, file := range map[string]string{"java": "java/Example.java", "python": "python/example.py"} {
		program, err := os.ReadFile(file)
		require.NoError(t, err)
		assert.Equal(t, string(program), manual(t, language, "import"))
	}
}
