package grpc

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	rmq "github.com/apache/rocketmq-clients/golang/v5"
	"github.com/apache/rocketmq-clients/golang/v5/credentials"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/contrib/grpcproxy"
	"github.com/pocketmq/pocketmq/mqtest"
)

// farListener reports its clients at another address than the one from which the endpoint calls brokers.
type farListener struct{ net.Listener }

type farConn struct{ net.Conn }

func (l farListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return farConn{conn}, err
}

func (farConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 9, 9, 9), Port: 1} }

// mqadmin changes the accounts. Its sendMessage is Java's remoting producer.
func TestAccountsWithMqadmin(t *testing.T) {
	needInstalled(t)
	s := &scenario{T: t, ctx: t.Context(), longPoll: 20 * time.Second, account: credentials.SessionCredentials{AccessKey: "bob", AccessSecret: "hunter2"}}
	cfg := pocketmq.ClusterConfig{Dir: t.TempDir(), Transport: pocketmq.TCP("127.0.0.1"), ACL: new(acl.Config), Topics: map[string]int{"T": 1},
		Groups: []pocketmq.BrokerGroup{{Name: "broker-a", Slaves: 2, Config: pocketmq.BrokerConfig{Failover: true, Replication: pocketmq.SyncReplication}}}}
	s.Cluster = mqtest.Run(t, cfg)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	endpoint, err := grpcproxy.Start(s.ctx, s.Cluster, grpcproxy.Config{Listener: farListener{listener}})
	require.NoError(t, err)
	s.endpoint = endpoint.Addr()
	require.NoError(t, s.Admin().CreateAccount(s.ctx, pocketmq.AccountConfig{Name: "root", SecretKey: acl.NewSecret("hunter1"), Admin: true}))

	home, secrets := t.TempDir(), map[string]string{"root": "hunter1", "bob": "hunter2"}
	require.NoError(t, os.Mkdir(filepath.Join(home, "conf"), 0o700))
	mqadmin := func(account, line, want string) {
		t.Helper()
		require.NoError(t, os.WriteFile(filepath.Join(home, "conf", "tools.yml"), fmt.Appendf(nil, "accessKey: %s\nsecretKey: %s\n", account, secrets[account]), 0o600))
		if !strings.HasPrefix(line, "sendMessage") {
			line += " -c DefaultCluster"
		}
		out, _ := inHome(home, slices.Concat(java(t, filepath.Join(*installed, "apache"), home), quickJVM, // its exit code shows no failure
			[]string{"-Drocketmq.home.dir=" + home, "org.apache.rocketmq.tools.command.MQAdminStartup"}, strings.Fields(line), []string{"-n", s.NameServerAddrs()[0]})).CombinedOutput()
		require.Regexp(t, want, string(out), line)
		assert.NotContains(t, string(out), "hunter", line)
	}
	const everywhere, send = `(?s)(success.*){3}`, "sendMessage -t T -p x"

	mqadmin("root", "createUser -u bob -p hunter2", everywhere)
	mqadmin("root", "createUser -u bob -p hunter2", "CODE: 16 .*already exists")
	mqadmin("root", "createAcl -s User:bob -r Topic:T,Group:G -a Pub,Sub -d Allow -i 127.9.0.0/16", everywhere)
	p, c := s.producer("T"), s.simple("G", "T", rmq.SUB_ALL)
	trySend := func() error {
		_, err := p.Send(s.ctx, &rmq.Message{Topic: "T", Body: []byte("m")})
		return err
	}
	require.NoError(t, trySend())
	s.take(c, 1)
	mqadmin("bob", send, "lacks PUB") // from another address

	// The exact entry beats the prefix, and an invalid change alters nothing.
	mqadmin("root", "updateAcl -s User:bob -r Topic:T* -a All -d Deny", everywhere)
	mqadmin("root", "updateAcl -s User:bob -r Topic:T -a Pub,Subb -d Deny", `CODE: 16 .*"Subb" is unknown`)
	require.NoError(t, trySend())
	s.take(c, 1)
	mqadmin("root", "getAcl -s User:bob", `Topic:T .*Pub.*127.9.0.0/16.*Allow`)
	mqadmin("root", "listAcl", `Topic:T\* .*Deny`)

	polled := make(chan error, 1)
	go func() {
		for {
			if _, err := c.Receive(s.ctx, 1, time.Minute); !strings.Contains(fmt.Sprint(err), "no new message") {
				polled <- err
				return
			}
		}
	}()
	mqadmin("root", "updateUser -u bob -s disable", everywhere)
	assert.ErrorContains(t, <-polled, "is disabled")
	assert.ErrorContains(t, trySend(), "is disabled")
	mqadmin("root", "getUser -u bob", `bob .*Normal +disable`)
	mqadmin("root", "updateUser -u bob -s enable", everywhere)
	assert.NoError(t, trySend())

	mqadmin("root", "deleteAcl -s User:bob", everywhere)
	assert.ErrorContains(t, trySend(), "lacks PUB")
	mqadmin("root", "createAcl -s User:bob -r Topic:T*,Cluster:DefaultCluster -a All -d Allow", everywhere)
	mqadmin("bob", "updateUser -u bob -t Super", "CODE: 16 .*lacks admin")
	mqadmin("root", "deleteUser -u root", "CODE: 16 .*last admin")
	mqadmin("root", "updateUser -u root -p hunter3", everywhere)
	secrets["root"] = "hunter3"

	require.NoError(t, s.Elect(s.ctx, "broker-a", 1))
	mqadmin("bob", send, "SEND_OK")
	mqadmin("root", "deleteUser -u bob", everywhere)
	assert.ErrorContains(t, trySend(), "is unknown")
	require.NoError(t, s.Close())
	s.Cluster = mqtest.Run(t, cfg)
	mqadmin("root", "listUser", `#UserStatus *\nroot .*Super`)
	fmt.Println("interop: accounts with mqadmin: ok")
}
