package remoting

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"net/netip"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/testutil/pipenet"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// example is a request and a response of one command with nothing left out.
type example struct {
	name         string
	cmd          codec
	q            protocol.Request
	r            any    // a pointer to the response
	frame, reply *Frame // the request and a possible response
	both         func(t *testing.T, form Serialize)
	// request and response decode a frame and, if it is valid, encode and decode it again.
	request, response func(t *testing.T, f *Frame)
}

func examplesOf() []example {
	at := time.UnixMilli(1700000000123)
	offset, max := int64(42), int32(16)
	sub := protocol.Subscription{Topic: "T", Expression: "TagA || B", ExpressionType: "TAG", Tags: []string{"TagA", "B"}, Codes: []int32{2598919, 66}, Version: 7}
	queues := []message.Queue{{Topic: "T", BrokerName: "broker-a", QueueID: 1}, {Topic: "T", BrokerName: "broker-a", QueueID: 2}}
	records := [][]byte{{0, 0, 0, 5, 1}, {0, 0, 0, 6, 2, 3}}
	brokers := []protocol.BrokerData{{Cluster: "c", BrokerName: "a", Addrs: map[int64]string{0: "127.0.0.1:1", 1: "[::1]:2"}, Zone: "z"}, {Cluster: "c", BrokerName: "b", Addrs: map[int64]string{2: "127.0.0.1:3"}}}
	version := protocol.DataVersion{StateVersion: 1, Timestamp: 2, Counter: 3}
	running := protocol.GetConsumerRunningInfoResponse{
		Orderly: true, Passive: true, Start: at, Concurrency: 20, Subscriptions: []protocol.Subscription{sub},
		Queues:    []protocol.ProcessQueueInfo{{Topic: "T", BrokerName: "broker-a", QueueID: 1, CommitOffset: 2, CachedMin: 3, CachedMax: 4, CachedCount: 5, CachedBytes: 6, Locked: true, Dropped: true, LastLock: at, LastPull: at, LastConsume: at, InOrder: protocol.OffsetRange{Count: 2, Min: 3, Max: 4}}},
		PopQueues: []protocol.PopQueueInfo{{Topic: "P", BrokerName: "broker-a", QueueID: protocol.AllQueues, Unacknowledged: 2, Dropped: true, LastPop: at}},
		Status:    map[string]protocol.ConsumeStatus{"T": {PullRate: 1.5, ConsumeRate: 2, FailRate: 0.25, PullTime: 1500 * time.Microsecond, ConsumeTime: time.Second, FailedLastHour: 3}},
	}
	producer := protocol.Connection{ClientID: "id", Addr: "127.0.0.1:5", Language: "GO", Version: 479}
	directly := protocol.ConsumeMessageDirectlyRequest{Group: "G", ClientID: "id", MsgID: "0A", Topic: "T", BrokerName: "b", TopicSysFlag: 1, GroupSysFlag: 2, Record: records[0]}
	running.Verbatim = bodyOf(commandOf[*protocol.GetConsumerRunningInfoRequest](), running)
	consumed := protocol.ConsumeMessageDirectlyResponse{Result: protocol.ConsumeException, Remark: "broken", Orderly: true, AutoCommit: true, Spent: 3 * time.Millisecond}
	consumed.Verbatim = bodyOf(commandOf[*protocol.ConsumeMessageDirectlyRequest](), consumed)
	topic := protocol.TopicConfig{
		Name: "T", ReadQueues: 1, WriteQueues: 2, Perm: 6, Order: true, SysFlag: 1, MultiTag: true, Attributes: protocol.AttributesOf(map[string]string{"message.type": "FIFO", "a": `"b"`}),
	}
	changed := topic
	changed.Attributes = protocol.AttributesOf(map[string]string{"+message.type": "FIFO", "-x": ""})
	offsets := map[message.Queue]int64{queues[0]: 5, queues[1]: 6}
	page := &protocol.Page{First: 1, Most: 2, Version: version}
	group := protocol.DefaultGroupConfig("G")
	group.ConsumeMessageOrderly, group.BrokerID, group.GroupSysFlag, group.Attributes = true, 1, 2, map[string]string{"a": "b"}
	ack := func(source protocol.PopSource, offset int64) protocol.Ack {
		return protocol.Ack{Group: "G", Topic: "T", Receipt: protocol.Receipt{
			StartOffset: 3, PopTime: at, Invisible: time.Minute, ReviveQueueID: 7, Source: source, BrokerName: "b", QueueID: 1, Offset: offset,
		}}
	}
	mode := protocol.RequestMode{Pop: true, ShareQueues: 2}
	group.RequestModes = map[string]protocol.RequestMode{"T": mode, "U": {}}
	group.Subscribed = protocol.LastSubscription{Topics: []string{"T", "U"}, Broadcasting: true, Version: 7}
	withPolicy := group
	withPolicy.Records = []protocol.SubscriptionRecord{{Topic: "T", State: protocol.SubscriptionActive, FromStart: true, Since: 3, UnusedMillis: 5, Version: 7}}
	withPolicy.RetryPolicy = &protocol.RetryPolicy{
		Type: protocol.RetryExponential, Customized: &protocol.CustomizedRetry{Next: []int64{1000, 5000}}, Exponential: &protocol.ExponentialRetry{Initial: 1, Max: 9, Multiplier: 3},
	}
	return []example{
		exchange(protocol.PopMessageRequest{
			LiteClient: "id", Prefetch: 3, MaxLiteTopics: 4,
			BornTime: time.UnixMilli(1700000000123),
			Group:    "G", Topic: "T", QueueID: -1, MaxMessages: 2, Invisible: time.Minute, Poll: time.Second, FromLast: true, Expression: "A", ExpressionType: "TAG", Order: true, AttemptID: "X", MaxReconsumeTimes: new(int32(-1)), OmitOrigin: true,
		}, protocol.PopMessageResponse{PopTime: at, Invisible: time.Minute, ReviveQueueID: 999, Remaining: 5, MaxPrefetch: 9, Cluster: "C", MaxReconsumeTimes: new(int32(0)), Records: records, Queues: []protocol.PoppedQueue{
			{QueueID: 1, StartOffset: 2, Offsets: []int64{3, 5}, Redeliveries: []int{0, 2}}, {Source: protocol.FromRetry, QueueID: 1, Offsets: []int64{0}, Redeliveries: []int{1}},
		}}),
		exchange(protocol.AckMessageRequest{Ack: ack(protocol.FromRetry, 4), Deferrable: true}, protocol.AckMessageResponse{}),
		exchange(protocol.BatchAckRequest{Acks: []protocol.Ack{ack(0, 3), ack(0, 20), ack(0, 4), ack(0, 4), ack(protocol.FromRetryV2, 5)}, Deferrable: true}, protocol.BatchAckResponse{Refused: []int{1, 4}}),
		exchange(protocol.ChangeInvisibleTimeRequest{Ack: ack(protocol.FromRetryV2, 4), Invisible: time.Second, Suspend: true, Renew: true, LastError: "why", LastOffset: 7}, protocol.ChangeInvisibleTimeResponse{PopTime: at, Invisible: time.Second, ReviveQueueID: 1}),
		exchange(protocol.PeekMessageRequest{Group: "G", Topic: "T", QueueID: 1, MaxMessages: 2}, protocol.PeekMessageResponse{Remaining: 3, Records: records}),
		exchange(protocol.NotificationRequest{Group: "G", Topic: "T", QueueID: 1, Poll: time.Second, Order: true, AttemptID: "X", LiteClient: "id"}, protocol.NotificationResponse{HasMessages: true}),
		exchange(protocol.PollingInfoRequest{Group: "G", Topic: "T", QueueID: 1}, protocol.PollingInfoResponse{Waiting: 2}),
		exchange(protocol.QueryAssignmentRequest{Group: "G", Topic: "T", ClientID: "id", Strategy: "AVG", Model: protocol.Broadcasting},
			protocol.QueryAssignmentResponse{Decided: true, Assignments: []protocol.Assignment{{Queue: queues[0], Pop: true}, {Queue: queues[1]}}}),
		exchange(protocol.SetRequestModeRequest{GroupRequestMode: protocol.GroupRequestMode{Group: "G", Topic: "T", RequestMode: mode}}, protocol.SetRequestModeResponse{}),
		exchange(protocol.GetAllRequestModesRequest{}, protocol.GetAllRequestModesResponse{Modes: []protocol.GroupRequestMode{
			{Group: "G", Topic: "T", RequestMode: mode}, {Group: "H", Topic: "T"}, {Group: "G", Topic: "U", RequestMode: mode},
		}}),
		exchange(protocol.SendMessageRequest{
			ProducerGroup: "P", Topic: "主题", DefaultTopic: "TBW102", DefaultTopicQueues: 4, QueueID: 1, SysFlag: 4, BornTime: at, Flag: 9,
			Properties: "TAGS\x01A\x02", ReconsumeTimes: 2, MaxReconsumeTimes: &max, Batch: true, Shared: true, Body: []byte("body"), Oneway: true,
		}, protocol.SendMessageResponse{MsgID: "C0A8", QueueID: 1, QueueOffset: 2, TransactionID: "X", Region: "R", TraceOn: true, RecallHandle: "H"}),
		exchange(protocol.SendReplyRequest{Message: protocol.SendMessageRequest{
			ProducerGroup: "P", Topic: "c_REPLY_TOPIC", DefaultTopic: "TBW102", DefaultTopicQueues: 4, QueueID: 1, SysFlag: 1, BornTime: at, Flag: 9,
			Properties: "TTL\x013\x02", ReconsumeTimes: 2, MaxReconsumeTimes: &max, Batch: true, Shared: true, Body: []byte("body"), Oneway: true,
		}}, protocol.SendMessageResponse{MsgID: "C0A8", QueueID: 1, QueueOffset: 2, TransactionID: "X", Region: "R", TraceOn: true, RecallHandle: "H"}),
		exchange(protocol.PushReplyRequest{
			ProducerGroup: "P", Topic: "c_REPLY_TOPIC", QueueID: 1, SysFlag: 1, Flag: -9, BornTime: at, StoreTime: at.Add(time.Second),
			BornHost: netip.MustParseAddrPort("[::1]:2"), StoreHost: netip.MustParseAddrPort("127.0.0.1:1"), Properties: "TTL\x013\x02", Body: []byte("body"),
		}, protocol.PushReplyResponse{}),
		exchange(protocol.CreateUserRequest{User: protocol.User{Name: "a", Admin: true, Disabled: true}, Secret: acl.NewSecret("s")}, protocol.ChangeAccountResponse{Addrs: []string{"a:1", "b:2"}}),
		exchange(protocol.UpdateUserRequest{Name: "a", Secret: acl.NewSecret("s"), Admin: new(false), Disabled: new(true)}, protocol.ChangeAccountResponse{Addrs: []string{"a:1", "b:2"}}),
		exchange(protocol.DeleteUserRequest{Name: "a"}, protocol.ChangeAccountResponse{Addrs: []string{"a:1", "b:2"}}),
		exchange(protocol.GetUserRequest{Name: "a"}, protocol.GetUserResponse{User: &protocol.User{Name: "a", Admin: true, Disabled: true}}),
		exchange(protocol.CreateACLRequest{Subject: "User:a", Entries: []protocol.ACLEntry{
			{Subject: "User:a", Resource: "Topic:T", Actions: []string{"Pub"}, SourceIPs: []string{"10.0.0.0/8"}, Allow: true, Default: true},
		}}, protocol.ChangeAccountResponse{Addrs: []string{"a:1", "b:2"}}),
		exchange(protocol.UpdateACLRequest{Subject: "User:a", Entries: []protocol.ACLEntry{
			{Subject: "User:a", Resource: "Topic:T", Actions: []string{"Pub"}, SourceIPs: []string{"10.0.0.0/8"}, Allow: true, Default: true},
		}}, protocol.ChangeAccountResponse{Addrs: []string{"a:1", "b:2"}}),
		exchange(protocol.DeleteACLRequest{Subject: "User:a", Resource: "Topic:T", Default: true}, protocol.ChangeAccountResponse{Addrs: []string{"a:1", "b:2"}}),
		exchange(protocol.GetACLRequest{Subject: "User:a"}, protocol.ListACLsResponse{Entries: []protocol.ACLEntry{
			{Subject: "User:a", Resource: "Topic:T", Actions: []string{"Pub"}, SourceIPs: []string{"10.0.0.0/8"}, Allow: true, Default: true},
		}}),
		exchange(protocol.ListUsersRequest{Filter: "a"}, protocol.ListUsersResponse{Users: []protocol.User{{Name: "a", Admin: true}, {Name: "ab"}}}),
		exchange(protocol.ListACLsRequest{SubjectFilter: "a", ResourceFilter: "T"}, protocol.ListACLsResponse{Entries: []protocol.ACLEntry{
			{Subject: "User:a", Resource: "Topic:T", Actions: []string{"All"}}, {Subject: "User:a", Resource: "Topic:*", Actions: []string{"Pub", "Sub"}, Allow: true, Default: true},
			{Subject: "User:ab", Resource: "Topic:T", Actions: []string{"Sub"}, Allow: true},
		}}),
		exchange(protocol.RecallMessageRequest{ProducerGroup: "P", Topic: "T", Handle: "H"}, protocol.RecallMessageResponse{MsgID: "K"}),
		exchange(protocol.EndTransactionRequest{
			Topic: "T", ProducerGroup: "P", TableIndex: 1, Position: 2, State: protocol.TransactionRollback, FromCheck: true, MsgID: "K", TransactionID: "X", Oneway: true,
		}, protocol.EndTransactionResponse{}),
		exchange(protocol.CheckTransactionStateRequest{
			Topic: "T", BrokerName: "b", TableIndex: 1, Position: 2, MsgID: "K", TransactionID: "X", OffsetMsgID: "C0A8", Record: []byte("record"),
		}, protocol.NoResponse{}),
		exchange(protocol.ReadReplicaRequest{From: 1, Beginning: true, ProbeDisk: true, ProbeNameServers: true}, protocol.ReadReplicaResponse{
			First: 1, End: 2, Confirmed: 3, LastEpoch: 4, Promised: 5, LostTables: 7, Epoch: 6, Beginning: []byte("{}"), Records: [][]byte{[]byte("a"), []byte("bc")},
			Pauses: []protocol.Period{{From: time.UnixMilli(5), To: time.UnixMilli(9)}, {From: time.UnixMilli(20), To: time.UnixMilli(30)}},
		}),
		exchange(protocol.ListScheduledRequest{Topic: "T", After: 1}, protocol.ListScheduledResponse{
			Messages: []protocol.ScheduledRecord{{Topic: "T", Due: at, Record: []byte("record")}}, Next: 2,
		}),
		exchange(protocol.CountJobsRequest{Group: "G"}, protocol.CountJobsResponse{Waiting: 1, Running: 2, Retrying: 3, Scheduled: 4, Dead: 5}),
		exchange(protocol.ListJobsRequest{Group: "G", State: protocol.JobRetrying, Max: 1, After: "a", Key: "k"}, protocol.ListJobsResponse{
			Jobs: []protocol.JobRecord{{Group: "G", Topic: "T", Due: at, Record: []byte("record"), State: protocol.JobRetrying}}, Next: "b",
		}),
		exchange(protocol.ChangeJobRequest{Group: "G", Topic: "T", MsgID: "id", GiveUp: true, Failures: 2}, protocol.ChangeJobResponse{}),
		exchange(protocol.ListLightQueuesRequest{After: "%LMQ%a"}, protocol.ListLightQueuesResponse{Topics: []string{"%LMQ%b"}, Next: "%LMQ%b"}),
		exchange(protocol.DeleteDeadLettersRequest{Group: "G", QueueID: 1, Letters: []protocol.StoredLetter{{Offset: 2, Position: 9}}},
			protocol.DeleteDeadLettersResponse{}),
		exchange(protocol.ListUnfinishedRequest{Group: "G", Topic: "T", QueueID: 1, From: 2, Max: 3}, protocol.ListUnfinishedResponse{
			End: 9, Popped: true, Messages: []protocol.UnfinishedMessage{{Offset: 3, Failures: 4, Due: at}}, Next: 5,
		}),
		exchange(protocol.DeferChangeRequest{BrokerNames: []string{"b"}, Change: []byte(`{"code":215,"body":{"Topic":"T"}}`)}, protocol.DeferChangeResponse{}),
		exchange(protocol.CatchUpRequest{List: []byte("{}")}, protocol.CatchUpResponse{}),
		exchange(protocol.ReadSnapshotRequest{Offset: 1, Settings: true, Progress: true, Own: true, Digest: []byte{1}},
			protocol.ReadSnapshotResponse{Data: []byte("data"), Last: true, Position: 7}),
		exchange(protocol.ReadBackupRequest{Offset: 1}, protocol.ReadBackupResponse{Data: []byte("data"), Last: true}),
		exchange(protocol.ResumeCheckHalfMessageRequest{Topic: "T", MsgID: "C0A8"}, protocol.ResumeCheckHalfMessageResponse{}),
		exchange(protocol.ListTransactionsRequest{Topic: "T", ProducerGroup: "P", After: 1}, protocol.ListTransactionsResponse{
			Transactions: []protocol.OpenTransaction{
				{Topic: "T", QueueID: 1, ProducerGroup: "P", TransactionID: "X", OffsetMsgID: "C0A8", TableIndex: 2, Position: 3, StoreTime: at, Checks: 4},
			},
			Next: 3,
		}),
		exchange(protocol.PullMessageRequest{
			Resume: true, Peek: true, OmitOrigin: true, Epoch: 3, Incarnation: "A", Group: "G", Topic: "T", QueueID: 1, Offset: 2, MaxMessages: 3, Commit: true, CommitOffset: 4, Suspend: 15 * time.Second,
			HasExpression: true, Expression: "A || B", ExpressionType: "TAG", SubVersion: 5,
		}, protocol.PullMessageResponse{Lost: []int64{0, 7}, Epoch: 3, Incarnation: "B", Cluster: "C", Code: protocol.PullRetryImmediately, NextBeginOffset: 1, MinOffset: 2, MaxOffset: 3, SuggestBrokerID: 4, Records: records, Private: true}),
		exchange(protocol.HeartbeatRequest{
			ClientID: "id", Language: "CPP", Version: 317, Producers: []string{"P", "Q"}, Fingerprint: -7, WithoutSubscriptions: true, GRPCAddr: "1.2.3.4:5",
			Consumers: []protocol.ConsumerData{{Group: "G", Model: protocol.Broadcasting, From: protocol.ConsumeFromTime, Passive: true, UnitMode: true, Subscriptions: []protocol.Subscription{sub}}},
		}, protocol.HeartbeatResponse{SubscriptionsWanted: true}),
		exchange(protocol.UnregisterClientRequest{ClientID: "id", ProducerGroup: "P", ConsumerGroup: "G"}, protocol.UnregisterClientResponse{}),
		exchange(protocol.GetConsumerListRequest{Group: "G", RankOf: "b"}, protocol.GetConsumerListResponse{ClientIDs: []string{"b", "a"}, Rank: 1, Members: 2}),
		exchange(protocol.QueryConsumerOffsetRequest{Group: "G", Topic: "T", QueueID: 1, CommittedOnly: true, WithIncarnation: true, FromLast: true}, protocol.QueryConsumerOffsetResponse{Offset: 7, Epoch: 2, Incarnation: "A"}),
		exchange(protocol.UpdateConsumerOffsetRequest{Epoch: 3, Incarnation: "A", Group: "G", Topic: "T", QueueID: 1, Offset: 12345678901, Oneway: true,
			Replay: true, Window: &protocol.Window{Position: 7, End: 12345678909, Unfinished: map[int64]int32{12345678901: 2, 12345678903: 0}, Due: map[int64]time.Time{12345678901: at}}}, protocol.UpdateConsumerOffsetResponse{Ignored: true}),
		exchange(protocol.GetMaxOffsetRequest{Topic: "T", QueueID: 1}, protocol.GetMaxOffsetResponse{Offset: 7}),
		exchange(protocol.GetMinOffsetRequest{Topic: "T", QueueID: 1}, protocol.GetMinOffsetResponse{Offset: 7}),
		exchange(protocol.SearchOffsetRequest{Topic: "T", QueueID: 1, Time: at, Boundary: protocol.BoundaryUpper}, protocol.SearchOffsetResponse{Offset: 7}),
		exchange(protocol.GetEarliestStoreTimeRequest{Topic: "T", QueueID: 1}, protocol.GetEarliestStoreTimeResponse{Time: at}),
		exchange(protocol.QueryMessageRequest{Topic: "T", Key: "k", MaxMessages: 3, From: at, To: at.Add(time.Hour), Unique: true, Below: 9},
			protocol.QueryMessageResponse{Records: records, More: true, IndexTime: at, IndexPosition: 5}),
		exchange(protocol.ViewMessageRequest{Position: 5}, protocol.ViewMessageResponse{Record: records[0]}),
		exchange(protocol.GetTopicStatsRequest{Topic: "T"}, protocol.GetTopicStatsResponse{Rate: 2.5, Queues: []protocol.QueueStats{{MinOffset: 1, MaxOffset: 2, LastStoreTime: at}, {MinOffset: 3, MaxOffset: 3}}}),
		exchange(protocol.CreateTopicRequest{Config: changed, Template: "TBW102"}, protocol.CreateTopicResponse{}),
		exchange(protocol.ConsumerSendMsgBackRequest{Group: "G", Position: 1024, DelayLevel: -1, MsgID: "M", Topic: "T", MaxReconsumeTimes: &max, UnitMode: true, LastError: "bad order", Delay: time.Minute, Attempts: 3}, protocol.ConsumerSendMsgBackResponse{DeadLetter: true}),
		exchange(protocol.LockQueuesRequest{Group: "G", ClientID: "id", Queues: queues}, protocol.LockQueuesResponse{Locked: queues[:1]}),
		exchange(protocol.UnlockQueuesRequest{Group: "G", ClientID: "id", Queues: queues, Oneway: true}, protocol.UnlockQueuesResponse{}),
		exchange(protocol.ResetOffsetRequest{Group: "G", Topic: "T", QueueID: 1, Time: at, Offset: &offset, BackwardOnly: true}, protocol.ResetOffsetResponse{Offsets: map[int]int64{0: 5, 3: 6}}),
		exchange(protocol.UpdateGroupRequest{Config: withPolicy}, protocol.UpdateGroupResponse{}),
		exchange(protocol.DeleteGroupRequest{Group: "G", CleanOffsets: true}, protocol.DeleteGroupResponse{}),
		exchange(protocol.GetGroupConfigRequest{Group: "G"}, protocol.GetGroupConfigResponse{Config: withPolicy}),
		exchange(protocol.GetTopicConsumersRequest{Topic: "T"}, protocol.GetTopicConsumersResponse{Groups: []string{"G", "H"}}),
		exchange(protocol.UpdateSubscriptionRequest{Group: "G", Topic: "T", State: protocol.SubscriptionDeclared, FromStart: true, Deferred: true}, protocol.UpdateSubscriptionResponse{}),
		exchange(protocol.ListSubscriptionsRequest{Group: "G"}, protocol.ListSubscriptionsResponse{Subscriptions: []protocol.SubscriptionBacklog{
			{Group: "G", Backlog: 3, Record: protocol.SubscriptionRecord{Topic: "T", State: protocol.SubscriptionActive, FromStart: true, Since: 3, UnusedMillis: 5, Version: 7}},
		}}),
		exchange(protocol.SyncLiteRequest{Group: "G", Topic: "T", ClientID: "id", Add: map[string]int64{"a": 7}, Remove: []string{"b"}, Replace: true, Leave: true, Wildcard: true, CheckOnly: true, ForReader: true, Start: "back", At: 2}, protocol.SyncLiteResponse{Wildcard: true}),
		exchange(protocol.NotifyLiteTakeoverRequest{Group: "G", ClientID: "id", Name: "a", Claim: 7}, protocol.NoResponse{}),
		exchange(protocol.GetBrokerLiteInfoRequest{}, protocol.GetBrokerLiteInfoResponse{MaxLightQueues: 9, Queues: 6, LightQueues: 5, Clients: 4, Subscriptions: 3, Offsets: 2, Blocked: 1,
			Expirations: map[string]int{"T": -1}, Bound: map[string][]string{"T": {"G"}}}),
		exchange(protocol.GetParentTopicInfoRequest{Topic: "T"}, protocol.GetParentTopicInfoResponse{Topic: "T", Expiration: 15, Groups: []string{"G"}, LiteTopics: 1, LightQueues: 2}),
		exchange(protocol.GetLiteTopicInfoRequest{Topic: "T", Name: "a"}, protocol.GetLiteTopicInfoResponse{Topic: "T", Name: "a",
			Stats: protocol.QueueStats{MinOffset: 1, MaxOffset: 2, LastStoreTime: time.UnixMilli(5)}, Subscribers: []protocol.LiteSubscriber{{Group: "G", ClientID: "id"}}}),
		exchange(protocol.GetLiteClientInfoRequest{Topic: "T", Group: "G", ClientID: "id", Limit: 1},
			protocol.GetLiteClientInfoResponse{Topic: "T", Group: "G", ClientID: "id", Count: 2, Queues: []string{"%LMQ%$T$a"}, LastPop: time.UnixMilli(5)}),
		exchange(protocol.GetLiteGroupInfoRequest{Group: "G", Name: "a", Limit: 1, At: 2}, protocol.GetLiteGroupInfoResponse{Topic: "T", Group: "G",
			Total: protocol.LiteLag{Name: "a", Lag: 1, Oldest: time.UnixMilli(5)}, Progress: &protocol.ConsumeStats{BrokerOffset: 2, ConsumerOffset: 1, LastTime: time.UnixMilli(4)},
			Largest: []protocol.LiteLag{{Name: "b", Lag: 3}}, Oldest: []protocol.LiteLag{{Name: "c", Lag: 2, Oldest: time.UnixMilli(3)}}}),
		exchange(protocol.TriggerLiteDispatchRequest{Group: "G", ClientID: "id"}, protocol.TriggerLiteDispatchResponse{}),
		exchange(protocol.CompactTopicRequest{Topic: "T"}, protocol.CompactTopicResponse{}),
		exchange(protocol.DeleteTopicRequest{Topic: "T"}, protocol.DeleteTopicResponse{}),
		exchange(protocol.GetConsumeStatsRequest{Group: "G", Topic: "T", TopicList: "A;B", WithScope: true},
			protocol.GetConsumeStatsResponse{Rate: 2.5, Brokers: []string{"a", "b"}, Unknown: "why", Queues: []protocol.ConsumeStats{{Topic: "A", QueueID: 2, BrokerOffset: 9, ConsumerOffset: -1, Skipped: 3}, {Topic: "T", QueueID: 1, BrokerOffset: 9, ConsumerOffset: 4, Skipped: 1, LastTime: at, InFlight: 1, Finished: 2}}}),
		exchange(protocol.GetConsumerConnectionRequest{Group: "G"}, protocol.GetConsumerConnectionResponse{
			Model: protocol.Broadcasting, From: protocol.ConsumeFromFirst, Passive: true, Members: []protocol.Connection{{ClientID: "id", Addr: "1.2.3.4:5", Language: "JAVA", Version: 317}}, Subscriptions: []protocol.Subscription{sub},
		}),
		exchange(protocol.CloneGroupOffsetRequest{From: "G", To: "H", Topic: "T"}, protocol.CloneGroupOffsetResponse{}),
		exchange(protocol.GetConsumerStatusRequest{Group: "G", Topic: "T", ClientID: "id"}, protocol.GetConsumerStatusResponse{Offsets: map[string]map[message.Queue]int64{"id": offsets, "other": {}}}),
		exchange(directly, consumed),
		exchange(protocol.CheckClientConfigRequest{ClientID: "id", Group: "G", Namespace: "N", Subscription: sub}, protocol.CheckClientConfigResponse{}),
		exchange(protocol.CreateTopicListRequest{Configs: []protocol.TopicConfig{topic, {Name: "U"}}}, protocol.CreateTopicListResponse{}),
		exchange(protocol.GetTopicConfigRequest{Topic: "T", MasterOnly: true}, protocol.GetTopicConfigResponse{Config: topic}),
		exchange(protocol.GetAllTopicConfigRequest{Page: page, WithIncarnations: true}, protocol.GetAllTopicConfigResponse{Topics: []protocol.TopicConfig{topic, {Name: "U", Incarnation: "A"}}, Version: version, Total: 7}),
		exchange(protocol.UpdateGroupListRequest{Configs: []protocol.GroupConfig{group, protocol.DefaultGroupConfig("H")}}, protocol.UpdateGroupListResponse{}),
		exchange(protocol.GetAllGroupConfigRequest{Page: page, WithSubscribed: true, MasterOnly: true}, protocol.GetAllGroupConfigResponse{Groups: []protocol.GroupConfig{group, protocol.DefaultGroupConfig("H")}, Version: version, Total: 7}),
		exchange(protocol.GetAllConsumerOffsetRequest{OnlyOwn: true, Epoch: 3, Own: []protocol.OwnOffset{{GroupOffset: protocol.GroupOffset{Group: "G", Topic: "T", QueueID: 1, Offset: 12345678901}, Moved: 3}, {GroupOffset: protocol.GroupOffset{Group: "G", Topic: "T", QueueID: 2}}}},
			protocol.GetAllConsumerOffsetResponse{OffsetTable: exampleOffsets(version), Position: 9, Own: []protocol.OwnOffset{{GroupOffset: protocol.GroupOffset{Group: "G", Topic: "T", QueueID: 1, Offset: 7}, Moved: 3}}}),
		exchange(protocol.NotifyMinBrokerIDRequest{BrokerName: "b", MinBrokerID: 1, MinBrokerAddr: "127.0.0.1:1", OfflineAddr: "127.0.0.1:2", HAAddr: "127.0.0.1:3", Oneway: true}, protocol.NotifyMinBrokerIDResponse{}),
		exchange(protocol.GetBrokerConfigRequest{}, protocol.GetBrokerConfigResponse{Settings: map[string]string{"brokerName": "b", "x": "a=b"}}),
		exchange(protocol.GetHAStatusRequest{}, protocol.GetHAStatusResponse{
			Master: true, End: 9, InSync: 1, Slaves: []protocol.HASlave{{Addr: "127.0.0.1:1", Acked: 7, Lag: 2, InSync: true, BytesPerSecond: 5, Sent: 8}, {Addr: "127.0.0.1:3"}},
			Client: protocol.HAClient{LastRead: at, LastWrite: at.Add(time.Second), MasterAddr: "127.0.0.1:2", BytesPerSecond: 3, End: 4, MasterEnd: 5, Active: true},
		}),
		exchange(protocol.GetEpochCacheRequest{}, protocol.GetEpochCacheResponse{
			Cluster: "c", BrokerName: "b", BrokerID: 1, Epochs: []protocol.EpochEntry{{Epoch: 1, First: 1, End: 7}, {Epoch: 3, First: 8, End: 9}}, End: 9,
		}),
		exchange(protocol.GetAllDelayOffsetRequest{}, protocol.GetAllDelayOffsetResponse{
			DelayProgress: protocol.DelayProgress{Version: version, Offsets: map[int]int64{1: 5, 18: 6}, Deleted: map[string]map[int]int64{"T": {1: 7, 3: 8}}}, Position: 9,
		}),
		exchange(protocol.GetConsumerRunningInfoRequest{Group: "G", ClientID: "id", Stacks: true}, running),

		exchange(protocol.RegisterBrokerRequest{
			Cluster: "c", BrokerName: "b", BrokerID: 1, Addr: "127.0.0.1:1", HAAddr: "127.0.0.1:2", HeartbeatTimeout: time.Minute, Version: version,
			Topics: []protocol.TopicConfig{{Name: "T", ReadQueues: 1, WriteQueues: 2, Perm: 6, Order: true, SysFlag: 1}}, FilterServers: []string{"f"}, Zone: "z", ListDigest: "d", AllTopics: true,
		}, protocol.RegisterBrokerResponse{MasterAddr: "127.0.0.1:3", HAAddr: "127.0.0.1:4", OrderTopics: map[string]string{"T": "a:4;b:4"}, List: []byte("{}")}),
		exchange(protocol.UnregisterBrokerRequest{Cluster: "c", BrokerName: "b", BrokerID: 1, Addr: "127.0.0.1:1"}, protocol.UnregisterBrokerResponse{}),
		exchange(protocol.BrokerHeartbeatRequest{Cluster: "c", BrokerName: "b", BrokerID: 1, Addr: "127.0.0.1:1"}, protocol.BrokerHeartbeatResponse{}),
		exchange(protocol.QueryDataVersionRequest{Cluster: "c", BrokerName: "b", BrokerID: 1, Addr: "127.0.0.1:1", Version: version}, protocol.QueryDataVersionResponse{Changed: true, Version: version}),
		exchange(protocol.GetRouteRequest{Topic: "T", Zone: "z"}, protocol.GetRouteResponse{Route: protocol.TopicRoute{
			OrderConf: "a:2", Queues: []protocol.QueueData{{BrokerName: "a", ReadQueues: 1, WriteQueues: 2, Perm: 6, SysFlag: 3}}, Brokers: brokers, FilterServers: map[string][]string{"127.0.0.1:1": {"f"}},
		}}),
		exchange(protocol.GetClusterInfoRequest{}, protocol.GetClusterInfoResponse{Brokers: brokers, Stopped: brokers}),
		exchange(protocol.GetAllTopicsRequest{}, protocol.GetAllTopicsResponse{Topics: []string{"A", "B"}}),
		exchange(protocol.GetTopicsByClusterRequest{Cluster: "c"}, protocol.GetTopicsByClusterResponse{Topics: []string{"A", "B"}}),
		exchange(protocol.GetSystemTopicsRequest{}, protocol.GetSystemTopicsResponse{Topics: []string{"a", "c"}, BrokerAddr: "127.0.0.1:1"}),
		exchange(protocol.MergeBrokerListRequest{List: []byte("{}"), Durable: true}, protocol.MergeBrokerListResponse{List: []byte("{}")}),
		exchange(protocol.GetAbsentBrokersRequest{Topic: "T", Possibly: true}, protocol.GetAbsentBrokersResponse{BrokerNames: []string{"a", "b"}}),
		exchange(protocol.GetUnitTopicsRequest{Which: protocol.UnitTopicsForeign}, protocol.GetUnitTopicsResponse{Topics: []string{"A", "B"}}),
		exchange(protocol.GetBrokerMemberGroupRequest{Cluster: "c", BrokerName: "a"}, protocol.GetBrokerMemberGroupResponse{Cluster: "c", BrokerName: "a", Addrs: brokers[0].Addrs}),
		exchange(protocol.RegisterTopicRequest{Topic: "T", Queues: []protocol.QueueData{{BrokerName: "a", ReadQueues: 1, WriteQueues: 2, Perm: 6, SysFlag: 3}}}, protocol.RegisterTopicResponse{}),
		exchange(protocol.DeleteTopicRouteRequest{Topic: "T", Cluster: "c"}, protocol.DeleteTopicRouteResponse{}),
		exchange(protocol.WipeWritePermRequest{BrokerName: "a"}, protocol.WipeWritePermResponse{Topics: 3}),
		exchange(protocol.AddWritePermRequest{BrokerName: "a"}, protocol.AddWritePermResponse{Topics: 3}),
		exchange(protocol.PutKVConfigRequest{Namespace: "N", Key: "主题", Value: "a:4;b:4"}, protocol.PutKVConfigResponse{}),
		exchange(protocol.GetKVConfigRequest{Namespace: "N", Key: "k"}, protocol.GetKVConfigResponse{Value: "a:4;b:4"}),
		exchange(protocol.DeleteKVConfigRequest{Namespace: "N", Key: "k"}, protocol.DeleteKVConfigResponse{}),
		exchange(protocol.ListKVConfigRequest{Namespace: "N"}, protocol.ListKVConfigResponse{Table: map[string]string{"k": "v", "主题": `"x"`}}),
		exchange(protocol.UpdateBrokerConfigRequest{Settings: "a=b\n"}, protocol.UpdateBrokerConfigResponse{}),
		exchange(protocol.GetRuntimeInfoRequest{}, protocol.GetRuntimeInfoResponse{Values: map[string]string{"putTps": "1 2 3"}}),
		exchange(protocol.GetStatsRequest{Name: "GROUP_GET_NUMS", Key: "T@G"}, protocol.GetStatsResponse{
			Minute: protocol.StatsItem{Sum: 1, Rate: 0.5, PerRequest: 2}, Hour: protocol.StatsItem{Sum: 3, Rate: 1e-7, PerRequest: 4}, Day: protocol.StatsItem{Sum: 5, Rate: 6, PerRequest: 7},
		}),
		exchange(protocol.GetBrokerConsumeStatsRequest{OrderedOnly: true}, protocol.GetBrokerConsumeStatsResponse{BrokerAddr: "127.0.0.1:1", Groups: map[string][]protocol.GetConsumeStatsResponse{
			"G": {{Rate: 1.5, Queues: []protocol.ConsumeStats{{Topic: "T", QueueID: 1, BrokerOffset: 9, ConsumerOffset: 2, LastTime: at, InFlight: 1, Finished: 2, Pulled: 3}}}},
		}}),
		exchange(protocol.GetConsumeTimeSpanRequest{Group: "G", Topic: "T"}, protocol.GetConsumeTimeSpanResponse{Queues: []protocol.TimeSpan{
			{QueueID: 1, First: at, Last: at.Add(time.Hour), Consumed: at.Add(time.Second), Delay: time.Minute},
		}}),
		exchange(protocol.GetProducerConnectionRequest{Group: "P"}, protocol.GetProducerConnectionResponse{Members: []protocol.Connection{producer}}),
		exchange(protocol.GetProducersRequest{}, protocol.GetProducersResponse{Groups: map[string][]protocol.ProducerConnection{"P": {{Connection: producer, LastHeartbeat: at}}}}),
		exchange(protocol.GetBrokerSystemTopicsRequest{}, protocol.GetBrokerSystemTopicsResponse{Topics: []string{"A", "B"}}),
		exchange(protocol.GetGroupTopicsRequest{Group: "G"}, protocol.GetGroupTopicsResponse{Topics: []string{"A", "B"}, BrokerAddr: "127.0.0.1:1"}),
		exchange(protocol.GetSubscriptionRequest{Group: "G", Topic: "T"}, protocol.GetSubscriptionResponse{Subscription: &sub}),
		exchange(protocol.QueryConsumeQueueRequest{Topic: "T", QueueID: 1, Offset: 2, Count: 3, Group: "G"}, protocol.QueryConsumeQueueResponse{
			MinOffset: 1, MaxOffset: 9, Subscription: &sub, Entries: []protocol.QueueEntry{{Position: 4, Size: 5, TagsCode: -6, Matches: true}},
		}),
		exchange(protocol.DeleteExpiredRequest{}, protocol.DeleteExpiredResponse{}),
		exchange(protocol.CleanUnusedTopicsRequest{}, protocol.CleanUnusedTopicsResponse{}),
		exchange(protocol.UpdateNameServerConfigRequest{Settings: "a=b\n"}, protocol.UpdateNameServerConfigResponse{}),
		exchange(protocol.GetNameServerConfigRequest{}, protocol.GetNameServerConfigResponse{Settings: map[string]string{"orderMessageEnable": "true", "x": "a=b"}}),

		exchange(protocol.NotifyConsumerIDsChangedRequest{Elected: true, Group: "G", Reset: message.Queue{Topic: "T", BrokerName: "b", QueueID: -1}},
			protocol.NoResponse{}),
		exchange(protocol.ResetConsumerOffsetRequest{Group: "G", Topic: "T", Time: at, Offsets: offsets}, protocol.NoResponse{}),
		exchange(protocol.PeerConsumerStatusRequest{Group: "G", Topic: "T"}, protocol.PeerConsumerStatusResponse{Offsets: offsets}),
	}
}

