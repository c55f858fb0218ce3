package pocketmq_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/testutil/pipenet"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/remoting"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestVIPChannelFollowsItsBrokerAndYieldsToOtherServers(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		over := remoting.NewTransportWith("127.0.0.1", pipenet.New(), remoting.Options{VIPChannel: true})
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: over, ACL: shopACL(), Groups: []pocketmq.BrokerGroup{{Name: "a", Addrs: []string{"127.0.0.1:10911"}}}})
		nameAt := func(addr string, key acl.Credentials) (string, error) {
			conn, err := over.DialBroker(t.Context(), protocol.Dial{Addr: addr, Credentials: key})
			if err != nil {
				return "", err
			}
			defer conn.Close()
			resp, err := protocol.Call(t.Context(), protocol.FromBrokerConn(conn), &protocol.GetBrokerConfigRequest{})
			if err != nil {
				return "", err
			}
			return resp.Settings["brokerName"], nil
		}
		expect := func(want string) {
			name, err := nameAt("127.0.0.1:10909", rig.KeyOf("root"))
			assert.Equal(t, want, name, "%v", err)
		}
		expect("a")
		_, err := nameAt("127.0.0.1:10909", acl.Credentials{})
		assert.ErrorIs(t, err, pocketmq.ErrAccessDenied)
		require.NoError(t, c.Kill("a", 0))
		expect("")
		require.NoError(t, c.AddGroup(t.Context(), pocketmq.BrokerGroup{Name: "above", Addrs: []string{"127.0.0.1:10913"}}))
		_, err = nameAt("127.0.0.1:10911", rig.KeyOf("root"))
		assert.ErrorIs(t, err, pocketmq.ErrUnreachable, "the default port stays free")
		require.NoError(t, c.Restart(t.Context(), "a", 0))
		expect("a")

		require.NoError(t, c.AddGroup(t.Context(), pocketmq.BrokerGroup{Name: "b", Addrs: []string{"127.0.0.1:10909"}}))
		expect("b")
		require.NoError(t, c.Kill("b", 0))
		require.NoError(t, c.Kill("a", 0))
		require.NoError(t, c.Restart(t.Context(), "a", 0))
		require.NoError(t, c.Restart(t.Context(), "b", 0))
		expect("b")
	})
}

func TestBroadcastingGroupHasTheRouteByWhichToolsFindIt(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "G", Model: pocketmq.Broadcasting, Subscriptions: rig.All("T"), Handler: new(rig.Inbox).Handler("")})
		_, err := c.Admin().Route(t.Context(), "%RETRY%G")
		assert.NoError(t, err)
	})
}

func TestAccountsAreListedForAdmins(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := shop(t, over)
		root := sessionAs(t, c, rig.KeyOf("root"))
		users, err := protocol.Call(t.Context(), root, &protocol.ListUsersRequest{Filter: "o"})
		require.NoError(t, err)
		assert.Equal(t, []protocol.User{{Name: "nobody"}, {Name: "root", Admin: true}}, users.Users)
		users, err = protocol.Call(t.Context(), root, &protocol.ListUsersRequest{})
		require.NoError(t, err)
		assert.Len(t, users.Users, len(shopACL().Accounts), "without the cluster's own")
		acls, err := protocol.Call(t.Context(), root, &protocol.ListACLsRequest{SubjectFilter: "app", ResourceFilter: "Topic"})
		require.NoError(t, err)
		assert.Equal(t, []protocol.ACLEntry{
			{Subject: "User:app", Resource: "Topic:salaries", Actions: []string{"All"}},
			{Subject: "User:app", Resource: "Topic:*", Actions: []string{"Pub", "Sub"}, Allow: true, Default: true},
		}, acls.Entries)
		for _, q := range []protocol.Request{&protocol.ListUsersRequest{}, &protocol.ListACLsRequest{}} {
			_, err = sessionAs(t, c, rig.KeyOf("app")).Handle(t.Context(), q)
			assert.ErrorIs(t, err, pocketmq.ErrAccessDenied)
		}
	})
}

func TestDeliveredRecordsHaveNoMarkOfTheBroker(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: over, Topics: map[string]int{"T": 1}})
		mqtest.Publish(t, c, &pocketmq.Message{Topic: "T", Keys: []string{"k"}, Body: []byte("x"), Delay: time.Second}, &pocketmq.Message{Topic: "T", Body: []byte("x"), DelayLevel: 1})
		time.Sleep(2 * time.Second)
		conn := sessionAs(t, c, acl.Credentials{})
		pulled, err := protocol.Call(t.Context(), conn, &protocol.PullMessageRequest{Group: "G", Topic: "T", MaxMessages: 32, HasExpression: true, Expression: "*"})
		require.NoError(t, err)
		require.Len(t, pulled.Records, 2)
		viewed, err := protocol.Call(t.Context(), conn, &protocol.ViewMessageRequest{Position: message.View(pulled.Records[0]).Position()})
		require.NoError(t, err)
		for _, record := range append(pulled.Records, viewed.Record) {
			v, err := message.ParseView(record)
			require.NoError(t, err)
			assert.Zero(t, v.PreparedTransactionOffset())
			assert.Equal(t, "x", string(v.Body()))
		}
	})
}
