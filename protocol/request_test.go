package protocol_test

import (
	"testing"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/stretchr/testify/assert"
)

func TestCall(t *testing.T) {
	q, want := &protocol.SendMessageRequest{}, &protocol.SendMessageResponse{}
	r, err := protocol.Call(t.Context(), &fakeConn{}, q)
	assert.Nil(t, r)
	assert.NoError(t, err)

	r, err = protocol.Call(t.Context(), &fakeConn{resp: want, err: protocol.ErrFlushDiskTimeout}, q)
	assert.Same(t, want, r)
	assert.Same(t, protocol.ErrFlushDiskTimeout, err)

	_, err = protocol.Call(t.Context(), &fakeConn{resp: &protocol.PullMessageResponse{}}, q)
	assert.ErrorContains(t, err, "want *protocol.SendMessageResponse")

	h := protocol.FromBrokerConn(struct{ protocol.BrokerConn }{protocol.AsBrokerConn(&fakeConn{resp: want})})
	assert.Zero(t, testing.AllocsPerRun(100, func() { _, _ = protocol.Call(t.Context(), h, q) }))
}

func TestInfoNamesWhatFaultsMatch(t *testing.T) {
	for q, want := range map[protocol.Request]protocol.Info{
		&protocol.SendMessageRequest{Topic: "T", ProducerGroup: "P", Oneway: true}:                             {protocol.CodeSendMessage, "T", "P", true},
		&protocol.HeartbeatRequest{Producers: []string{"P"}}:                                                   {protocol.CodeHeartbeat, "", "P", false},
		&protocol.HeartbeatRequest{Producers: []string{"P"}, Consumers: []protocol.ConsumerData{{Group: "G"}}}: {protocol.CodeHeartbeat, "", "G", false},
		&protocol.LockQueuesRequest{Group: "G", Queues: []message.Queue{{Topic: "T"}, {Topic: "T"}}}:           {protocol.CodeLockQueues, "T", "G", false},
		&protocol.UnlockQueuesRequest{Queues: []message.Queue{{Topic: "T"}, {Topic: "U"}}}:                     {Code: protocol.CodeUnlockQueues},
		&protocol.CloneGroupOffsetRequest{From: "G", To: "H", Topic: "T"}:                                      {protocol.CodeCloneGroupOffset, "T", "H", false},
		&protocol.NotifyMinBrokerIDRequest{}:                                                                   {Code: protocol.CodeNotifyMinBrokerID},
		&protocol.NotifyMinBrokerIDRequest{Oneway: true}:                                                       {Code: protocol.CodeNotifyMinBrokerID, Oneway: true},
		&protocol.NotifyConsumerIDsChangedRequest{Group: "G"}:                                                  {protocol.CodeNotifyConsumerIDsChanged, "", "G", true},
		&protocol.ResetConsumerOffsetRequest{Topic: "T", Group: "G"}:                                           {protocol.CodeResetConsumerOffset, "T", "G", true},
	} {
		assert.Equal(t, want, q.Info(), "%T", q)
	}
}

func TestADetachedRequestSurvivesReuse(t *testing.T) {
	send := &protocol.SendMessageRequest{Topic: "T", Body: []byte("a")}
	unlock := &protocol.UnlockQueuesRequest{Queues: []message.Queue{{QueueID: 1}}}
	copies := [][]protocol.Request{{protocol.DetachRequest(send), protocol.DetachRequest(unlock)}, {protocol.Detached(send), protocol.Detached(unlock)}}
	send.Topic, send.Body[0], unlock.Queues[0].QueueID = "U", 'b', 2
	for _, c := range copies {
		assert.Equal(t, []protocol.Request{&protocol.SendMessageRequest{Topic: "T", Body: []byte("a")}, &protocol.UnlockQueuesRequest{Queues: []message.Queue{{QueueID: 1}}}}, c)
	}
}