// bodyOf returns the encoded body of a response.
func bodyOf[Q, R any, P requestPtr[Q, R]](c *command[P, R], r R) []byte {
	return responseOf(c, new(Q), &r).Body
}

// wire sends a frame over the wire.
func wire(t *testing.T, f *Frame) *Frame {
	t.Helper()
	b, err := f.Append(nil)
	require.NoError(t, err)
	back, err := Read(bytes.NewReader(b))
	require.NoError(t, err)
	return back
}

func exchange[Q, R any, P requestPtr[Q, R]](q Q, r R) example {
	c := commandOf[P, R]()
	reply := responseTo(&Frame{})
	c.encodeResponse(site{broker: "broker-a"}, &q, &r, reply)
	return example{
		name: strings.TrimSuffix(reflect.TypeFor[Q]().Name(), "Request"),
		cmd:  c, q: P(&q), r: &r,
		frame: c.request(&q), reply: reply,
		both: func(t *testing.T, form Serialize) {
			require.Empty(t, zeroFields(reflect.ValueOf(q)), "an example leaves nothing out")
			require.Empty(t, zeroFields(reflect.ValueOf(r)), "an example leaves nothing out")
			f := c.request(&q)
			f.Serialize = form
			back, err := c.decodeRequest(wire(t, f))
			require.NoError(t, err)
			assert.Equal(t, q, *back)

			reply := responseTo(f)
			c.encodeResponse(site{broker: "broker-a"}, &q, &r, reply)
			assert.Equal(t, form, reply.Serialize, "the response uses the request's header format")
			got, err := c.read(wire(t, reply))
			require.NoError(t, err)
			assert.Equal(t, r, *got)
		},
		request: func(t *testing.T, f *Frame) {
			q, err := c.decodeRequest(f)
			if err != nil {
				require.True(t, errors.Is(err, errBadHeader) || errors.Is(err, errBadBody) || errors.As(err, new(*protocol.Error)), "%v", err)
				return
			}
			again := c.request(q)
			b, err := again.Append(nil)
			if err != nil {
				return // larger than a frame may be
			}
			read, err := Read(bytes.NewReader(b))
			require.NoError(t, err)
			_, err = c.decodeRequest(read)
			require.NoError(t, err)
		},
		response: func(t *testing.T, f *Frame) {
			r, err := c.read(f)
			if err != nil {
				return
			}
			reply := responseTo(&Frame{})
			c.encodeResponse(site{broker: "broker-a"}, new(Q), r, reply)
			_, err = reply.Append(nil)
			require.NoError(t, err)
		},
	}
}

