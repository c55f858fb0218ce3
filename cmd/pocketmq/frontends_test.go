package main

import (
	"cmp"
	"context"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/contrib/console"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
)

// refusal is how each front end reports one error. The zero value is success.
type refusal struct {
	err          error
	exit, status int
}

// outcome is the result of an operation, and what adminCase.state reads afterwards.
type outcome struct {
	refusal
	state string
}

// adminCase is one operation in three spellings. $ID and $OFFSETID are those of the first dead letter.
type adminCase struct {
	name    string
	cluster pocketmq.ClusterConfig
	setup   func(o *operator)

	call    func(ctx context.Context, a *pocketmq.Admin, id string) (any, error)
	command string
	input   string // of the command
	request string // "METHOD path body"

	state        func(o *operator) string
	shows, hides string   // text in the result of every front end, and in none
	want         outcome  // of Admin
	guarded      *outcome // with AdminConfig.Preconditions and of the command, if it differs
	console      *outcome // if it differs
}

func change(f func(ctx context.Context, a *pocketmq.Admin) error) func(context.Context, *pocketmq.Admin, string) (any, error) {
	return func(ctx context.Context, a *pocketmq.Admin, _ string) (any, error) { return nil, f(ctx, a) }
}

func commands(lines ...string) func(*operator) {
	return func(o *operator) {
		for _, line := range lines {
			o.ok(line)
		}
	}
}

// closeOrders leaves the topic orders without queues and permissions on broker-a, as mqadmin can.
func closeOrders(o *operator) {
	conn, err := o.c.Transport().DialBroker(o.Context(), protocol.Dial{Addr: o.c.Broker("broker-a", 0).Addr()})
	require.NoError(o, err)
	defer conn.Close()
	_, err = conn.CreateTopic(o.Context(), &protocol.CreateTopicRequest{Config: protocol.TopicConfig{Name: "orders"}})
	require.NoError(o, err)
}

func topicState(topic string) func(*operator) string {
	return func(o *operator) string {
		list, _ := o.c.Admin().TopicSettings(o.Context(), topic) // a missing topic has the state ""
		var parts []string
		for _, t := range list {
			parts = append(parts, strings.TrimSpace(fmt.Sprintf("%s %d/%d %v %s", t.Brokers[0], t.ReadQueues, t.WriteQueues, t.Perm, t.MessageType)))
		}
		return strings.Join(parts, ", ")
	}
}

// scheduleTwoJobs gives the group billing two scheduled jobs.
func scheduleTwoJobs(o *operator) {
	o.ok("group create billing")
	o.ok("group reset billing orders --to last")
	o.ok("send orders --delay 1h --key order-17 reminder")
	o.ok("send orders --delay 2h --key order-18 invoice")
}

func changeJobsOfKey(f func(*pocketmq.Admin, context.Context, string, pocketmq.Job) error) func(context.Context, *pocketmq.Admin, string) (any, error) {
	return change(func(ctx context.Context, a *pocketmq.Admin) error {
		jobs, err := a.FindJobs(ctx, "billing", "order-17")
		for _, job := range jobs {
			err = cmp.Or(err, f(a, ctx, "billing", job))
		}
		return err
	})
}

func listedJobsState(o *operator) string {
	jobs, err := o.c.Admin().Jobs(o.Context(), "billing", "", 0)
	require.NoError(o, err)
	var parts []string
	for _, job := range jobs {
		parts = append(parts, fmt.Sprintf("%s %s", job.State, job.Body))
	}
	return strings.Join(parts, ", ")
}

func groupState(o *operator) (state string) {
	list, err := o.c.Admin().GroupConfigs(o.Context(), false)
	require.NoError(o, err)
	for _, g := range list {
		state += fmt.Sprintf("%s retries=%d fifo=%v %v", g.Name, g.MaxReconsume, g.FIFO, cmp.Or(g.RetryPolicy, new(pocketmq.RetryPolicy)).Delays)
	}
	return state
}

func offsetState(o *operator) string {
	offsets, err := o.c.Admin().Offsets(o.Context(), "billing", "orders")
	require.NoError(o, err)
	at := func(broker string) int64 { return offsets[pocketmq.MessageQueue{Topic: "orders", BrokerName: broker}] }
	return fmt.Sprint(at("broker-a"), at("broker-b"))
}

func subscriptionState(o *operator) string {
	list, err := o.c.Admin().Subscriptions(o.Context(), "")
	require.NoError(o, err)
	return fmt.Sprint(len(list))
}

func retryState(o *operator) string {
	_, total, err := o.c.Admin().Scheduled(o.Context(), "", 1)
	require.NoError(o, err)
	return fmt.Sprint(total)
}

