package main

import (
	"crypto/tls"
	"path/filepath"
	"testing"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/cli/command"
)

func TestMQProxyWarnsOfServersThatItCannotUse(t *testing.T) {
	t.Parallel()
	file := configFile(t, `{"grpcServerPort":0,"remotingListenPort":0}`)
	t.Run("no name server", func(t *testing.T) {
		t.Parallel()
		outputUntil(t, "check -n or NAMESRV_ADDR", nil, "mqproxy", "-pc", file, "-n", "127.0.0.1:1")
	})
	t.Run("access control", func(t *testing.T) {
		t.Parallel()
		ns := startMQNameServer(t)
		root := rocketMQHome(t, map[string]string{"conf/plain_acl.yml": "accounts:\n- {accessKey: rocketmq2, secretKey: '12345678', admin: true}\n"})
		startMQBroker(t, map[string]string{"HOME": t.TempDir(), "ROCKETMQ_HOME": root}, "aclEnable=true", "-n", ns)
		outputUntil(t, "use mqbroker --enable-proxy", nil, "mqproxy", "-pc", file, "-n", ns)
	})
}

func TestMQProxyConnectsWithTLS(t *testing.T) {
	t.Parallel()
	const enforcing = mutualTLS + " tls.server.mode=enforcing"
	ns := startScript(t, "mqnamesrv", tlsOptions(t, enforcing), "", `address (\S+)\n$`).addr
	startMQBroker(t, tlsOptions(t, enforcing), "pocketmq.topics=orders:1", "-n", ns)
	vars := tlsOptions(t, "tls.test.mode.enable=false tls.client.certPath=DIR/cert.pem tls.client.keyPath=DIR/plain.key")
	ports, _ := startProxy(t, vars["JAVA_OPT"]+" -Dtls.enable=true", "", "mqproxy", "-n", ns)
	assert.Equal(t, pb.Code_OK, routeStatus(t, "127.0.0.1:"+ports[0], "orders"))
}

func TestEachProxyPresentsTheCertificateOfItsFile(t *testing.T) {
	t.Parallel()
	const members = `tlsTestModeEnable:false,tlsCertPath:"testdata/tls/cert.pem",tlsKeyPath:"testdata/tls/aes.key",tlsKeyPassword:"123456"`
	want, err := tls.LoadX509KeyPair("testdata/tls/cert.pem", "testdata/tls/plain.key")
	require.NoError(t, err)
	keys := configFile(t, "bindAddress=127.0.0.1 listenPort=0 brokerIP1=127.0.0.1")
	for _, args := range [][]string{{"mqproxy"}, {"mqbroker", "--enable-proxy", "-c", keys}} {
		ports, _ := startProxy(t, "", members, append(args, "-n", startMQNameServer(t))...)
		for _, port := range ports {
			conn, err := tls.Dial("tcp", "127.0.0.1:"+port, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"}})
			require.NoError(t, err)
			assert.True(t, want.Leaf.Equal(conn.ConnectionState().PeerCertificates[0]), args)
			require.NoError(t, conn.Close())
		}
	}
}

func TestAProxyWarnsOfACertificateThatItDoesNotUse(t *testing.T) {
	t.Parallel()
	for content, want := range map[string]string{
		`{tlsCertPath:"a.pem"}`:     "set tlsTestModeEnable to false",
		`{tlsTestModeEnable:false}`: "rocketmq.crt",
	} {
		code, output := runScript(t, nil, "mqbroker", "--enable-proxy", "-p", "-pc", configFile(t, content))
		assert.Equal(t, command.ExitClean, code, output)
		assert.Contains(t, output, want)
	}
}

// A fixture may publish only this port.
func TestTheSecondPortOfAProxyWithABrokerServesRemotingClients(t *testing.T) {
	t.Parallel()
	ns, ctx := startMQNameServer(t), t.Context()
	startMQBroker(t, map[string]string{"HOME": t.TempDir()}, "brokerName=broker-b pocketmq.topics=orders:1,foreign:1", "-n", ns)
	keys := configFile(t, "bindAddress=127.0.0.1 listenPort=0 brokerIP1=127.0.0.1 pocketmq.topics=orders:1")
	ports, _ := startProxy(t, "", `remotingAccessAddr:"127.0.0.1"`, "mqproxy", "-pm", "local", "-bc", keys, "-n", "127.0.0.1:1;"+ns)
	second := "127.0.0.1:" + ports[1]

	route, err := adminAt(t, second).Route(ctx, "orders")
	require.NoError(t, err)
	assert.Equal(t, []pocketmq.BrokerData{{Cluster: "DefaultCluster", BrokerName: "broker-a", Addrs: map[int64]string{0: second}}}, route.Brokers)
	assert.Len(t, route.Queues, 1)
	_, err = adminAt(t, second).Route(ctx, "foreign")
	assert.ErrorIs(t, err, pocketmq.ErrNoRoute)
	_, err = adminAt(t, second).Topics(ctx)
	assert.ErrorIs(t, err, pocketmq.ErrNotSupported)

	for _, topic := range []string{"orders", "new"} {
		_, err = producerAt(t, second).Send(ctx, &pocketmq.Message{Topic: topic, Body: []byte("paid")})
		require.NoError(t, err)
	}
	assert.EqualValues(t, 1, stored(t, ns, "orders"))
	assert.Equal(t, pb.Code_OK, routeStatus(t, second, "orders"))
}

func TestTheSecondPortChecksAccess(t *testing.T) {
	t.Parallel()
	root := rocketMQHome(t, map[string]string{"acl.yml": "accounts:\n- {accessKey: rocketmq2, secretKey: '12345678', admin: true}\n"})
	keys := configFile(t, "bindAddress=127.0.0.1 listenPort=0 brokerIP1=127.0.0.1 pocketmq.topics=orders:1 aclEnable=true pocketmq.aclFile="+
		filepath.ToSlash(filepath.Join(root, "acl.yml")))
	ports, _ := startProxy(t, "", `remotingAccessAddr:"127.0.0.1"`, "mqbroker", "--enable-proxy", "-c", keys, "-n", startMQNameServer(t))
	send := []string{"send", "orders", "paid", "-n", "127.0.0.1:" + ports[1]}

	code, output := runScript(t, nil, send...)
	assert.Equal(t, command.ExitFailure, code, output)
	assert.Contains(t, output, "ACCESS_DENIED")
	code, output = runScript(t, map[string]string{"POCKETMQ_ACCESS_KEY": "rocketmq2", "POCKETMQ_SECRET_KEY": "12345678"}, send...)
	assert.Equal(t, command.ExitClean, code, output)
}

func TestAProxyWarnsOfAnAddressThatClientsCannotDial(t *testing.T) {
	t.Parallel()
	code, output := runScript(t, nil, "mqbroker", "--enable-proxy", "-p", "-pc", configFile(t, `{remotingAccessAddr:"0.0.0.0"}`))
	assert.Equal(t, command.ExitClean, code, output)
	assert.Contains(t, output, "ignoring remotingAccessAddr, which must be the IP address or host name")
}