// zeroFields lists the fields of a struct that have no value. Only the first element of a list is
// checked.
func zeroFields(v reflect.Value) (names []string) {
	if t := v.Type(); t.Kind() != reflect.Struct || t == reflect.TypeFor[time.Time]() || t == reflect.TypeFor[netip.AddrPort]() {
		return nil
	}
	for i := range v.NumField() {
		f := v.Field(i)
		if v.Type() == reflect.TypeFor[protocol.TopicConfig]() && v.Type().Field(i).Name == "Incarnation" {
			continue // only the table of all topics has it
		}
		if f.IsZero() && f.Kind() != reflect.Func {
			names = append(names, v.Type().Field(i).Name)
			continue
		}
		names = append(names, zeroFields(f)...)
	}
	return names
}

func TestEveryCommandSurvivesTheWire(t *testing.T) {
	for _, e := range examplesOf() {
		for form, name := range map[Serialize]string{JSON: "JSON", Binary: "binary"} {
			if form == Binary && !e.frame.fitsBinary() {
				continue
			}
			t.Run(e.name+" "+name, func(t *testing.T) { e.both(t, form) })
		}
	}
}

// methodsOf lists the methods of a service.
func methodsOf[S any]() (names []string) {
	s := reflect.TypeFor[S]()
	for i := range s.NumMethod() {
		if name := s.Method(i).Name; name != "Close" {
			names = append(names, name)
		}
	}
	return names
}

