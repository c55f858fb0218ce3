package oneport

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
)

// Build builds the command. The working directory is within the repository.
func Build(t *testing.T) (program string) {
	t.Helper()
	root := "."
	for range 3 {
		if _, err := os.Stat(root + "/cmd/pocketmq"); err != nil {
			root += "/.."
		}
	}
	program = filepath.Join(t.TempDir(), "pocketmq.exe")
	out, err := exec.CommandContext(t.Context(), "go", "build", "-C", root, "-o", program, "./cmd/pocketmq").CombinedOutput()
	require.NoError(t, err, "%s", out)
	return program
}

// Serve starts the command with further flags, forwards a new port to it, and then supplies that
// port's address. The test's cleanup also calls stop.
func Serve(t *testing.T, program string, flags ...string) (outer string, stop func()) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "address")
	cmd := exec.Command(program,
		append([]string{"serve", "-listen", "127.0.0.1:0", "-advertise-file", file, "-min-free", "0", "-exit-with-stdin"}, flags...)...)
	cmd.Stderr = t.Output()
	in, err := cmd.StdinPipe()
	require.NoError(t, err)
	pipe, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	stop = sync.OnceFunc(func() {
		assert.NoError(t, in.Close())
		assert.NoError(t, cmd.Wait())
	})
	t.Cleanup(stop)

	out, inner := bufio.NewReader(pipe), ""
	_, err = fmt.Fscanf(out, "listen %s waiting\n", &inner)
	require.NoError(t, err)
	outer = testenv.Forward(t, inner)
	require.NoError(t, os.WriteFile(file, []byte(strings.Replace(outer, "127.0.0.1", "localhost", 1)+"\n"), 0o600))
	for _, server := range []string{"namesrv", "broker broker-a 0", "grpc"} {
		line, err := out.ReadString('\n')
		require.NoError(t, err)
		require.Equal(t, server+" "+outer+" ready\n", line)
	}
	return outer, stop
}
