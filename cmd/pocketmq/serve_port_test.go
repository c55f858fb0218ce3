package main

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/cli/command"
	"github.com/pocketmq/pocketmq/internal/cli/conf"
	"github.com/pocketmq/pocketmq/internal/cli/format"
	"github.com/pocketmq/pocketmq/internal/listen"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/protocol"
)

// waitingOnOnePort starts serve, and returns the address that it listens on.
func waitingOnOnePort(t *testing.T, file string, args ...string) (*process, string) {
	t.Helper()
	p := start(t, "1", append([]string{"serve", "-listen", "127.0.0.1:0", "-advertise-file", file, "-topic", "T:1"}, args...)...)
	line := p.line()
	require.Regexp(t, `^listen \S+ waiting$`, line)
	return p, strings.Fields(line)[1]
}

// behindOnePort starts serve, and returns the address of a port that is forwarded to it.
func behindOnePort(t *testing.T, args ...string) (*process, string) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "address")
	p, inner := waitingOnOnePort(t, file, args...)
	outer := testenv.Forward(t, inner)
	require.NoError(t, os.WriteFile(file, []byte(strings.Replace(outer, "127.0.0.1", "localhost", 1)+"\n"), 0o600))
	require.Equal(t, []string{outer, outer, outer}, []string{p.ready("namesrv"), p.ready("broker broker-a 0"), p.ready("grpc")})
	require.NoFileExists(t, file, "a restart must not find it")
	return p, outer
}

func TestOnePortKeepsItsDataUnderAnotherOuterPort(t *testing.T) {
	args := []string{"-dir", t.TempDir(), "-min-free", "0"}
	var ids []string
	for range 2 {
		p, outer := behindOnePort(t, args...)
		sent, err := producerAt(t, outer).Send(t.Context(), &pocketmq.Message{Topic: "T", Body: []byte("hello")})
		require.NoError(t, err)
		assert.Contains(t, call(t, "", "broker", "list", "-n", outer).out, outer)
		ids = append(ids, sent.OffsetMsgID)
		for _, id := range ids {
			got := call(t, "", "query", "id", id, "-n", outer)
			assert.Contains(t, got.out, "hello", got.err)
		}
		assert.Equal(t, pb.Code_OK, queryRoute(t, outer, "T"))
		assert.Equal(t, command.ExitClean, p.end(os.Interrupt))
	}
	assert.NotEqual(t, ids[0][:16], ids[1][:16])
}

func TestOnePortWorksWithTheConsoleWhileTheOuterAddressIsUnreachable(t *testing.T) {
	unserved, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer unserved.Close()
	file := filepath.Join(t.TempDir(), "address")
	require.NoError(t, os.WriteFile(file, []byte(unserved.Addr().String()+"\n"), 0o600)) // a harness can be faster than the process
	p, inner := waitingOnOnePort(t, file, split("-http 127.0.0.1:0 -http-write -chaos 7:duplicate")...)
	s := serving{ready: []string{p.ready("namesrv"), p.ready("broker broker-a 0"), p.ready("grpc"), "http " + p.ready("http")}}
	for _, step := range split("brokers/broker-a/0/kill brokers/broker-a/0/restart nameservers/0/kill nameservers/0/restart reset") {
		resp, err := http.Post("http://"+s.addr(3)+"/api/"+step, "application/json", nil)
		require.NoError(t, err)
		require.NoError(t, resp.Body.Close())
		require.Equal(t, http.StatusOK, resp.StatusCode, step)
		health, _ := fetch(t, s, "GET", "/healthz", "")
		assert.Equal(t, strings.HasSuffix(step, "kill"), health != http.StatusOK, step)
		if health == http.StatusOK {
			status, body := fetch(t, s, "POST", sendPath, "")
			assert.Equal(t, http.StatusOK, status, "%s: %s", step, body)
		}
	}
	assert.Equal(t, pb.Code_OK, queryRoute(t, inner, "created"))
	_, chaos := fetch(t, s, "GET", "/api/chaos", "")
	assert.Contains(t, chaos, "7:duplicate")
	assert.Equal(t, command.ExitClean, p.end(os.Interrupt))
}