// checkMethods serves the example of every command of a receiver. Each typed method
// of S must be reached by one command, and no other command may reach one.
func checkMethods[S any](t *testing.T, to receiver, typedOnly func(*recorder) protocol.Handler) {
	var called []string
	for _, e := range examplesOf() {
		if !e.cmd.goesTo(to) {
			continue
		}
		r := &recorder{}
		e.cmd.serve(t.Context(), typedOnly(r), site{}, e.frame)
		if slices.Contains(methodsOf[S](), e.cmd.title()) {
			assert.Equal(t, []string{e.cmd.title()}, r.called)
		}
		called = append(called, r.called...)
	}
	assert.ElementsMatch(t, methodsOf[S](), called)
}

func TestEveryMethodHasOneCommand(t *testing.T) {
	checkMethods[protocol.BrokerConn](t, toBroker, func(r *recorder) protocol.Handler {
		return protocol.FromBrokerConn(struct{ protocol.BrokerConn }{protocol.AsBrokerConn(r)})
	})
	checkMethods[protocol.NameServerConn](t, toNameServer, func(r *recorder) protocol.Handler {
		return protocol.FromNameServerConn(struct{ protocol.NameServerConn }{protocol.AsNameServerConn(r)})
	})
	checkMethods[protocol.Peer](t, toClient, func(r *recorder) protocol.Handler {
		return protocol.FromPeer(struct{ protocol.Peer }{protocol.AsPeer(r)})
	})
}