func deadLetterState(o *operator) string {
	letters, err := o.c.Admin().DeadLetters(o.Context(), "billing", pocketmq.Query{})
	require.NoError(o, err)
	return fmt.Sprintf("%d dead, %s resent", len(letters), retryState(o))
}

func bodyList(msgs []*pocketmq.MessageExt, err error) (list []string, _ error) {
	for _, m := range msgs {
		list = append(list, string(m.Body))
	}
	return list, err
}

func adminCases() []adminCase {
	var (
		invalid  = refusal{pocketmq.ErrInvalidConfig, 2, 400}
		noTopic  = refusal{pocketmq.ErrNoRoute, 1, 404}
		notFound = refusal{pocketmq.ErrNotFound, 1, 404}
		exists   = refusal{err: pocketmq.ErrExists, exit: 1}
	)
	const orders, billing = "broker-a 1/1 RW-, broker-b 1/1 RW-", "billing retries=3 fifo=true [1s]"
	withSlave := pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{{Name: "broker-a"}, {Name: "broker-b", Slaves: 1}}}
	createBilling := commands("group create billing --max-reconsume 3 --fifo --retry-policy 1s")
	published := func(o *operator) { createBilling(o); o.publish("early", "second", "third", "late") }
	failed := func(o *operator) { o.publish("early", "second"); o.failAll() }
	killB := func(o *operator) {
		time.Sleep(time.Minute) // for the slave's copy of the settings
		require.NoError(o, o.c.Kill("broker-b", 0))
		synctest.Wait()
	}
	createTopic := func(t pocketmq.TopicConfig) func(context.Context, *pocketmq.Admin, string) (any, error) {
		return change(func(ctx context.Context, a *pocketmq.Admin) error { return a.CreateTopic(ctx, t) })
	}
	updateTopic := func(topic string, u pocketmq.TopicUpdate) func(context.Context, *pocketmq.Admin, string) (any, error) {
		return change(func(ctx context.Context, a *pocketmq.Admin) error { return a.UpdateTopic(ctx, topic, u) })
	}
	updateGroup := func(u pocketmq.GroupUpdate) func(context.Context, *pocketmq.Admin, string) (any, error) {
		return change(func(ctx context.Context, a *pocketmq.Admin) error { return a.UpdateGroup(ctx, "billing", u) })
	}
	move := func(to pocketmq.ConsumeFrom) func(context.Context, *pocketmq.Admin, string) (any, error) {
		return func(ctx context.Context, a *pocketmq.Admin, _ string) (any, error) {
			return a.MoveOffsets(ctx, "billing", "orders", pocketmq.OffsetMove{To: to})
		}
	}
	search := func(q pocketmq.Query) func(context.Context, *pocketmq.Admin, string) (any, error) {
		return func(ctx context.Context, a *pocketmq.Admin, _ string) (any, error) {
			return bodyList(a.Search(ctx, "orders", q))
		}
	}
	deadLetters := func(ctx context.Context, a *pocketmq.Admin, _ string) (any, error) {
		return bodyList(a.DeadLetters(ctx, "billing", pocketmq.Query{}))
	}
	groups := func(ctx context.Context, a *pocketmq.Admin, _ string) (any, error) { return a.GroupConfigs(ctx, false) }
	deleteGroup := change(func(ctx context.Context, a *pocketmq.Admin) error { return a.DeleteGroup(ctx, "billing") })
	keepOffsets := change(func(ctx context.Context, a *pocketmq.Admin) error { return a.DeleteGroupKeepingOffsets(ctx, "billing") })
	unsubscribe := change(func(ctx context.Context, a *pocketmq.Admin) error {
		return a.DeleteSubscription(ctx, "audit", "orders")
	})
	second := time.Date(2000, 1, 1, 0, 0, 1, 0, time.UTC) // when a bubble's second message is stored

	liteLag := func(ctx context.Context, a *pocketmq.Admin, _ string) (any, error) {
		return a.LiteLag(ctx, "billing", 20)
	}
	return []adminCase{{
		name: "bind a group to lite topics", setup: createBilling, call: updateGroup(pocketmq.GroupUpdate{Lite: &pocketmq.LiteGroup{Parent: "orders", Exclusive: true}}),
		command: "group update billing --lite-parent orders --lite-exclusive", request: `POST groups/billing/update {"lite": {"parent": "orders", "exclusive": true}}`,
		state: func(o *operator) string {
			list, err := o.c.Admin().GroupConfigs(o.Context(), false)
			require.NoError(o, err)
			return fmt.Sprint(list[0].Lite)
		}, want: outcome{state: "{orders true false false false 2000}"},
	}, {
		name: "lite expiration below the minimum", call: updateTopic("orders", pocketmq.TopicUpdate{LiteExpiration: time.Minute}),
		command: "topic update orders --lite-expiration 1m", request: `POST topics/orders/update {"liteExpiration": "1m"}`, want: outcome{refusal: invalid},
	}, {
		name: "lite lag", setup: func(o *operator) {
			o.ok("group create billing --lite-parent orders --lite-wildcard")
			mqtest.Publish(o, o.c, &pocketmq.Message{Topic: "orders", Properties: map[string]string{"__LITE_TOPIC": "user-17"}, Body: []byte("m")})
		}, call: liteLag, command: "group lite-lag billing", request: "GET groups/billing/lite-lag", shows: "user-17",
	}, {
		name: "lite lag of an ordinary group", setup: createBilling,
		call: liteLag, command: "group lite-lag billing", request: "GET groups/billing/lite-lag", want: outcome{refusal: notFound},
	}, {
		name: "create a topic", state: topicState("prices"), call: createTopic(pocketmq.TopicConfig{Name: "prices", ReadQueues: 2, MessageType: "FIFO"}),
		command: "topic create prices --queues 2 --type fifo", request: `POST topics/prices/create {"queues": 2, "type": "fifo"}`,
		want: outcome{state: "broker-a 2/2 RW- FIFO, broker-b 2/2 RW- FIFO"},
	}, {
		name: "create an existing topic", state: topicState("orders"), call: createTopic(pocketmq.TopicConfig{Name: "orders", ReadQueues: 2}),
		command: "topic create orders --queues 2", request: `POST topics/orders/create {"queues": 2}`,
		want: outcome{state: "broker-a 2/2 RW-, broker-b 2/2 RW-"}, guarded: &outcome{exists, orders},
	}, {
		name: "create a topic with too many queues", state: topicState("prices"), call: createTopic(pocketmq.TopicConfig{Name: "prices", ReadQueues: 1 << 30}),
		command: "topic create prices --queues 1073741824", request: `POST topics/prices/create {"queues": 1073741824}`, want: outcome{refusal: invalid},
	}, {
		name:  "update a topic whose broker groups differ",
		setup: commands("topic update orders --broker broker-b --queues 3 --perm r"),
		state: topicState("orders"), call: updateTopic("orders", pocketmq.TopicUpdate{MessageType: "FIFO"}),
		command: "topic update orders --type fifo", request: `POST topics/orders/update {"type": "fifo"}`,
		want: outcome{state: "broker-a 1/1 RW- FIFO, broker-b 3/3 R-- FIFO"},
	}, {
		name: "update a drained topic", setup: commands("broker disable-writes broker-a"),
		state: topicState("orders"), call: updateTopic("orders", pocketmq.TopicUpdate{ReadQueues: new(2)}),
		command: "topic update orders --queues 2", request: `POST topics/orders/update {"queues": 2}`,
		want: outcome{state: "broker-a 2/2 RW-, broker-b 2/2 RW-"},
	}, {
		name: "update to more write than read queues", state: topicState("orders"), call: updateTopic("orders", pocketmq.TopicUpdate{WriteQueues: new(2)}),
		command: "topic update orders --write-queues 2", request: `POST topics/orders/update {"writeQueues": 2}`,
		want: outcome{state: "broker-a 1/2 RW-, broker-b 1/2 RW-"}, console: &outcome{invalid, orders},
	}, {
		name: "update to no queues", state: topicState("orders"), call: updateTopic("orders", pocketmq.TopicUpdate{ReadQueues: new(0)}),
		command: "topic update orders --queues 0", request: `POST topics/orders/update {"queues": 0}`, want: outcome{invalid, orders},
	}, {
		name: "update a topic without queues", setup: closeOrders, state: topicState("orders"), call: updateTopic("orders", pocketmq.TopicUpdate{MessageType: "FIFO"}),
		command: "topic update orders --type fifo", request: `POST topics/orders/update {"type": "fifo"}`,
		want: outcome{state: "broker-a 0/0 --- FIFO, broker-b 1/1 RW- FIFO"},
	}, {
		name: "update a missing topic", state: topicState("prices"), call: updateTopic("prices", pocketmq.TopicUpdate{ReadQueues: new(2)}),
		command: "topic update prices --queues 2", request: `POST topics/prices/update {"queues": 2}`, want: outcome{refusal: noTopic},
	}, {
		name: "update a topic without one of its masters", cluster: withSlave, setup: killB,
		state: topicState("orders"), call: updateTopic("orders", pocketmq.TopicUpdate{ReadQueues: new(2)}),
		command: "topic update orders --queues 2", request: `POST topics/orders/update {"queues": 2}`,
		want: outcome{refusal{pocketmq.ErrUnreachable, 1, 503}, orders},
	}, {
		name: "read a topic's settings at a slave", cluster: withSlave, setup: killB,
		call: func(ctx context.Context, a *pocketmq.Admin, _ string) (any, error) {
			return a.TopicSettings(ctx, "orders")
		},
		request: "GET topics/orders/settings", shows: "broker-b", // topic describe also needs the master's offsets
	}, {
		name: "delete a topic", state: topicState("orders"), call: change(func(ctx context.Context, a *pocketmq.Admin) error { return a.DeleteTopic(ctx, "orders") }),
		command: "topic delete orders", request: "POST topics/orders/delete",
	}, {
		name: "delete a missing topic", call: change(func(ctx context.Context, a *pocketmq.Admin) error { return a.DeleteTopic(ctx, "prices") }),
		command: "topic delete prices", request: "POST topics/prices/delete", guarded: &outcome{refusal: noTopic},
	}, {
		name: "create an existing group", setup: createBilling, state: groupState,
		call: change(func(ctx context.Context, a *pocketmq.Admin) error {
			return a.CreateGroup(ctx, pocketmq.GroupConfig{Name: "billing"})
		}),
		command: "group create billing", request: "POST groups/billing/create",
		want: outcome{state: "billing retries=16 fifo=false []"}, guarded: &outcome{exists, billing},
	}, {
		name: "update a group", setup: createBilling, state: groupState, call: updateGroup(pocketmq.GroupUpdate{MaxReconsume: new(0)}),
		command: "group update billing --max-reconsume 0", request: `POST groups/billing/update {"maxRetries": 0}`,
		want: outcome{state: "billing retries=-1 fifo=true [1s]"},
	}, {
		name: "remove a retry policy", setup: createBilling, state: groupState, call: updateGroup(pocketmq.GroupUpdate{DefaultRetryPolicy: true}),
		command: "group update billing --retry-policy default", request: `POST groups/billing/update {"retryDelays": []}`,
		want: outcome{state: "billing retries=3 fifo=true []"},
	}, {
		name: "update to an invalid retry policy", setup: createBilling, state: groupState,
		call:    updateGroup(pocketmq.GroupUpdate{RetryPolicy: &pocketmq.RetryPolicy{Delays: []time.Duration{24 * time.Hour}}}),
		command: "group update billing --retry-policy 24h", request: `POST groups/billing/update {"retryDelays": ["24h"]}`, want: outcome{invalid, billing},
	}, {
		name: "update a missing group", state: groupState, call: updateGroup(pocketmq.GroupUpdate{FIFO: new(true)}),
		command: "group update billing --fifo", request: `POST groups/billing/update {"fifo": true}`, want: outcome{refusal: notFound},
	}, {
		name: "update a group while a broker group is down", setup: func(o *operator) { createBilling(o); killB(o) },
		state: groupState, call: updateGroup(pocketmq.GroupUpdate{FIFO: new(false)}),
		command: "group update billing --fifo=false", request: `POST groups/billing/update {"fifo": false}`,
		want: outcome{state: "billing retries=3 fifo=false [1s]"},
	}, {
		name: "list groups at a slave", cluster: pocketmq.ClusterConfig{Groups: withSlave.Groups[1:]}, setup: func(o *operator) { createBilling(o); killB(o) },
		call: groups, command: "group list", request: "GET groups", shows: "billing", hides: message.ToolsGroup,
	}, {
		name: "delete a group", setup: createBilling, state: groupState, call: deleteGroup, command: "group delete billing", request: "POST groups/billing/delete",
	}, {
		name: "delete a missing group", call: deleteGroup, command: "group delete billing", request: "POST groups/billing/delete",
		guarded: &outcome{refusal: notFound},
	}, {
		name: "delete a group and keep its offsets", call: keepOffsets, command: "mqadmin deleteSubGroup -c DefaultCluster -g billing",
		setup: func(o *operator) {
			published(o)
			o.ok("group reset billing orders --to 2000-01-01T00:00:01Z")
		},
		state: func(o *operator) string {
			left := groupState(o)
			createBilling(o)
			return left + offsetState(o)
		},
		want: outcome{state: "1 0"},
	}, {
		name: "keep the offsets of a missing group", call: keepOffsets, guarded: &outcome{refusal: notFound},
	}, {
		name: "delete a group with members",
		setup: func(o *operator) {
			createBilling(o)
			_, err := o.c.StartPullConsumer(o.Context(), pocketmq.PullConsumerConfig{Group: "billing", Subscriptions: map[string]pocketmq.Filter{"orders": {}}})
			require.NoError(o, err)
			synctest.Wait()
		},
		state: func(o *operator) string { return fmt.Sprint(groupState(o) == billing) }, // the member may create it again, with the defaults
		call:  deleteGroup, command: "group delete billing", request: "POST groups/billing/delete",
		want: outcome{state: "false"}, guarded: &outcome{refusal{err: pocketmq.ErrIllegalOperation, exit: 1}, "true"},
	}, {
		name: "delete a subscription", setup: commands("subscription create audit orders"), state: subscriptionState, call: unsubscribe,
		command: "subscription delete audit orders", request: "POST groups/audit/subscriptions/orders/delete", want: outcome{state: "0"},
	}, {
		name: "delete a missing subscription", setup: commands("group create audit"), call: unsubscribe,
		command: "subscription delete audit orders", request: "POST groups/audit/subscriptions/orders/delete", guarded: &outcome{refusal: notFound},
	}, {
		name: "reset to the end", setup: published, state: offsetState, call: move(pocketmq.FromEnd),
		command: "group reset billing orders --to last", request: `POST groups/billing/reset {"topic": "orders", "to": "last"}`, want: outcome{state: "2 2"},
	}, {
		name: "reset to a time", setup: published, state: offsetState, call: move(pocketmq.FromTime(second)),
		command: "group reset billing orders --to 2000-01-01T00:00:01Z", request: `POST groups/billing/reset {"topic": "orders", "to": "2000-01-01T00:00:01Z"}`,
		want: outcome{state: "1 0"},
	}, {
		name: "reset a missing group", state: groupState, call: move(pocketmq.FromFirstOffset),
		command: "group reset billing orders --to first", request: `POST groups/billing/reset {"topic": "orders", "to": "first"}`, want: outcome{refusal: notFound},
	}, {
		name: "search by key", setup: published, call: search(pocketmq.Query{Key: "ksecond"}),
		command: "query key orders ksecond", request: "GET topics/orders/messages?key=ksecond", shows: "second", hides: "third",
	}, {
		name: "search by time", setup: published, call: search(pocketmq.Query{From: second, To: second}),
		command: "query time orders --from 2000-01-01T00:00:01Z --to 2000-01-01T00:00:01Z",
		request: "GET topics/orders/messages?from=2000-01-01T00:00:01Z&to=2000-01-01T00:00:01Z", shows: "second", hides: "third",
	}, {
		name: "search for two keys at once", call: search(pocketmq.Query{Key: "a b"}),
		command: `query key orders "a b"`, request: "GET topics/orders/messages?key=a+b", want: outcome{refusal: invalid},
	}, {
		name: "find a message by its ID", setup: failed,
		call: func(ctx context.Context, a *pocketmq.Admin, id string) (any, error) {
			m, err := a.FindMessage(ctx, "orders", id)
			return string(cmp.Or(m, new(pocketmq.MessageExt)).Body), err
		},
		command: "query id $ID --topic orders", request: "GET topics/orders/messages?id=$ID", shows: "early",
	}, {
		name: "find an offset ID in another topic", setup: func(o *operator) { failed(o); o.ok("topic create prices") },
		call: func(ctx context.Context, a *pocketmq.Admin, _ string) (any, error) {
			letters, _ := a.DeadLetters(ctx, "billing", pocketmq.Query{})
			return a.FindMessage(ctx, "prices", letters[0].OffsetMsgID)
		},
		command: "query id $OFFSETID --topic prices", request: "GET topics/prices/messages?id=$OFFSETID", hides: `"body":`, // the console lists one topic
	}, {
		name: "list scheduled messages", setup: commands("send orders --delay 1h postponed"),
		call: func(ctx context.Context, a *pocketmq.Admin, _ string) (any, error) {
			list, _, err := a.Scheduled(ctx, "", 0)
			return string(list[0].Body), err
		},
		command: "query scheduled", request: "GET scheduled", shows: "postponed",
	}, {
		name: "list jobs", setup: failed,
		call: func(ctx context.Context, a *pocketmq.Admin, _ string) (any, error) {
			jobs, err := a.Jobs(ctx, "billing", pocketmq.JobDead, 0)
			var bodies []string
			for _, job := range jobs {
				bodies = append(bodies, string(job.Body))
			}
			return bodies, err
		},
		command: "group jobs billing --state dead", request: "GET groups/billing/jobs?state=dead", shows: "second",
	}, {
		name: "find a job by its key", setup: scheduleTwoJobs,
		call: func(ctx context.Context, a *pocketmq.Admin, _ string) (any, error) {
			jobs, err := a.FindJobs(ctx, "billing", "order-17")
			var bodies []string
			for _, job := range jobs {
				bodies = append(bodies, string(job.Body))
			}
			return bodies, err
		},
		command: "group jobs billing --key order-17", request: "GET groups/billing/jobs?key=order-17", shows: "reminder", hides: "invoice",
	}, {
		name: "run a job by its key", setup: scheduleTwoJobs, call: changeJobsOfKey((*pocketmq.Admin).RunJobNow), state: listedJobsState,
		command: "group run-job billing order-17", request: `POST groups/billing/jobs/run {"key": "order-17"}`,
		want: outcome{state: "waiting reminder, scheduled invoice"},
	}, {
		name: "cancel a job by its key", setup: scheduleTwoJobs, call: changeJobsOfKey((*pocketmq.Admin).CancelJob), state: listedJobsState,
		command: "group cancel-job billing order-17", request: `POST groups/billing/jobs/cancel {"key": "order-17"}`,
		want: outcome{state: "scheduled invoice"},
	}, {
		name: "count jobs", setup: failed,
		call: func(ctx context.Context, a *pocketmq.Admin, _ string) (any, error) {
			return a.JobCounts(ctx, "billing")
		},
		command: "group jobs billing", request: "GET groups/billing/jobs",
	}, {
		name: "list dead letters", setup: failed, call: deadLetters, command: "group dead-letters billing", request: "GET groups/billing/dead-letters", shows: "second",
	}, {
		name: "list the dead letters of an unused group", setup: createBilling, call: deadLetters,
		command: "group dead-letters billing", request: "GET groups/billing/dead-letters",
	}, {
		name: "list the dead letters of a missing group", call: deadLetters,
		command: "group dead-letters billing", request: "GET groups/billing/dead-letters", want: outcome{refusal: notFound},
	}, {
		name: "resend a dead letter", setup: failed, state: retryState,
		call: func(ctx context.Context, a *pocketmq.Admin, id string) (any, error) {
			return a.ResendDeadLetters(ctx, "billing", []string{id, id})
		},
		command: "group resend billing $ID $OFFSETID", request: "POST dead-letters/$OFFSETID/resend", want: outcome{state: "1"},
	}, {
		name: "delete a dead letter", setup: failed, state: deadLetterState,
		call: func(ctx context.Context, a *pocketmq.Admin, id string) (any, error) {
			return a.DeleteDeadLetters(ctx, "billing", []string{id})
		},
		command: "group delete-dead-letters billing $ID", request: "POST dead-letters/$OFFSETID/delete", want: outcome{state: "1 dead, 0 resent"},
	}, {
		name: "resend and delete a dead letter", setup: failed, state: deadLetterState,
		call: func(ctx context.Context, a *pocketmq.Admin, id string) (any, error) {
			return a.ResendAndDeleteDeadLetters(ctx, "billing", []string{id})
		},
		command: "group resend billing $ID --delete", request: "POST dead-letters/$OFFSETID/resend-and-delete", want: outcome{state: "1 dead, 1 resent"},
	}, {
		name: "read the name servers' settings",
		call: func(ctx context.Context, a *pocketmq.Admin, _ string) (any, error) {
			return a.NameServerSettings(ctx)
		},
		command: "mqadmin getNamesrvConfig", shows: "orderMessageEnable",
	}, {
		name: "read a slave's settings", cluster: withSlave,
		call: func(ctx context.Context, a *pocketmq.Admin, _ string) (any, error) {
			brokers, _ := a.Brokers(ctx)
			return a.BrokerSettings(ctx, brokers[1].Addrs[1])
		},
		command: "broker config broker-b --id 1", request: "GET brokers/broker-b/1/settings", shows: "SLAVE",
	}, {
		name:    "change a broker's setting",
		cluster: pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{{Name: "a", Config: pocketmq.BrokerConfig{UpdatableKeys: []string{"fileReservedTime"}}}}},
		call: change(func(ctx context.Context, a *pocketmq.Admin) error {
			brokers, _ := a.Brokers(ctx)
			return a.UpdateBrokerSettings(ctx, brokers[0].Addrs[0], map[string]string{"fileReservedTime": "5"})
		}),
		command: "mqadmin updateBrokerConfig -c DefaultCluster -k fileReservedTime -v 5", want: outcome{state: "5"},
		state: func(o *operator) string {
			settings, err := o.c.Admin().BrokerSettings(o.Context(), o.c.Broker("a", 0).Addr())
			require.NoError(o, err)
			return settings["fileReservedTime"]
		},
	}}
}

