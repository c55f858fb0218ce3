package remoting_test

import (
	"errors"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/remoting"
)

// requestsByNeed lists every request of a server under what its example needs. Of several actions,
// one is enough.
var requestsByNeed = map[string]string{
	"nothing": "GetRoute",
	"account": "GetClusterInfo GetAbsentBrokers GetBrokerConfig",
	"Pub":     "SendMessage SendReply RecallMessage EndTransaction",
	"Sub": `PullMessage PopMessage AckMessage BatchAck ChangeInvisibleTime PeekMessage Notification PollingInfo QueryAssignment
		Heartbeat UnregisterClient ConsumerSendMsgBack LockQueues UnlockQueues CheckClientConfig SyncLite`,
	"Sub Get": `ListJobs QueryMessage ViewMessage GetConsumerList QueryConsumerOffset ListUnfinished GetGroupConfig ListSubscriptions GetConsumeStats
		GetConsumerConnection GetConsumerStatus GetConsumeTimeSpan GetGroupTopics GetSubscription QueryConsumeQueue GetLiteClientInfo GetLiteGroupInfo`,
	"Sub Update":  "UpdateConsumerOffset ChangeJob",
	"Pub Sub Get": "GetMaxOffset GetMinOffset SearchOffset GetEarliestStoreTime GetTopicStats GetTopicConfig",
	"Create":      "CreateTopic CreateTopicList UpdateGroup UpdateGroupList",
	"Update":      "ResetOffset SetRequestMode UpdateSubscription UpdateBrokerConfig",
	"Delete":      "DeleteTopic DeleteTopicRoute DeleteGroup DeferChange",
	"Get":         "GetUser ListUsers GetACL ListACLs GetTopicConsumers GetConsumerRunningInfo GetRuntimeInfo GetStats GetHAStatus",
	"List":        "GetAllTopics GetTopicsByCluster GetAllTopicConfig GetAllGroupConfig",
	"admin": `CreateUser UpdateUser DeleteUser CreateACL UpdateACL DeleteACL
		GetAllRequestModes ReadReplica ReadBackup ReadSnapshot
		ListScheduled CountJobs DeleteDeadLetters ResumeCheckHalfMessage ListTransactions CompactTopic CloneGroupOffset
		GetAllConsumerOffset GetAllDelayOffset NotifyMinBrokerID GetEpochCache GetBrokerConsumeStats GetProducerConnection GetProducers
		GetBrokerSystemTopics DeleteExpired CleanUnusedTopics ConsumeMessageDirectly
		GetBrokerLiteInfo GetParentTopicInfo GetLiteTopicInfo TriggerLiteDispatch CatchUp MergeBrokerList ListLightQueues
		RegisterBroker UnregisterBroker BrokerHeartbeat QueryDataVersion GetBrokerMemberGroup GetSystemTopics GetUnitTopics RegisterTopic
		WipeWritePerm AddWritePerm PutKVConfig GetKVConfig DeleteKVConfig ListKVConfig UpdateNameServerConfig GetNameServerConfig`,
}

