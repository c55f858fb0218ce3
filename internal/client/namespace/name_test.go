package namespace

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/rebalance"
)

func TestWrapAndUnwrapAreInverses(t *testing.T) {
	for plain, wrapped := range map[string]string{
		"T": "NS%T", "NS2%T": "NS%NS2%T", "%x": "NS%%x", "%RETRY%G": "%RETRY%NS%G", "%DLQ%G": "%DLQ%NS%G", "%LMQ%x": "%LMQ%NS%x",
		"": "", "TBW102": "TBW102", "rmq_sys_x": "rmq_sys_x", "CID_RMQ_SYS_G": "CID_RMQ_SYS_G", "c_REPLY_TOPIC": "NS%c_REPLY_TOPIC",
	} {
		assert.Equal(t, wrapped, Name("NS").Wrap(plain))
		assert.Equal(t, wrapped, Name("NS").Wrap(wrapped))
		got, inside := Name("NS").Unwrap(wrapped)
		assert.Equal(t, plain, got)
		assert.True(t, inside, wrapped)
	}
	for _, foreign := range []string{"T", "NS2%T", "%RETRY%G"} {
		_, inside := Name("NS").Unwrap(foreign)
		assert.False(t, inside, foreign)
	}
}

func TestConvertLeavesItsArgumentAlone(t *testing.T) {
	heartbeat := func(ns string) protocol.Request {
		return &protocol.HeartbeatRequest{ClientID: "id", Producers: []string{ns + "P"}, Consumers: []protocol.ConsumerData{
			{Group: ns + "G", Subscriptions: []protocol.Subscription{{Topic: ns + "T", Tags: []string{"tag"}}}},
		}}
	}
	q := heartbeat("")
	assert.Equal(t, heartbeat("NS%"), convert((&transport{name: "NS"}).wrap, q))
	assert.Equal(t, heartbeat(""), q)
}

func TestConsistentHashSeesTheNamesThatJavaSees(t *testing.T) {
	var plain, wrapped []message.Queue
	for id := range 32 {
		plain = append(plain, message.Queue{Topic: "T", BrokerName: "a", QueueID: id})
		wrapped = append(wrapped, message.Queue{Topic: "NS%T", BrokerName: "a", QueueID: id})
	}
	s, members := rebalance.ConsistentHash(rebalance.DefaultVirtualNodes), []string{"x", "y"}
	want, err := s.Allocate("NS%G", "x", wrapped, members)
	require.NoError(t, err)
	for i := range want {
		want[i].Topic = "T"
	}
	got, err := Name("NS").Allocate(s, "G", "x", plain, members)
	require.NoError(t, err)
	assert.Equal(t, want, got)
}