// adminWith starts an Admin of the operator's cluster.
func (o *operator) adminWith(cfg pocketmq.AdminConfig) *pocketmq.Admin {
	cfg.NameServers, cfg.Transport = o.c.NameServerAddrs(), o.c.Transport()
	a, err := pocketmq.NewAdmin(cfg)
	require.NoError(o, err)
	require.NoError(o, a.Start(o.Context()))
	o.Cleanup(func() { assert.NoError(o, a.Close()) })
	return a
}

// through runs a case with one front end, checks its refusal, and returns its result as text.
func (c adminCase) through(o *operator, frontEnd string, want refusal) string {
	letter := new(pocketmq.MessageExt)
	if strings.Contains(c.command, "$") {
		letters, err := o.c.Admin().DeadLetters(o.Context(), "billing", pocketmq.Query{Tags: "tearly"})
		require.NoError(o, err)
		letter = letters[0]
	}
	ids := strings.NewReplacer("$ID", letter.MsgID, "$OFFSETID", letter.OffsetMsgID)
	switch frontEnd {
	case "command":
		got := o.runWith(o.Context(), strings.NewReader(c.input), split(ids.Replace(c.command))...)
		assert.Equal(o, want.exit, got.code, got.err)
		return got.out
	case "console":
		h, err := console.New(o.c, console.Config{AllowChanges: true})
		require.NoError(o, err)
		parts, w := append(strings.SplitN(ids.Replace(c.request), " ", 3), ""), httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(parts[0], "http://localhost/api/"+parts[1], strings.NewReader(parts[2])))
		assert.Equal(o, cmp.Or(want.status, 200), w.Code, w.Body.String())
		return w.Body.String()
	}
	result, err := c.call(o.Context(), o.adminWith(pocketmq.AdminConfig{Credentials: o.c.Credentials(), Preconditions: frontEnd == "preconditions"}), letter.MsgID)
	assert.ErrorIs(o, err, want.err)
	return fmt.Sprint(result)
}