func TestOnePortEnforcesTLSAndAccessRulesForAllServices(t *testing.T) {
	inDir(t, map[string]string{"acl.yml": "accounts:\n  - {accessKey: operator, secretKey: change-me, admin: true}\n"})
	p, outer := behindOnePort(t, "-tls", "enforcing", "-acl", "acl.yml")
	defer p.end(os.Interrupt)
	anyServer, operator := &tls.Config{InsecureSkipVerify: true}, acl.NewCredentials("operator", "change-me")
	for _, q := range []protocol.Request{&protocol.PutKVConfigRequest{Namespace: "n", Key: "k", Value: "v"}, &protocol.GetMinOffsetRequest{Topic: "T"}} {
		ask := func(secure *tls.Config, as acl.Credentials) error {
			conn, err := pocketmq.TCPWith(pocketmq.TCPConfig{DialTLS: secure}).DialBroker(t.Context(), protocol.Dial{Node: "c", Addr: outer, Credentials: as})
			require.NoError(t, err)
			defer conn.Close()
			_, err = protocol.FromBrokerConn(conn).Handle(t.Context(), q)
			return err
		}
		assert.NoError(t, ask(anyServer, operator))
		assert.ErrorIs(t, ask(anyServer, acl.Credentials{}), protocol.ErrAccessDenied)
		assert.ErrorContains(t, ask(nil, operator), "TLS")
	}
	ask := func(with credentials.TransportCredentials) (*pb.QueryRouteResponse, error) {
		conn, err := grpc.NewClient("passthrough:///"+outer, grpc.WithTransportCredentials(with), grpc.WithNoProxy())
		require.NoError(t, err)
		defer conn.Close()
		return pb.NewMessagingServiceClient(conn).QueryRoute(metadata.AppendToOutgoingContext(t.Context(), "x-mq-client-id", "c"), &pb.QueryRouteRequest{})
	}
	resp, err := ask(credentials.NewTLS(anyServer))
	require.NoError(t, err)
	assert.Equal(t, pb.Code_UNAUTHORIZED, resp.Status.Code)
	_, err = ask(insecure.NewCredentials())
	assert.ErrorContains(t, err, "Unavailable")
}

func TestOnePortExitsCleanlyWhileItWaits(t *testing.T) {
	needSignals(t)
	inDir(t, map[string]string{"address": "127.0.0.1:19"})
	p, _ := waitingOnOnePort(t, "address", "-dir", "data")
	assert.Equal(t, command.ExitClean, p.end(syscall.SIGTERM))
	assert.NoDirExists(t, "data")
}

func TestOnePortReplacesTheAddressesOfConfigFiles(t *testing.T) {
	inDir(t, map[string]string{"conf": "listenPort=1\n#---\nbrokerName=b\nlistenPort=2\nnamesrvAddr=127.0.0.1:1\nbrokerIP1=127.0.0.1\npocketmq.topics=T:1"})
	s := served(t, split("-listen 127.0.0.1:0 -c conf -grpc-strict")...)
	at := s.addr(0)
	assert.Equal(t, []string{"namesrv " + at, "broker b 0 " + at, "grpc " + at}, s.ready)
	assert.Equal(t, []pb.Code{pb.Code_OK, pb.Code_TOPIC_NOT_FOUND}, []pb.Code{queryRoute(t, at, "T"), queryRoute(t, at, "U")})
	assert.Contains(t, call(t, "", "serve", "-listen", at).err, "-listen "+at+": ")
	assert.Contains(t, s.stop(), "-listen replaces listenPort, namesrvAddr\n")
}

