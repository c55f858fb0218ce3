package grpc

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
)

// process is a server, which is killed with the test at the latest.
type process struct {
	pid  int
	kill func()
}

// startProcess returns when the server listens on addr.
func startProcess(t *testing.T, cmd *exec.Cmd, addr string) process {
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	require.NoError(t, cmd.Start())
	running, exited := context.WithCancel(context.Background())
	go func() {
		_ = cmd.Wait() // it is killed
		exited()
	}()
	p := process{cmd.Process.Pid, func() {
		_ = cmd.Process.Kill()
		<-running.Done()
	}}
	t.Cleanup(func() {
		p.kill()
		if t.Failed() {
			t.Logf("output of the server at %s:\n%s", addr, &out)
		}
	})
	require.Eventually(t, func() bool {
		conn, err := net.Dial("tcp", addr)
		return err == nil && conn.Close() == nil || running.Err() != nil
	}, 3*time.Minute, 10*time.Millisecond, "nothing listens on %s", addr)
	require.NoError(t, running.Err(), "the server has exited")
	return p
}

// freePorts returns n different ports that nothing listens on.
func freePorts(t *testing.T, n int) (ports []int) {
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		defer l.Close()
		ports = append(ports, l.Addr().(*net.TCPAddr).Port)
	}
	return ports
}

func loopback(port int) string { return fmt.Sprint("127.0.0.1:", port) }

// server is what clients need of a running PocketMQ or RocketMQ.
type server struct {
	endpoint    string
	nameServers []string
	account     acl.Credentials
	admin       *pocketmq.Admin
}

func (s *server) startAdmin(t *testing.T) {
	var err error
	s.admin, err = pocketmq.NewAdmin(pocketmq.AdminConfig{NameServers: s.nameServers, Transport: pocketmq.TCP("127.0.0.1"), Credentials: s.account, Timeout: time.Minute})
	require.NoError(t, err)
	require.NoError(t, s.admin.Start(context.Background()))
	t.Cleanup(func() { require.NoError(t, s.admin.Close()) })
}

// apache is RocketMQ's name server, and its broker and proxy in one JVM, as in its quick start.
type apache struct {
	server
	names, broker process
	brokerAddr    string
	startBroker   func()
	startProxy    func() (endpoint string) // in cluster mode, in a JVM of its own
}

// startApache returns when the broker has registered and the proxy listens. The proxy cannot be
// bound to one address, so run it in a network namespace.
func startApache(t *testing.T, account acl.Credentials, jvm []string, brokerSettings ...string) *apache {
	home, ports := t.TempDir(), freePorts(t, 5)
	a := &apache{server: server{endpoint: loopback(ports[1]), nameServers: []string{loopback(ports[0])}, account: account}, brokerAddr: loopback(ports[2])}
	broker := append([]string{
		"brokerClusterName=DefaultCluster", "brokerName=broker-a", "brokerIP1=127.0.0.1", "brokerIP2=127.0.0.1", "bindAddress=127.0.0.1", "namesrvAddr=" + a.nameServers[0],
		fmt.Sprint("listenPort=", ports[2]), fmt.Sprint("haListenPort=", ports[3]), "storePathRootDir=" + filepath.Join(home, "store"), "diskMaxUsedSpaceRatio=99",
	}, brokerSettings...)
	auth := ""
	if account.AccessKey != "" {
		broker = append(broker, "authenticationEnabled=true", "authenticationMetadataProvider=org.apache.rocketmq.auth.authentication.provider.LocalAuthenticationMetadataProvider",
			fmt.Sprintf(`initAuthenticationUser={"username":%q,"password":%q}`, account.AccessKey, secretKey),
			fmt.Sprintf(`innerClientAuthenticationCredentials={"accessKey":%q,"secretKey":%q}`, account.AccessKey, secretKey))
		auth = `, "authenticationEnabled": true, "authenticationMetadataProvider": "org.apache.rocketmq.proxy.auth.ProxyAuthenticationMetadataProvider"`
	}
	for name, text := range map[string]string{
		"namesrv.conf": fmt.Sprintf("listenPort=%d\nbindAddress=127.0.0.1", ports[0]),
		"broker.conf":  strings.Join(broker, "\n"),
		"proxy.json": fmt.Sprintf(`{"rocketMQClusterName": "DefaultCluster", "proxyMode": "local", "namesrvAddr": %q, "localServeAddr": "127.0.0.1", "remotingAccessAddr": "127.0.0.1",
			"grpcServerPort": %d, "remotingListenPort": %d, "brokerConfigPath": %q%s}`, a.nameServers[0], ports[1], ports[4], filepath.Join(home, "broker.conf"), auth),
	} {
		require.NoError(t, os.WriteFile(filepath.Join(home, name), []byte(text+"\n"), 0o600))
	}
	start := func(addr string, args ...string) process {
		return startProcess(t, inHome(home, slices.Concat(java(t, filepath.Join(*installed, "apache"), home), jvm, []string{
			"-Drocketmq.home.dir=" + home, "--add-opens=java.base/java.nio=ALL-UNNAMED", "--add-opens=java.base/jdk.internal.ref=ALL-UNNAMED",
		}, args)), addr)
	}
	a.names = start(a.nameServers[0], "org.apache.rocketmq.namesrv.NamesrvStartup", "-c", "namesrv.conf")
	a.startAdmin(t)
	a.startBroker = func() {
		a.broker = start(a.endpoint, "org.apache.rocketmq.proxy.ProxyStartup", "-pc", filepath.Join(home, "proxy.json"))
	}
	a.startProxy = func() string {
		// A cold proxy may time out when it creates this topic, and then exits.
		require.NoError(t, a.admin.CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "DefaultHeartBeatSyncerTopic", ReadQueues: 1}))
		ports := freePorts(t, 2)
		require.NoError(t, os.WriteFile(filepath.Join(home, "cluster.json"), fmt.Appendf(nil, `{"rocketMQClusterName": "DefaultCluster", "proxyMode": "cluster", "namesrvAddr": %q,
			"localServeAddr": "127.0.0.1", "remotingAccessAddr": "127.0.0.1", "grpcServerPort": %d, "remotingListenPort": %d}`, a.nameServers[0], ports[0], ports[1]), 0o600))
		start(loopback(ports[0]), "org.apache.rocketmq.proxy.ProxyStartup", "-pc", filepath.Join(home, "cluster.json"))
		return loopback(ports[0])
	}
	a.startBroker()
	require.Eventually(t, func() bool {
		_, err := a.admin.Route(t.Context(), "TBW102")
		return err == nil
	}, time.Minute, 10*time.Millisecond)
	return a
}