func TestEveryRequestAgainstEveryKindOfAccount(t *testing.T) {
	const actions = "Pub Sub Create Update Delete Get List"
	const everything = "account admin " + actions
	type kind struct {
		has        string
		configured *acl.Account
		runtime    *pocketmq.AccountConfig
		entries    []pocketmq.Permission
		key        *acl.Credentials // if it is not the account's
		trusted    []string
	}
	normal, super, all := new(pocketmq.AccountConfig), &pocketmq.AccountConfig{Admin: true}, []string{"All"}
	kinds := map[string]kind{
		"unsigned":             {key: new(acl.Credentials)},
		"unknown":              {},
		"trusted address":      {has: everything, trusted: []string{"10.0.0.1"}},
		"configured wrong key": {configured: &acl.Account{Admin: true}, key: new(acl.NewCredentials("user", "guess"))},
		"configured":           {has: "account", configured: &acl.Account{}},
		"configured PUB":       {has: "account Pub", configured: &acl.Account{DefaultTopic: acl.Pub}},
		"configured SUB":       {has: "account Sub", configured: &acl.Account{DefaultTopic: acl.Sub, DefaultGroup: acl.Sub}},
		"configured admin":     {has: everything, configured: &acl.Account{Admin: true}},
		"wrong key":            {runtime: super, key: new(acl.NewCredentials("user", "guess"))},
		"disabled":             {runtime: &pocketmq.AccountConfig{Admin: true, Disabled: true}},
		"Super":                {has: everything, runtime: super},
		"Normal":               {has: "account", runtime: normal},
		"All":                  {has: "account " + actions, runtime: normal, entries: []pocketmq.Permission{{Resource: "*", Actions: all}}},
		"other address":        {has: "account", runtime: normal, entries: []pocketmq.Permission{{Resource: "*", Actions: all, SourceIPs: []string{"10.0.0.2"}}}},
		"Deny":                 {has: "account", runtime: normal, entries: []pocketmq.Permission{{Resource: "*", Actions: all}, {Resource: "*", Actions: all, Deny: true}}},
		"other names": {has: "account", runtime: normal, entries: []pocketmq.Permission{
			{Resource: "Topic:other*", Actions: all}, {Resource: "Group:other*", Actions: all}, {Resource: "Cluster:other", Actions: all},
		}},
	}
	for action := range strings.FieldsSeq(actions) {
		kinds[action] = kind{has: "account " + action, runtime: normal, entries: []pocketmq.Permission{{Resource: "*", Actions: []string{action}}}}
	}
	needs := make(map[string][]string)
	for need, names := range requestsByNeed {
		for name := range strings.FieldsSeq(names) {
			needs[name+"Request"] = strings.Fields(need)
		}
	}
	nameOf := func(q protocol.Request) string { return reflect.TypeOf(q).Elem().Name() }
	toBroker, toNameServer, _ := remoting.RequestsByReceiver()
	for _, q := range slices.Concat(toBroker, toNameServer) {
		assert.NotEmpty(t, needs[nameOf(q)], "add %s to requestsByNeed", nameOf(q))
	}
	if t.Failed() {
		return
	}
	for name, k := range kinds {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				tr, key, cfg := &capture{Transport: pocketmq.InMemory()}, acl.NewCredentials("user", "secret"), &acl.Config{TrustedAddrs: k.trusted}
				if a := k.configured; a != nil {
					a.AccessKey, a.SecretKey = key.AccessKey, key.SecretKey
					cfg.Accounts = []acl.Account{*a}
				}
				c := mqtest.Run(t, pocketmq.ClusterConfig{Transport: tr, Topics: map[string]int{"T": 1}, ACL: cfg,
					Groups: []pocketmq.BrokerGroup{{Name: "broker-a", Config: pocketmq.BrokerConfig{EnabledKeys: []string{"recallMessageEnable"}}}}})
				mqtest.Publish(t, c, slices.Repeat([]*pocketmq.Message{{Topic: "T", Body: []byte("x")}}, 8)...) // some examples name a position
				if a := k.runtime; a != nil {
					a.Name, a.SecretKey = key.AccessKey, key.SecretKey
					require.NoError(t, c.Admin().CreateAccount(t.Context(), *a))
				}
				if k.entries != nil {
					require.NoError(t, c.Admin().SetPermissions(t.Context(), "user", k.entries...))
				}
				if k.key != nil {
					key = *k.key
				}
				session, has := protocol.Session{Remote: netip.MustParseAddrPort("10.0.0.1:1"), Credentials: key}, strings.Fields("nothing "+k.has)
				try := func(server protocol.Conn, requests []protocol.Request) {
					defer server.Close()
					for _, q := range requests {
						_, err := server.Handle(t.Context(), q)
						want := slices.ContainsFunc(needs[nameOf(q)], func(need string) bool { return slices.Contains(has, need) })
						if want == errors.Is(err, protocol.ErrAccessDenied) {
							t.Errorf("%s needs one of %v, but the result is: %v", nameOf(q), needs[nameOf(q)], err)
						}
					}
				}
				try(protocol.FromNameServerConn(tr.nameServer.Connect(session)), toNameServer) // first, while the topic exists
				try(protocol.FromBrokerConn(tr.broker.Connect(session)), toBroker)
			})
		})
	}
}
