package eventtext_test

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	mq "github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/eventtext"
)

func queues(ids ...int) (list []mq.MessageQueue) {
	for _, id := range ids {
		list = append(list, mq.MessageQueue{Topic: "T", BrokerName: "b", QueueID: id})
	}
	return list
}

func TestEveryKindOfEventHasASentence(t *testing.T) {
	base, cause := mq.EventBase{Node: "N"}, errors.New("the cause")
	covered := make(map[string]bool)
	for want, e := range map[string]mq.Event{
		"N added the master of b at A to":                     mq.BrokerRegistered{EventBase: base, Broker: "b", Addr: "A"},
		"a slave of b at A from its routes, because its hea":  mq.BrokerExpired{Broker: "b", ID: 1, Addr: "A", Reason: "silent"},
		"route of a, b, c, d, e and 2 more,":                  mq.RouteChanged{Topics: strings.Fields("a b c d e f g")},
		"to slave 2, whose log matches up to position 7":      mq.SlaveConnected{ID: 2, Position: 7},
		"stopped replicating to A: the cause":                 mq.SlaveDisconnected{ID: -1, Addr: "A", Err: cause},
		"follows member 1 as its master in epoch 2":           mq.MasterFollowed{ID: 1, Epoch: 2},
		"N lost its master and keeps trying to connect.":      mq.MasterLost{EventBase: base},
		"master b/1 let its lease run out":                    mq.ElectionStarted{Broker: "b", ID: 1, Expired: true},
		"elected master for epoch 2":                          mq.Elected{Epoch: 2},
		"made b/1 master for epoch 3 although":                mq.UncleanElection{Broker: "b", ID: 1, Epoch: 3},
		"removed the last 3 records":                          mq.Truncated{From: 10, To: 7},
		"position 5, because its own was empty":               mq.LogRestarted{Position: 5},
		"has data in D":                                       mq.UnconfiguredBrokerFound{UnconfiguredBroker: mq.UnconfiguredBroker{Dir: "D"}},
		"c joined the group g":                                mq.MemberJoined{Client: "c", Group: "g"},
		"keeps trying to connect: the connection was closed.": mq.MasterLost{Err: errors.New("ha: the connection to A was lost: EOF")},
		"a send failed: the connection was refused.":          mq.BrokerAvoided{Err: errors.New("dial tcp A: connect: connection refused")},
		"because it shut down.":                               mq.MemberLeft{Reason: "unregistered"},
		"took queue b:2 and released queues b:0 and b:3 of":   mq.Rebalanced{Topic: "T", Before: queues(0, 1, 3), After: queues(1, 2)},
		"queue b:1 of T moved from x to y, because x left":    mq.QueuesMoved{Topic: "T", From: "x", To: "y", Queues: queues(1), Reason: "left"},
		"may be skipped: how":                                 mq.SubscriptionsDiffer{How: "how"},
		"(A and B)":                                           mq.DuplicateClient{Addrs: []string{"A", "B"}},
		"has 2 members for 1 queue.":                          mq.ConsumerIdle{Members: 2, Queues: 1},
		"queue b:0 of T at offset 9 instead of 1":             mq.OffsetJumped{Queue: queues(0)[0], From: 1, To: 9},
		"made a dead letter of offset 4":                      mq.MessageUnreadable{Offset: 4, DeadLetter: true, Err: cause},
		"avoids b for 10s, because a send took 801ms":         mq.BrokerAvoided{Broker: "b", Latency: 801234 * time.Microsecond, Until: time.Time{}.Add(9999 * time.Millisecond)},
		"because a send failed: the cause":                    mq.BrokerAvoided{Err: cause},
		"only serves reads: the cause":                        mq.StoreFenced{Err: cause},
		"after it removed 1 record":                           mq.StoreRepaired{Cut: 1},
		"deleted 2 records from the start":                    mq.MessagesDeleted{From: 1, To: 2},
		"deleted 5 messages of T that the group g":            mq.UnconsumedDeleted{Messages: 5, Topic: "T", Group: "g"},
		"subscription of the group g to T":                    mq.SubscriptionUnconfirmed{Group: "g", Topic: "T", Err: cause},
		"a risk to messages: text":                            mq.MessagesAtRisk{Text: "text"},
		"found corrupt data":                                  mq.DamageFound{Err: cause},
		"no producer came to decide it":                       mq.TransactionDiscarded{Reason: "age"},
	} {
		text := eventtext.Sentence(e)
		assert.Contains(t, text, want)
		assert.NotContains(t, text, "%!")
		covered[strings.TrimPrefix(fmt.Sprintf("%T", e), "pocketmq.")] = true
	}

	file, err := parser.ParseFile(token.NewFileSet(), "../../events.go", nil, 0)
	require.NoError(t, err)
	for n := range ast.Preorder(file) {
		if spec, ok := n.(*ast.TypeSpec); ok {
			if s, ok := spec.Type.(*ast.StructType); ok && s.Fields.List[0].Names == nil && fmt.Sprint(s.Fields.List[0].Type) == "EventBase" {
				assert.True(t, covered[spec.Name.Name], spec.Name.Name)
			}
		}
	}
}
