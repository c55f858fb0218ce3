package main

import (
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/remoting"
)

func TestUsersOfServeReadNoGoNames(t *testing.T) {
	s := runUntilReady(t, nil, append(split("serve -http 127.0.0.1:0 -http-write -grpc 127.0.0.1:0 -grpc-strict -topic orders"), freePorts...)...)
	defer s.stop()
	cli := func(line string) string { return call(t, "", append(split(line), "-n", s.addr(0))...).err }
	get := func(path string) string {
		_, body := fetch(t, s, "GET", "/api/"+path, "")
		return body
	}
	post := func(path, body string) string {
		resp, err := http.Post("http://"+s.addr(3)+"/api/"+path, "application/json", strings.NewReader(body))
		require.NoError(t, err)
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		return string(text)
	}
	remark := func(language remoting.Language, version int32) string {
		conn, err := net.Dial("tcp", s.addr(1))
		require.NoError(t, err)
		defer conn.Close()
		f := &remoting.Frame{Code: int32(protocol.CodeUpdateBrokerConfig), Language: language, Version: version, Body: []byte("brokerPermission=4")}
		data, err := f.Append(nil)
		require.NoError(t, err)
		_, err = conn.Write(data)
		require.NoError(t, err)
		f, err = remoting.Read(conn)
		require.NoError(t, err)
		return f.Remark
	}

	require.Empty(t, cli("send orders x --delay 1h"))
	assert.Contains(t, get("topics/orders/all-messages?atLeast=1&timeout=1s"), "; fast-forward skips the wait")
	assert.Contains(t, get("topics/ordrs/all-messages"), "create it with pocketmq topic create")
	assert.Contains(t, post("topics/orders/messages", `{"body": "x", "delay": "9999h"}`), "(timerMaxDelaySec)")

	conn, err := grpc.NewClient(s.addr(2), grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	defer conn.Close()
	sent, err := pb.NewMessagingServiceClient(conn).SendMessage(metadata.AppendToOutgoingContext(t.Context(), "x-mq-client-id", "c"), &pb.SendMessageRequest{
		Messages: []*pb.Message{{Topic: &pb.Resource{Name: "missing"}, Body: []byte("x"), SystemProperties: &pb.SystemProperties{MessageId: "1", MessageType: pb.MessageType_NORMAL}}},
	})
	require.NoError(t, err)
	assert.Contains(t, sent.Status.Message, "create it with pocketmq topic create")

	assert.Contains(t, remark(remoting.LanguageJava, remoting.Version), "pocketmq.updatableKeys")
	assert.Contains(t, remark(remoting.LanguageGo, 317), "pocketmq.updatableKeys", "the official Go client")
	assert.Contains(t, remark(remoting.LanguageGo, remoting.Version), "BrokerConfig.UpdatableKeys", "PocketMQ's client")

	assert.Contains(t, cli("send orders x --delay 4000d"), "(timerMaxDelaySec)")
	assert.Contains(t, cli("send orders x -p TAGS=a"), "use the message's tag")
	require.Empty(t, cli("broker disable-writes broker-a"))
	assert.Contains(t, cli("send orders x"), "pocketmq broker enable-writes")

	post("brokers/broker-a/0/pause", "")
	assert.NotContains(t, get("overview"), "Cluster.Resume")
	post("brokers/broker-a/0/resume", "")
}

func TestTheLogOfServeHasNoGoNames(t *testing.T) {
	args := append([]string{"-dir", t.TempDir()}, freePorts...)
	served(t, append(args, "-topic", "T:4")...).stop()
	assert.Contains(t, served(t, append(args, "-topic", "T:2", "-log", "info")...).stop(), "use pocketmq topic update to reduce them")
}

func TestLightQueueQuotaNeedsItsSwitch(t *testing.T) {
	for _, on := range []string{"true", "false"} {
		inDir(t, map[string]string{"quota": "maxLmqConsumeQueueNum=1\nenableLmqQuota=" + on})
		s := served(t, "-c", "quota", "-topic", "orders", "-listen", "127.0.0.1:0")
		send := func(name string) string {
			return call(t, "", "send", "orders", "x", "-p", "__LITE_TOPIC="+name, "-n", s.addr(0)).err
		}
		assert.Empty(t, send("a"))
		if on == "true" {
			assert.Contains(t, send("b"), "raise maxLmqConsumeQueueNum")
		} else {
			assert.Empty(t, send("b"))
		}
		s.stop()
	}
}