// requestTypes reads the names of the request types from package protocol's source:
// those named ...Request, and any other with an Info method.
func requestTypes(t *testing.T) (names []string) {
	files, err := filepath.Glob("../protocol/*.go")
	require.NoError(t, err)
	for _, name := range files {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, 0)
		require.NoError(t, err)
		for n := range ast.Preorder(file) {
			switch n := n.(type) {
			case *ast.TypeSpec:
				if n.Name.Name != "Request" && strings.HasSuffix(n.Name.Name, "Request") {
					names = append(names, n.Name.Name)
				}
			case *ast.FuncDecl:
				if n.Recv != nil && n.Name.Name == "Info" {
					names = append(names, strings.TrimPrefix(types.ExprString(n.Recv.List[0].Type), "*"))
				}
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func TestEveryRequestHasACodecAndAnExample(t *testing.T) {
	var have []string
	for _, e := range examplesOf() {
		have = append(have, e.name+"Request")
		_, err := testTable.outgoing(e.q)
		assert.NoError(t, err, "%s: add the command to its file's list, with Info().Code among its codes", e.name)
		assert.True(t, e.cmd.goesTo(toBroker|toNameServer|toClient), "%s has no receiver", e.name)
	}
	slices.Sort(have)
	assert.Equal(t, requestTypes(t), have, "each request type needs one entry in examplesOf")

	owners := make(map[protocol.Code]string)
	for _, c := range allCommands() {
		for _, code := range c.wire() {
			assert.Empty(t, owners[code], "%s reuses code %d", c.title(), code)
			owners[code] = c.title()
		}
	}
}

// Each example crosses a connection to each kind of receiver. Its own receivers get
// it unchanged, and the others refuse it.
func TestHandleCarriesEveryCommandToItsReceiversOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		got := make(chan protocol.Request, 1)
		var reply atomic.Pointer[any]
		srv := handlerFunc(func(_ context.Context, q protocol.Request) (any, error) {
			got <- protocol.DetachRequest(q)
			return *reply.Load(), nil
		})
		tr := NewTransport("127.0.0.1", pipenet.New())
		check := func(to receiver, h protocol.Handler) {
			for _, e := range examplesOf() {
				reply.Store(&e.r)
				r, err := h.Handle(t.Context(), e.q)
				synctest.Wait()
				switch {
				case e.q.Info().Oneway:
					assert.NoError(t, err, e.name)
					assert.True(t, r == nil, e.name)
				case e.cmd.goesTo(to):
					assert.NoError(t, err, e.name)
					assert.Equal(t, e.r, r)
				default:
					assert.ErrorIs(t, err, protocol.ErrNotSupported, e.name)
					assert.True(t, r == nil, e.name)
				}
				if e.cmd.goesTo(to) {
					require.Len(t, got, 1, e.name)
					assert.Equal(t, e.q, <-got)
				}
				require.Empty(t, got, e.name)
			}
			_, err := h.Handle(t.Context(), &struct{ protocol.GetMaxOffsetRequest }{})
			assert.ErrorIs(t, err, protocol.ErrNotSupported, "a foreign type with a known code")
		}
		for _, to := range []receiver{toBroker, toNameServer} {
			peers := make(chan protocol.Peer, 1)
			lis, err := tr.listen(t.Context(), protocol.Listen{}, endpoint{kind: to, broker: "broker-a", connect: func(s protocol.Session) protocol.Conn {
				peers <- s.Peer
				return srv
			}})
			require.NoError(t, err)
			defer lis.Close()
			conn, err := tr.dial(t.Context(), protocol.Dial{Node: "client", Addr: lis.Addr(), Peer: protocol.AsPeer(srv)})
			require.NoError(t, err)
			defer conn.Close()
			check(to, conn)
			check(toClient, protocol.FromPeer(<-peers))
		}
	})
}

