package rig

import (
	"encoding/json"
	"fmt"
	"net"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/pipenet"
	"github.com/pocketmq/pocketmq/remoting"
)

// OnWire runs f for a cluster over pipes, in a bubble, once with JSON headers and
// once with binary ones.
func OnWire(t *testing.T, cfg pocketmq.ClusterConfig, f func(t *testing.T, w *Wire)) {
	t.Helper()
	t.Parallel()
	for form, name := range map[remoting.Serialize]string{remoting.JSON: "JSON", remoting.Binary: "binary"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := pipenet.New()
				cfg := cfg
				cfg.Transport = remoting.NewTransport("127.0.0.1", n)
				w := &Wire{Cluster: Run(t, cfg), net: n, form: form}
				f(t, w)
			})
		})
	}
}

type Wire struct {
	*pocketmq.Cluster
	net  *pipenet.Network
	form remoting.Serialize
}

func (w *Wire) Client(t *testing.T, addr string) *RawClient {
	t.Helper()
	conn, err := w.net.Dial(t.Context(), addr)
	require.NoError(t, err)
	c := &RawClient{
		T: t, Conn: conn, Form: w.form, Language: remoting.LanguageGo, Version: 317,
		Answers: make(chan *remoting.Frame, 100), Requests: make(chan *remoting.Frame, 100),
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for {
			f, err := remoting.Read(conn)
			if err != nil {
				return
			}
			if f.Response() {
				c.Answers <- f
			} else {
				c.Requests <- f
			}
		}
	}()
	t.Cleanup(func() {
		_ = conn.Close() // a test may have closed it
		<-ended
	})
	return c
}

func (w *Wire) ToBroker(t *testing.T) *RawClient {
	t.Helper()
	return w.Client(t, w.Broker("broker-a", 0).Addr())
}

func (w *Wire) ToNameServer(t *testing.T) *RawClient {
	t.Helper()
	return w.Client(t, w.NameServerAddrs()[0])
}

// RawClient is a connection that a test writes frames to.
type RawClient struct {
	T        *testing.T
	Conn     net.Conn
	Form     remoting.Serialize
	Language remoting.Language
	Version  int32
	Opaque   int32
	Answers  chan *remoting.Frame
	Requests chan *remoting.Frame // of the server
}

// Java makes it a connection of a Java client.
func (c *RawClient) Java() *RawClient {
	c.Language, c.Version = remoting.LanguageJava, 479
	return c
}

func (c *RawClient) Write(f *remoting.Frame) {
	c.T.Helper()
	f.Serialize, f.Language, f.Version = c.Form, c.Language, c.Version
	b, err := f.Append(nil)
	require.NoError(c.T, err)
	_, err = c.Conn.Write(b)
	require.NoError(c.T, err)
}

// Send sends a request and returns its id.
func (c *RawClient) Send(code int32, fields remoting.Fields, body string) int32 {
	c.T.Helper()
	c.Opaque++
	c.Write(&remoting.Frame{Code: code, Opaque: c.Opaque, Ext: fields, Body: []byte(body)})
	return c.Opaque
}

// Call sends a request and returns its response, after the checks that apply to every response.
func (c *RawClient) Call(code int32, fields remoting.Fields, body string) *remoting.Frame {
	c.T.Helper()
	id := c.Send(code, fields, body)
	f := <-c.Answers
	require.Equal(c.T, id, f.Opaque)
	assert.Equal(c.T, c.Form, f.Serialize, "in the form of the request")
	assert.EqualValues(c.T, remoting.FlagResponse, f.Flag)
	assert.EqualValues(c.T, 479, f.Version, "clients take it for the broker's")
	return f
}

// OK is call for what has to succeed.
func (c *RawClient) OK(code int32, fields remoting.Fields, body string) *remoting.Frame {
	c.T.Helper()
	f := c.Call(code, fields, body)
	require.Zero(c.T, f.Code, f.Remark)
	return f
}

// Respond sends the response to a request of the server.
func (c *RawClient) Respond(req *remoting.Frame, code int32, remark, body string) {
	c.T.Helper()
	c.Write(&remoting.Frame{Flag: remoting.FlagResponse, Opaque: req.Opaque, Code: code, Remark: remark, Body: []byte(body)})
}

func (c *RawClient) Route(topic string) (r RouteBody) {
	c.T.Helper()
	require.NoError(c.T, json.Unmarshal(c.OK(105, Fields("topic", topic), "").Body, &r), "standard JSON")
	return r
}

// Fields is the fields of a request: names and values, alternating.
func Fields(pairs ...any) (fields remoting.Fields) {
	for i := 0; i < len(pairs); i += 2 {
		fields = append(fields, remoting.Field{Name: pairs[i].(string), Value: fmt.Sprint(pairs[i+1])})
	}
	return fields
}

func FieldOf(f *remoting.Frame, name string) string {
	value, _ := f.Ext.Get(name)
	return value
}

// JavaSend is one as the Java client writes it: SEND_MESSAGE_V2.
func JavaSend(topic string, queue int, properties string) remoting.Fields {
	return Fields("a", "P", "b", topic, "c", "TBW102", "d", 4, "e", queue, "f", 0, "g", int64(1700000000123), "h", 0,
		"i", properties, "j", 0, "k", false, "m", false, "n", "broker-a")
}

// JavaHeartbeat is a heartbeat of a Java client; fingerprint 0 is one that sends none.
func JavaHeartbeat(id, group, model, topic string, fingerprint int32, withoutSub bool) string {
	subs := fmt.Sprintf(`{"classFilterMode":false,"codeSet":[],"expressionType":"TAG","subString":"*",`+
		`"subVersion":1700000000000,"tagsSet":[],"topic":"%s"}`, topic)
	if withoutSub {
		subs = ""
	}
	return fmt.Sprintf(`{"clientID":"%s","consumerDataSet":[{"consumeFromWhere":"CONSUME_FROM_LAST_OFFSET",`+
		`"consumeType":"CONSUME_PASSIVELY","groupName":"%s","messageModel":"%s",`+
		`"subscriptionDataSet":[%s],"unitMode":false}],"heartbeatFingerprint":%d,"producerDataSet":[{"groupName":"CLIENT_INNER_PRODUCER"}],"withoutSub":%t}`,
		id, group, model, subs, fingerprint, withoutSub)
}

// RouteBody is a route as the Go client has to find it.
type RouteBody struct {
	QueueDatas []struct {
		BrokerName                          string
		ReadQueueNums, WriteQueueNums, Perm int
	}
	BrokerDatas []struct {
		BrokerAddrs map[string]string
	}
}