func TestFrontEndsAgree(t *testing.T) {
	t.Parallel()
	for _, c := range append(adminCases(), accountCases()...) {
		guarded := cmp.Or(c.guarded, &c.want)
		for frontEnd, want := range map[string]*outcome{"admin": &c.want, "preconditions": guarded, "command": guarded, "console": cmp.Or(c.console, &c.want)} {
			if frontEnd == "command" && c.command == "" || frontEnd == "console" && c.request == "" {
				continue
			}
			t.Run(c.name+"/"+frontEnd, func(t *testing.T) {
				operating(t, c.cluster, func(o *operator) {
					if c.setup != nil {
						c.setup(o)
					}
					result := c.through(o, frontEnd, want.refusal)
					assert.Contains(o, result, c.shows)
					if c.hides != "" {
						assert.NotContains(o, result, c.hides)
					}
					if c.state != nil {
						assert.Equal(o, want.state, c.state(o))
					}
				})
			})
		}
	}
}

func TestAdminRefusesInvalidOptions(t *testing.T) {
	operating(t, pocketmq.ClusterConfig{}, func(o *operator) {
		a, ctx := o.c.Admin(), o.Context()
		o.ok("group create billing")
		second := func(_ any, err error) error { return err }
		_, _, offsetsErr := a.OffsetsAt(ctx, "orders", pocketmq.FromLastOffset)
		_, _, scheduledErr := a.Scheduled(ctx, "", -2)
		for i, err := range []error{
			offsetsErr, scheduledErr,
			a.UpdateTopic(ctx, "orders", pocketmq.TopicUpdate{WriteQueues: new(2), RefuseUnreadQueues: true}),
			a.UpdateGroup(ctx, "billing", pocketmq.GroupUpdate{RetryQueues: new(-2)}),
			a.UpdateGroup(ctx, "billing", pocketmq.GroupUpdate{RetryPolicy: new(pocketmq.RetryPolicy), DefaultRetryPolicy: true}),
			second(a.MoveOffsets(ctx, "billing", "orders", pocketmq.OffsetMove{})),
			second(a.MoveOffsets(ctx, "billing", "orders", pocketmq.OffsetMove{To: pocketmq.FromEnd, Broker: "broker-a"})),
			second(a.MoveOffsets(ctx, "billing", "orders", pocketmq.OffsetMove{To: pocketmq.FromEnd, Offset: 1})),
			second(a.FindMessage(ctx, "", "")),
			second(a.Deliveries(ctx, nil)),
		} {
			assert.ErrorIs(o, err, pocketmq.ErrInvalidConfig, i)
		}
	})
}