func TestFieldsThatAreMissingOrWrongAreNamed(t *testing.T) {
	for _, c := range []struct {
		fields Fields
		want   string
	}{
		{Fields{{"a", "P"}}, "the field b is missing"},
		{Fields{{"a", "P"}, {"b", "T"}, {"e", "x"}}, `the field e is "x", not a 32-bit integer`},
		{Fields{{"a", "P"}, {"b", "T"}, {"e", "4294967296"}}, `the field e is "4294967296", not a 32-bit integer`},
		{Fields{{"a", strings.Repeat("P", 1000)}, {"b", "T"}, {"e", strings.Repeat("9", 1000)}}, "..."},
	} {
		f := &Frame{Code: codeSendMessageV2, Ext: c.fields}
		reply := sendMessage().serve(t.Context(), nil, site{}, f)
		require.NotNil(t, reply)
		assert.EqualValues(t, protocol.SystemError, reply.Code)
		assert.Contains(t, reply.Remark, c.want)
		assert.Contains(t, reply.Remark, "SendMessage: ")
		assert.Less(t, len(reply.Remark), 200)
	}
}

func TestAnErrorKeepsItsCodeRemarkAndServer(t *testing.T) {
	want := &protocol.Error{Code: protocol.TopicNotExist, Remark: "no such topic", Broker: "broker-a"}
	c := commandOf[*protocol.GetMaxOffsetRequest]()
	var srv handlerFunc = func(context.Context, protocol.Request) (any, error) {
		return nil, fmt.Errorf("wrapped: %w", want)
	}
	f := c.request(&protocol.GetMaxOffsetRequest{Topic: "T"})
	_, err := c.read(wire(t, c.serve(t.Context(), srv, site{}, wire(t, f))))
	assert.Equal(t, want, err)

	srv = func(context.Context, protocol.Request) (any, error) {
		return nil, errors.New("broken")
	}
	_, err = c.read(wire(t, c.serve(t.Context(), srv, site{}, f)))
	assert.Equal(t, &protocol.Error{Code: protocol.SystemError, Remark: "broken"}, err)

	ctx, cancel := context.WithCancel(t.Context())
	srv = func(ctx context.Context, _ protocol.Request) (any, error) {
		cancel()
		return nil, ctx.Err()
	}
	assert.Nil(t, c.serve(ctx, srv, site{}, f), "a handler that gave up sends no response")
}

