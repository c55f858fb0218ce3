package grpc

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// TestBehindNginx uses the SDKs that speak plaintext by default. Without keepalive, nginx opens a connection for each call.
func TestBehindNginx(t *testing.T) {
	needInstalled(t)
	for _, sdk := range []string{"Python", "Node"} {
		for name, upstream := range map[string]string{"nginx": "", "nginx_keepalive": "keepalive 32;"} {
			t.Run(sdk+"/"+name, func(t *testing.T) {
				r := newRun(t, startDriver(t, sdk), sdkScenario{name: name}, nil)
				r.endpoint = startNginx(r, fmt.Sprintf("server %s; %s", r.endpoint, upstream))
				p, sent := r.producer(), numbered("m", 5)
				r.start("push", nil, func(fields) bool { time.Sleep(200 * time.Millisecond); return true })
				p.send(sent...)
				assert.ElementsMatch(t, sent, r.settled(len(sent)))
			})
		}
	}
}

// startNginx returns the address of a gRPC proxy for an upstream block.
func startNginx(r *sdkRun, upstream string) (addr string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(r, err)
	require.NoError(r, l.Close())

	dir := r.TempDir()
	require.NoError(r, os.WriteFile(filepath.Join(dir, "nginx.conf"), fmt.Appendf(nil, `
		daemon off; master_process off; pid nginx.pid; error_log stderr; events {}
		http {
			access_log off;
			client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
			upstream pocketmq { %s }
			server { listen %s http2; location / { grpc_pass grpc://pocketmq; } }
		}`, upstream, l.Addr()), 0o600))
	cmd := exec.Command("nginx", "-p", dir, "-c", "nginx.conf", "-e", "stderr")
	cmd.Stderr = r.Output()
	require.NoError(r, cmd.Start())
	r.Cleanup(func() {
		assert.NoError(r, cmd.Process.Signal(os.Interrupt))
		assert.NoError(r, cmd.Wait())
	})
	r.await("nginx to listen", func() bool {
		_, err := os.Stat(filepath.Join(dir, "nginx.pid"))
		return err == nil
	})
	return l.Addr().String()
}
