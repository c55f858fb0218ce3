package remoting

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pocketmq/pocketmq/protocol"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestHeartbeatsOfTheGoClient(t *testing.T) { synctest.Test(t, heartbeatsOfTheGoClient) }

func heartbeatsOfTheGoClient(t *testing.T) {
	q, err := commandOf[*protocol.HeartbeatRequest]().decodeRequest(&Frame{Language: LanguageGo, Version: 317, Body: []byte(`{"consumerDataSet":[{"groupName":"G","consumeType":"CONSUME_PASSIVELY","messageModel":"BROADCASTING","consumeFromWhere":"UNKNOWN",` +
		`"subscriptionDataSet":[{"topic":"T","subString":"é || b","tagsSet":["é","b"],"codeSet":["1","98"],"expressionType":"TAG","subVersion":1700000000000000000},{"topic":"U","subString":"*","tagsSet":[],"codeSet":[]}],"unitMode":false}],` +
		`"clientID":"10.0.0.1@5","producerDataSet":[]}`)})
	require.NoError(t, err)
	assert.Equal(t, &protocol.HeartbeatRequest{ClientID: "10.0.0.1@5", Language: "GO", Version: 317, Consumers: []protocol.ConsumerData{{
		Group: "G", Model: protocol.Broadcasting, Passive: true, Subscriptions: []protocol.Subscription{
			{Topic: "T", Expression: "é || b", ExpressionType: "TAG", Tags: []string{"é", "b"}, Codes: []int32{1, 98}, Version: 1700000000000000000},
			{Topic: "U", Expression: "*", ExpressionType: "TAG", Version: time.Now().UnixMilli()},
		},
	}}}, q)
	for _, body := range []string{"", "[]", "null", "5", "{"} {
		_, err = commandOf[*protocol.HeartbeatRequest]().decodeRequest(&Frame{Body: []byte(body)})
		assert.Error(t, err, body)
	}
	_, err = commandOf[*protocol.HeartbeatRequest]().decodeRequest(&Frame{Body: []byte(`{"clientID":` + strings.Repeat("[", 1000))})
	assert.Error(t, err)
}

func TestHeartbeatsOfTheCppClientHaveOrdinals(t *testing.T) {
	q, err := commandOf[*protocol.HeartbeatRequest]().decodeRequest(&Frame{Body: []byte(`{"clientID":"c","consumerDataSet":[` +
		`{"groupName":"A","consumeFromWhere":4,"consumeType":1,"messageModel":0},` +
		`{"groupName":"B","consumeFromWhere":5,"consumeType":0,"messageModel":1},` +
		`{"groupName":"C","consumeFromWhere":0}]}`)})
	require.NoError(t, err)
	assert.Equal(t, []protocol.ConsumerData{
		{Group: "A", Model: protocol.Broadcasting, From: protocol.ConsumeFromFirst, Passive: true},
		{Group: "B", Model: protocol.Clustering, From: protocol.ConsumeFromTime},
		{Group: "C", Model: protocol.Clustering, From: protocol.ConsumeFromLast},
	}, q.Consumers)
}