func TestStoredSendReturnsResponseWithError(t *testing.T) {
	for _, code := range []protocol.Code{protocol.FlushDiskTimeout, protocol.SlaveNotAvailable, protocol.FlushSlaveTimeout} {
		c := sendMessage()
		want := &protocol.SendMessageResponse{MsgID: "id", QueueID: 1, QueueOffset: 2}
		var srv handlerFunc = func(context.Context, protocol.Request) (any, error) {
			return want, &protocol.Error{Code: code, Remark: "late", Broker: "b"}
		}
		f := c.request(&protocol.SendMessageRequest{ProducerGroup: "P", Topic: "T", BornTime: time.UnixMilli(1)})
		r, err := c.read(wire(t, c.serve(t.Context(), srv, site{}, f)))
		assert.Equal(t, &protocol.Error{Code: code, Remark: "late", Broker: "b"}, err)
		assert.Equal(t, want, r)
	}
}

func TestOnewayRequestsGetNoResponse(t *testing.T) {
	r := &recorder{}
	f := sendMessage().request(&protocol.SendMessageRequest{ProducerGroup: "P", Topic: "T", BornTime: time.UnixMilli(1), Oneway: true})
	assert.True(t, wire(t, f).Oneway())
	assert.Nil(t, sendMessage().serve(t.Context(), r, site{}, f))
	assert.Len(t, r.called, 1)
	assert.Nil(t, sendMessage().serve(t.Context(), r, site{}, &Frame{Code: 310, Flag: FlagOneway}), "not even with an error")
}