func TestConsoleWarnsIfOnlySomeBrokersListTheirGroups(t *testing.T) {
	operating(t, pocketmq.ClusterConfig{}, func(o *operator) {
		require.NoError(o, o.c.Pause("broker-b", 0))
		assert.Contains(o, adminCase{request: "GET groups"}.through(o, "console", refusal{}), `"warning"`)
	})
}

func TestSearchPagesInBothDirections(t *testing.T) {
	operating(t, pocketmq.ClusterConfig{}, func(o *operator) {
		o.ok("topic update orders --queues 2")
		o.ok("send orders --key k a b c d e f g") // in one millisecond
		time.Sleep(time.Second)
		o.publish("1", "2", "3")
		for _, q := range []pocketmq.Query{{}, {OldestFirst: true}, {Key: "k"}, {Key: "k", OldestFirst: true}} {
			whole, err := bodyList(o.c.Admin().Search(o.Context(), "orders", q))
			require.NoError(o, err)
			require.Len(o, whole, 10)
			assert.Equal(o, "3", whole[map[bool]int{true: 9}[q.OldestFirst]])
			var paged []string
			q.Max = 3
			for {
				page, err := o.c.Admin().Search(o.Context(), "orders", q)
				require.NoError(o, err)
				if len(page) == 0 {
					break
				}
				bodies, _ := bodyList(page, nil)
				paged, q.After = append(paged, bodies...), page[len(page)-1]
			}
			assert.Equal(o, whole, paged, "%+v", q)
		}
	})
}

