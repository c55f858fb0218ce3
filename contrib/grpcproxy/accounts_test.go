package grpcproxy_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/contrib/grpcproxy"
	"github.com/pocketmq/pocketmq/mqtest"
)

func secured(accounts ...acl.Account) pocketmq.ClusterConfig {
	return pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, ACL: &acl.Config{Accounts: accounts}}
}

// account creates a runtime account with the secret "s", and returns its client.
func (c *client) account(cfg pocketmq.AccountConfig, entries ...pocketmq.Permission) *client {
	cfg.SecretKey = acl.NewSecret("s")
	require.NoError(c, c.Admin().CreateAccount(c.Context(), cfg))
	if entries != nil {
		require.NoError(c, c.Admin().SetPermissions(c.Context(), cfg.Name, entries...))
	}
	return c.signed(cfg.Name, "s")
}

func allow(resource, action string, sources ...string) pocketmq.Permission {
	return pocketmq.Permission{Resource: resource, Actions: []string{action}, SourceIPs: sources}
}

func TestEveryMethodAgainstEveryKindOfAccount(t *testing.T) {
	settings := func(set *pb.Settings) func(*client) response {
		return func(c *client) response {
			if _, err := c.settings(set); status.Code(err) == codes.PermissionDenied {
				return received{status: &pb.Status{Code: pb.Code_UNAUTHORIZED}}
			}
			return received{}
		}
	}
	type row struct {
		method, need string
		call         func(*client) response // nil for a method that is served to no account
	}
	rows := []row{
		{"QueryRoute", "route", func(c *client) response { return c.route("T") }},
		{"Heartbeat", "account", func(c *client) response { return must(c.stub.Heartbeat(c.ctx, &pb.HeartbeatRequest{})) }},
		{"Telemetry", "send", settings(producerOf("T"))},
		{"Telemetry", "consume", settings(consumerOf("G", "T"))},
		{"SendMessage", "send", func(c *client) response { return c.trySend(msg("T", "m")) }},
		{"EndTransaction", "send", func(c *client) response { return c.end("id", pb.TransactionResolution_COMMIT) }},
		{"RecallMessage", "send", func(c *client) response {
			return must(c.stub.RecallMessage(c.ctx, &pb.RecallMessageRequest{Topic: named("T"), RecallHandle: "h"}))
		}},
		{"QueryAssignment", "consume", func(c *client) response {
			return must(c.stub.QueryAssignment(c.ctx, &pb.QueryAssignmentRequest{Topic: named("T"), Group: named("G"), Endpoints: dialled()}))
		}},
		{"ReceiveMessage", "consume", func(c *client) response { return c.receive() }},
		{"AckMessage", "consume", func(c *client) response { return c.ack("h") }},
		{"ChangeInvisibleDuration", "consume", func(c *client) response { return c.change("h", time.Minute) }},
		{"ForwardMessageToDeadLetterQueue", "consume", func(c *client) response { return c.forward("h") }},
		{"SyncLiteSubscription", "consume", func(c *client) response {
			return must(c.stub.SyncLiteSubscription(c.ctx, &pb.SyncLiteSubscriptionRequest{Topic: named("T"), Group: named("G"), Action: pb.LiteSubscriptionAction_COMPLETE_REMOVE}))
		}},
		{"NotifyClientTermination", "account", func(c *client) response {
			return must(c.stub.NotifyClientTermination(c.ctx, &pb.NotifyClientTerminationRequest{}))
		}},
		{method: "PullMessage"}, {method: "UpdateOffset"}, {method: "GetOffset"}, {method: "QueryOffset"},
	}
	server := grpc.NewServer()
	pb.RegisterMessagingServiceServer(server, pb.UnimplementedMessagingServiceServer{})
	service := pb.MessagingService_ServiceDesc.ServiceName
	for _, m := range server.GetServiceInfo()[service].Methods {
		assert.True(t, slices.ContainsFunc(rows, func(r row) bool { return r.method == m.Name }), "%s has no row", m.Name)
	}
	s := acl.NewSecret("s")
	bubble(t, secured(
		acl.Account{AccessKey: "file", SecretKey: s}, acl.Account{AccessKey: "file-admin", SecretKey: s, Admin: true},
		acl.Account{AccessKey: "file-pub", SecretKey: s, DefaultTopic: acl.Pub}, acl.Account{AccessKey: "file-sub", SecretKey: s, DefaultTopic: acl.Sub, DefaultGroup: acl.Sub},
	), grpcproxy.Config{}, func(c *client) {
		normal := func(name string, entries ...pocketmq.Permission) *client {
			return c.account(pocketmq.AccountConfig{Name: name}, entries...)
		}
		for has, clients := range map[string][]*client{
			"": {c, c.signed("unknown", "s"), c.signed("file-admin", "guess"), c.signed("super", "guess"),
				c.account(pocketmq.AccountConfig{Name: "disabled", Admin: true, Disabled: true})},
			"account": {c.signed("file", "s"), normal("none"), normal("elsewhere", allow("*", "All", "0.0.0.0/0")), normal("group", allow("Group:G", "All")),
				normal("operator", allow("*", "Create"), allow("*", "Update"), allow("*", "Delete"), allow("*", "List"))},
			"account route":              {normal("get", allow("*", "Get")), normal("topic", allow("Topic:T", "Sub"))},
			"account route send":         {c.signed("file-pub", "s"), normal("pub", allow("Topic:T", "Pub"))},
			"account route consume":      {c.signed("file-sub", "s"), normal("sub", allow("Topic:T", "Sub"), allow("Group:G", "Sub"))},
			"account route send consume": {c.signed("file-admin", "s"), normal("all", allow("*", "All")), c.account(pocketmq.AccountConfig{Name: "super", Admin: true})},
		} {
			for i, as := range clients {
				for _, r := range rows {
					if r.call == nil {
						var resp pb.HeartbeatResponse // every response begins with its status
						err := as.conn.Invoke(as.ctx, "/"+service+"/"+r.method, &pb.HeartbeatRequest{}, &resp)
						require.True(c, status.Code(err) == codes.Unimplemented || resp.Status.GetCode() == pb.Code_NOT_IMPLEMENTED, "%s is served: complete its row", r.method)
						continue
					}
					got := r.call(as).GetStatus()
					assert.Equal(c, strings.Contains(has, r.need), got.GetCode() != pb.Code_UNAUTHORIZED, "%s by client %d of %q: %v", r.method, i, has, got)
				}
			}
		}
	})
}