func exampleOffsets(version protocol.DataVersion) protocol.OffsetTable {
	return protocol.OffsetTable{
		Version: version,
		Offsets: []protocol.GroupOffset{{Group: "G", Topic: "%RETRY%G", Offset: 1}, {Group: "G", Topic: "T", QueueID: 2, Offset: 7}, {Group: "G", Topic: "T", QueueID: 10, Offset: 12345678901}, {Group: "H", Topic: "T"}},
		Resets:  []protocol.GroupOffset{{Group: "G", Topic: "T", QueueID: 2, Offset: 7}, {Group: "G", Topic: "T", QueueID: 3, Offset: -1}},
		Moves:   []protocol.GroupOffset{{Group: "G", QueueID: -1, Offset: 2}, {Topic: "T", QueueID: -1, Offset: 3}, {Group: "G", Topic: "T", QueueID: 2, Offset: 4}},
		Moved:   5, MovedBefore: 1,
	}
}

func TestEmptyListsAreWritten(t *testing.T) {
	for want, f := range map[string]*Frame{
		`{"consumerIdList":[]}`: responseOf(commandOf[*protocol.GetConsumerListRequest](), &protocol.GetConsumerListRequest{}, &protocol.GetConsumerListResponse{}),
		`{"lockOKMQSet":[]}`:    responseOf(commandOf[*protocol.LockQueuesRequest](), &protocol.LockQueuesRequest{}, &protocol.LockQueuesResponse{}),
		`{"topicList":[]}`:      responseOf(commandOf[*protocol.GetAllTopicsRequest](), &protocol.GetAllTopicsRequest{}, &protocol.GetAllTopicsResponse{}),
		`{"brokerDatas":[{"brokerAddrs":{},"brokerName":"b","cluster":"","enableActingMaster":false}],"filterServerTable":{},"queueDatas":[]}`: responseOf(commandOf[*protocol.GetRouteRequest](), &protocol.GetRouteRequest{}, &protocol.GetRouteResponse{Route: protocol.TopicRoute{Brokers: []protocol.BrokerData{{BrokerName: "b"}}}}),
		`{"offsetTable":{{"brokerName":"broker-a","queueId":1,"topic":"T"}:5,{"brokerName":"broker-a","queueId":2,"topic":"T"}:6}}`:            responseOf(commandOf[*protocol.ResetOffsetRequest](), &protocol.ResetOffsetRequest{Topic: "T"}, &protocol.ResetOffsetResponse{Offsets: map[int]int64{2: 6, 1: 5}}),
	} {
		assert.Equal(t, want, string(f.Body))
	}
}

func responseOf[Q, R any, P requestPtr[Q, R]](c *command[P, R], q *Q, r *R) *Frame {
	f := responseTo(&Frame{})
	c.encodeResponse(site{broker: "broker-a"}, q, r, f)
	return f
}

func TestTimeBoundaryValues(t *testing.T) {
	q, err := commandOf[*protocol.QueryMessageRequest]().decodeRequest(wire(t, commandOf[*protocol.QueryMessageRequest]().request(&protocol.QueryMessageRequest{Topic: "T", Key: "k"})))
	require.NoError(t, err)
	assert.True(t, q.From.IsZero() && q.To.IsZero(), "no bound")

	reset, err := commandOf[*protocol.ResetOffsetRequest]().decodeRequest(wire(t, commandOf[*protocol.ResetOffsetRequest]().request(&protocol.ResetOffsetRequest{Topic: "T", Group: "G", QueueID: -3})))
	require.NoError(t, err)
	assert.Equal(t, &protocol.ResetOffsetRequest{Topic: "T", Group: "G", QueueID: -1}, reset, "to the end, all queues")

	e, err := commandOf[*protocol.GetEarliestStoreTimeRequest]().read(wire(t, responseOf(commandOf[*protocol.GetEarliestStoreTimeRequest](), &protocol.GetEarliestStoreTimeRequest{}, &protocol.GetEarliestStoreTimeResponse{})))
	require.NoError(t, err)
	assert.True(t, e.Time.IsZero())

	pull := protocol.PullMessageRequest{Group: "G", Topic: "T", Suspend: time.Nanosecond}
	p, err := pullMessage().decodeRequest(pullMessage().request(&pull))
	require.NoError(t, err)
	assert.Equal(t, time.Millisecond, p.Suspend, "a long poll stays a long poll")
	f := pullMessage().request(&pull)
	for i, x := range f.Ext {
		if x.Name == "suspendTimeoutMillis" {
			f.Ext[i].Value = "9223372036854775807"
		}
	}
	p, err = pullMessage().decodeRequest(f)
	require.NoError(t, err)
	assert.Positive(t, p.Suspend)
}

func TestAPullNeedsAllItsOffsets(t *testing.T) {
	f := responseOf(pullMessage(), nil, &protocol.PullMessageResponse{Code: protocol.PullOffsetMoved, NextBeginOffset: 7})
	for i := range f.Ext {
		less := *f
		less.Ext = slices.Delete(slices.Clone(f.Ext), i, i+1)
		_, err := pullMessage().read(&less)
		assert.ErrorIs(t, err, errBadHeader)
	}
	for _, body := range []string{"\x00", "\x00\x00\x00\x03", "\x00\x00\x00\x00", "\x00\x00\x00\x05", "\xff\xff\xff\xff", "\x00\x00\x00\x05a\x00"} {
		bad := *f
		bad.Body = []byte(body)
		_, err := pullMessage().read(&bad)
		assert.ErrorIs(t, err, errBadHeader, "%q", body)
	}
}

func TestErrorResponseWithoutFieldsReturnsTheError(t *testing.T) {
	r, err := sendMessage().read(&Frame{Flag: FlagResponse, Code: int32(protocol.FlushDiskTimeout), Remark: "late"})
	assert.Nil(t, r)
	assert.ErrorIs(t, err, &protocol.Error{Code: protocol.FlushDiskTimeout, Remark: "late"})
	_, err = sendMessage().read(&Frame{Flag: FlagResponse, Code: int32(protocol.Success)})
	require.Error(t, err)
	var e *protocol.Error
	assert.False(t, errors.As(err, &e), "a malformed response")
}

// A layout gets pointers in both directions, and callers share what they send. The
// second goroutine lets the race detector see a write of an equal value.
func TestEncodingDoesNotModifyItsInput(t *testing.T) {
	want := examplesOf()
	for i, e := range examplesOf() {
		srv := handlerFunc(func(context.Context, protocol.Request) (any, error) { return e.r, nil })
		var wg sync.WaitGroup
		for range 2 {
			wg.Go(func() {
				f := e.cmd.encode(new(Frame), e.q, LanguageUnknown)
				f.Flag &^= FlagOneway
				e.cmd.serve(t.Context(), srv, site{}, f)
			})
		}
		wg.Wait()
		assert.Equal(t, want[i].q, e.q)
		assert.Equal(t, want[i].r, e.r)
	}
}