func TestOnePortOfABrokerCanBeAdvertisedUnderAnotherNumber(t *testing.T) {
	for _, args := range []string{"-listen ", "-namesrv 127.0.0.1:0 -group a@"} {
		free := served(t, freePorts...) // its ports are below those of outgoing connections
		free.stop()
		outer := testenv.Forward(t, free.addr(1))
		s := served(t, split(args+free.addr(1)+" -vip=false -advertise "+strings.Replace(outer, "127.0.0.1", "localhost", 1))...)
		assert.Equal(t, outer, s.addr(1))
		assert.Equal(t, command.ExitClean, call(t, "", "send", "T", "x", "-n", s.addr(0)).code)
		s.stop()
	}
}

func TestOnePortRefusesWhatItCannotServe(t *testing.T) {
	inDir(t, map[string]string{
		"slave": "brokerId=1", "sync": "brokerRole=SYNC_MASTER", "ha": "haListenPort=1", "b": "brokerName=b", "ns": "listenPort=0", "bad": "19876\n",
	})
	for args, want := range map[string]string{
		"L -group a,b":                          listen.OneBroker,
		"L -group a:1":                          listen.OneBroker,
		"L -group a -c b":                       listen.OneBroker,
		"L -failover":                           listen.OneBroker,
		"L -replication sync":                   listen.OneBroker,
		"L -c slave":                            listen.OneBroker,
		"L -c sync":                             listen.OneBroker,
		"L -c ha":                               listen.OneBroker,
		"-group a,b -advertise 127.0.0.1:1":     listen.OneBroker,
		"L -c ns -c ns":                         "one name server",
		"L L":                                   "repeated",
		"L -namesrv :0 -grpc :0 -group a@:0":    "remove -grpc, -namesrv, the address of -group",
		"L -n 127.0.0.1:1 -vip -local -c b":     "remove -local, -n, -vip",
		"-listen :0":                            "listens on all interfaces",
		"-listen 127.0.0.1:1 -http 127.0.0.1:1": "port already used by -listen",
		"L -advertise 127.0.0.2":                "cannot be reached",
		"L -advertise 127.0.0.1:1":              "needs a fixed port",
		"L -advertise 0.0.0.0:1":                "wildcard",
		"L -advertise :1":                       "want the host and port",
		"L -advertise 19876":                    "want the host and port",
		"L -advertise localhost:0":              "want the host and port",
		"L -advertise tcp://localhost:1":        "want the host and port",
		"-c ns -advertise 127.0.0.1:1":          "only name servers",
		"-advertise-file f":                     "requires -listen",
		"L -advertise-file f -advertise [::1]":  "remove one",
		"L -advertise-file f -advertise ::1":    "remove one",
		"L -advertise-file .":                   "-advertise-file .: want a regular file",
		"L -advertise-file bad":                 "-advertise-file bad: want one line with HOST:PORT",
	} {
		got := call(t, "", split("serve "+strings.ReplaceAll(args, "L", "-listen 127.0.0.1:0"))...)
		assert.Equal(t, command.ExitUsage, got.code, args)
		assert.Contains(t, got.err, want, args)
	}
	assert.FileExists(t, "bad")
}

// A part of a file never gives another address than the whole.
func FuzzAdvertiseFile(f *testing.F) {
	noLookups := format.WithHostNames(context.Background(), []string{"-print-config"})
	for text, want := range map[string]string{
		"127.0.0.1:19876\n": "127.0.0.1:19876", "\ufeff\r\n 127.0.0.1:19876 \r\n\r\n": "127.0.0.1:19876", "\xff\xfe[\x00:\x00:\x001\x00]\x00:\x007\x00\n\x00": "[::1]:7",
	} {
		got, err := conf.ParseAdvertiseFile(noLookups, []byte(text))
		require.NoError(f, err)
		require.Equal(f, want, got.String())
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		whole, err := conf.ParseAdvertiseFile(noLookups, data)
		for n := 0; err == nil && n < len(data); n++ {
			part, err := conf.ParseAdvertiseFile(noLookups, data[:n])
			require.NoError(t, err)
			require.True(t, !part.IsValid() || part == whole && part.Port() != 0, "%q gives %v", data[:n], part)
		}
	})
}