func TestARevocationEndsAReceiveAndHandsMessagesBack(t *testing.T) {
	for name, revoke := range map[string]func(*client) error{
		"disabled": func(c *client) error {
			return c.Admin().UpdateAccount(c.ctx, "bob", pocketmq.AccountUpdate{Disabled: new(true)})
		},
		"new secret": func(c *client) error {
			return c.Admin().UpdateAccount(c.ctx, "bob", pocketmq.AccountUpdate{SecretKey: acl.NewSecret("new")})
		},
		"deleted":  func(c *client) error { return c.Admin().DeleteAccount(c.ctx, "bob") },
		"no topic": func(c *client) error { return c.Admin().DeletePermissions(c.ctx, "bob", "Topic:T", false) },
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, secured(), grpcproxy.Config{}, func(c *client) {
				bob := c.account(pocketmq.AccountConfig{Name: "bob"}, allow("Topic:T", "Sub"), allow("Group:G", "Sub"))
				next := c.account(pocketmq.AccountConfig{Name: "alice"}, allow("*", "All"))
				stream, _ := bob.open(consumerOf("G", "T"))
				must(stream.Recv())
				bob.receive(renewing)
				next.send(msg("T", "held"))
				bob.receiveOne(renewing)
				result := make(chan received, 1)
				go func() { result <- bob.receive(renewing, waiting(20*time.Second)) }()
				synctest.Wait()
				require.NoError(c, c.Admin().SetPermissions(c.ctx, "bob", allow("Topic:other", "Pub")))
				synctest.Wait()
				require.Empty(c, result, "another change leaves it waiting")

				start := time.Now()
				require.NoError(c, revoke(c))
				c.is(pb.Code_UNAUTHORIZED, <-result)
				_, err := stream.Recv()
				assert.Error(c, err)
				synctest.Wait()
				group, _ := c.Broker("broker-a", 0).Group("G")
				assert.Empty(c, group.Members)
				assert.Zero(c, time.Since(start))

				mqtest.Publish(c, c.Cluster, &pocketmq.Message{Topic: "T", Body: []byte("later")})
				time.Sleep(2 * time.Second)
				if name == "new secret" {
					next = c.signed("bob", "new")
				}
				got := next.receive()
				assert.ElementsMatch(c, []string{"held", "later"}, got.bodies())
				for _, m := range got.messages {
					assert.EqualValues(c, 1, m.SystemProperties.GetDeliveryAttempt())
				}
			})
		})
	}
}