func TestTimeoutLimitsEachRequestOfASearch(t *testing.T) {
	operating(t, pocketmq.ClusterConfig{}, func(o *operator) {
		o.publish("1", "2")
		a := o.adminWith(pocketmq.AdminConfig{Timeout: 3 * time.Second})
		slow := o.c.Inject(pocketmq.Fault{Node: "broker-b", Delay: 2 * time.Second})
		found, err := bodyList(a.Search(o.Context(), "orders", pocketmq.Query{}))
		require.NoError(o, err)
		assert.Equal(o, []string{"2", "1"}, found)
		slow.Remove()

		require.NoError(o, o.c.Pause("broker-b", 0))
		found, err = bodyList(a.Search(o.Context(), "orders", pocketmq.Query{}))
		assert.ErrorIs(o, err, pocketmq.ErrTimeout)
		assert.Equal(o, []string{"1"}, found)
	})
}

func TestUpdatesStayInTheirNamespaceAndNeedAnAdministrator(t *testing.T) {
	accounts := &acl.Config{Accounts: []acl.Account{
		{AccessKey: "root", SecretKey: acl.NewSecret("hunter2"), Admin: true},
		{AccessKey: "app", SecretKey: acl.NewSecret("hunter3"), DefaultTopic: acl.Pub | acl.Sub, DefaultGroup: acl.Sub},
	}}
	operating(t, pocketmq.ClusterConfig{ACL: accounts}, func(o *operator) {
		ctx := o.Context()
		dev := o.adminWith(pocketmq.AdminConfig{Namespace: "dev", Credentials: acl.NewCredentials("root", "hunter2"), Preconditions: true})
		require.NoError(o, dev.CreateTopic(ctx, pocketmq.TopicConfig{Name: "orders", ReadQueues: 2}))
		require.NoError(o, dev.UpdateTopic(ctx, "orders", pocketmq.TopicUpdate{ReadQueues: new(3)}))
		require.NoError(o, dev.CreateGroup(ctx, pocketmq.GroupConfig{Name: "billing"}))
		require.NoError(o, dev.UpdateGroup(ctx, "billing", pocketmq.GroupUpdate{FIFO: new(true)}))

		app := o.adminWith(pocketmq.AdminConfig{Credentials: acl.NewCredentials("app", "hunter3"), Preconditions: true})
		assert.ErrorIs(o, app.UpdateTopic(ctx, "orders", pocketmq.TopicUpdate{ReadQueues: new(4)}), pocketmq.ErrAccessDenied)
		assert.ErrorIs(o, app.UpdateGroup(ctx, "dev%billing", pocketmq.GroupUpdate{FIFO: new(false)}), pocketmq.ErrAccessDenied)
		_, err := app.Lag(ctx, "unknown")
		assert.NoError(o, err, "the account cannot list the groups")

		assert.Equal(o, "broker-a 1/1 RW-, broker-b 1/1 RW-", topicState("orders")(o))
		assert.Equal(o, "broker-a 3/3 RW-, broker-b 3/3 RW-", topicState("dev%orders")(o))
		assert.Equal(o, "dev%billing retries=16 fifo=true []", groupState(o))
	})
}

func TestRunJobSaysWhenItChangesNothing(t *testing.T) {
	operating(t, pocketmq.ClusterConfig{}, func(o *operator) {
		scheduleTwoJobs(o)
		assert.Contains(t, o.ok("group run-job billing order-17"), "due ")
		again := o.run("group run-job billing order-17")
		assert.Empty(t, again.out)
		assert.Contains(t, again.err, "is waiting, and has no wait of its own")
	})
}
