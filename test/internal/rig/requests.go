package rig

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Dial opens a session with a broker as the node "probe": typed requests that
// no client has checked.
func Dial(t testing.TB, c *pocketmq.Cluster, group string) protocol.BrokerConn {
	t.Helper()
	return DialMember(t, c, group, 0)
}

// DialMember is dial for any member of a group.
func DialMember(t testing.TB, c *pocketmq.Cluster, group string, id int64) protocol.BrokerConn {
	t.Helper()
	conn, err := c.Transport().DialBroker(context.Background(), protocol.Dial{Node: "probe", Addr: c.Broker(group, id).Addr()})
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, conn.Close()) })
	return conn
}

func DialTo(addr string) protocol.Dial { return protocol.Dial{Node: "probe", Addr: addr} }

func MasterConn(t *testing.T, c *pocketmq.Cluster) protocol.Conn {
	return protocol.FromBrokerConn(DialMember(t, c, "broker-a", c.Master("broker-a").ID()))
}

func MasterTables(t *testing.T, c *pocketmq.Cluster) protocol.BrokerConn {
	return DialMember(t, c, "broker-a", c.Master("broker-a").ID())
}

// CallAs sends one request on a new connection.
func CallAs(t *testing.T, over pocketmq.Transport, b *pocketmq.Broker, key acl.Credentials, q protocol.Request) error {
	conn, err := over.DialBroker(t.Context(), protocol.Dial{Node: "probe", Addr: b.Addr(), Credentials: key})
	require.NoError(t, err)
	defer conn.Close()
	_, err = protocol.FromBrokerConn(conn).Handle(t.Context(), q)
	return err
}

func Heartbeat(t testing.TB, conn protocol.BrokerConn, group string, model protocol.MessageModel) {
	t.Helper()
	_, err := conn.Heartbeat(t.Context(), &protocol.HeartbeatRequest{ClientID: "probe", Consumers: []protocol.ConsumerData{{
		Group: group, Model: model, Subscriptions: []protocol.Subscription{{Topic: "T", Expression: "*"}},
	}}})
	require.NoError(t, err)
}

// LongPoll requests messages of T's queue 0 with a suspend of 15 s.
func LongPoll(ctx context.Context, conn protocol.BrokerConn, offset int64, tags string) (*protocol.PullMessageResponse, error) {
	return conn.PullMessage(ctx, &protocol.PullMessageRequest{
		Group: "probe", Topic: "T", QueueID: 0, Offset: offset, MaxMessages: 32,
		Suspend: 15 * time.Second, HasExpression: true, Expression: tags,
	})
}

// FirstSend is a send to the topic U that may create it.
func FirstSend() *protocol.SendMessageRequest {
	return &protocol.SendMessageRequest{
		ProducerGroup: "p", Topic: "U", DefaultTopic: "TBW102", DefaultTopicQueues: 1, Body: make([]byte, 1000), BornTime: time.Now(),
		Properties: "KEYS\x01k\x02",
	}
}

// RawMessage builds a send from pairs of property names and values.
func RawMessage(topic, body string, props ...string) *protocol.SendMessageRequest {
	var text []byte
	for p := range slices.Chunk(props, 2) {
		text = message.AppendProperty(text, p[0], p[1])
	}
	return &protocol.SendMessageRequest{Topic: topic, QueueID: -1, BornTime: time.Now(), Body: []byte(body), Properties: string(text)}
}

func RawPrepare(topic, body string, props ...string) *protocol.SendMessageRequest {
	return RawMessage(topic, body, append(props, message.PropTransactionPrepared, "true", message.PropProducerGroup, "shop")...)
}

// PrepareRaw opens a transaction of the group "shop" and returns its commit request.
func PrepareRaw(t *testing.T, c *pocketmq.Cluster, topic, body string, props ...string) protocol.EndTransactionRequest {
	resp, err := protocol.Call(t.Context(), MasterConn(t, c), RawPrepare(topic, body, props...))
	require.NoError(t, err)
	_, position, err := message.ParseOffsetMsgID(resp.MsgID)
	require.NoError(t, err)
	return protocol.EndTransactionRequest{
		ProducerGroup: "shop", TableIndex: resp.QueueOffset, Position: position, MsgID: resp.TransactionID, State: protocol.TransactionCommit,
	}
}

func EndRaw(t *testing.T, c *pocketmq.Cluster, q protocol.EndTransactionRequest, state protocol.TransactionState) error {
	q.State = state
	_, err := protocol.Call(t.Context(), MasterConn(t, c), &q)
	return err
}

// EditedTransport lets edit serve the requests of clients to brokers.
type EditedTransport struct {
	pocketmq.Transport
	Edit func(context.Context, protocol.Request, protocol.Handler) (any, error)
}

func (e EditedTransport) DialBroker(ctx context.Context, d protocol.Dial) (protocol.BrokerConn, error) {
	conn, err := e.Transport.DialBroker(ctx, d)
	if err != nil {
		return nil, err
	}
	return editedConn{conn, e}, nil
}

type editedConn struct {
	protocol.BrokerConn
	over EditedTransport
}

func (c editedConn) Handle(ctx context.Context, q protocol.Request) (any, error) {
	return c.over.Edit(ctx, q, protocol.FromBrokerConn(c.BrokerConn))
}

func (c editedConn) PullMessage(ctx context.Context, q *protocol.PullMessageRequest) (*protocol.PullMessageResponse, error) {
	return protocol.Call(ctx, c, q)
}

func (c editedConn) GetAllGroupConfig(ctx context.Context, q *protocol.GetAllGroupConfigRequest) (*protocol.GetAllGroupConfigResponse, error) {
	return protocol.Call(ctx, c, q)
}

func CommitAtMember(t *testing.T, c *pocketmq.Cluster, id, offset int64) {
	_, err := DialMember(t, c, "broker-a", id).UpdateConsumerOffset(t.Context(), &protocol.UpdateConsumerOffsetRequest{Group: "g", Topic: "T", Offset: offset})
	require.NoError(t, err)
	require.Equal(t, offset, CommittedOn(c, id, "g"))
}
