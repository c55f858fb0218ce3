package grpc

import (
	"context"
	"fmt"
	"os/exec"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/interop/internal/oneport"
)

// TestOnePort has each SDK read a remoting client's message and its own through a forwarded port.
// By default the SDKs for Go and Java use TLS and the others do not, which -tls confirms.
func TestOnePort(t *testing.T) {
	needInstalled(t)
	program := oneport.Build(t)
	for sdk, mode := range map[string]string{"Go": "enforcing", "Java": "enforcing", "Python": "disabled", "Node": "disabled"} {
		t.Run(sdk, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			addr, _ := oneport.Serve(t, program, "-topic", "T:1", "-tls", mode)
			r := &sdkRun{T: t, ctx: ctx, driver: startDriver(t, sdk), name: "T", server: server{endpoint: addr}}
			send := []string{"send", "-n", addr, "T", "remoting"}
			if mode == "enforcing" {
				send = append(send, "--tls-insecure")
			}
			out, err := exec.CommandContext(ctx, program, send...).CombinedOutput()
			require.NoError(t, err, "%s", out)
			r.producer().send("grpc")
			if assert.ElementsMatch(t, []string{"remoting", "grpc"}, column(r.simple().drain(2), "body")) {
				fmt.Printf("interop: gRPC %s SDK: one port, TLS %s: ok, 2 delivered\n", sdk, mode)
			}
		})
	}
}
