package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/cli"
	"github.com/pocketmq/pocketmq/internal/cli/command"
	"github.com/pocketmq/pocketmq/internal/cli/format"
	"github.com/pocketmq/pocketmq/internal/cli/operate"
	"github.com/pocketmq/pocketmq/message"
)

// operator runs client commands against a cluster in memory.
type operator struct {
	*testing.T
	c   *pocketmq.Cluster
	env command.Env
}

// operating runs f in virtual time, with two broker groups and a topic "orders".
func operating(t *testing.T, cfg pocketmq.ClusterConfig, f func(o *operator)) {
	t.Helper()
	if cfg.Groups == nil {
		cfg.Groups = []pocketmq.BrokerGroup{{Name: "broker-a"}, {Name: "broker-b"}}
	}
	if cfg.Topics == nil {
		cfg.Topics = map[string]int{"orders": 1}
	}
	synctest.Test(t, func(t *testing.T) {
		c, err := pocketmq.StartCluster(t.Context(), cfg)
		require.NoError(t, err)
		defer func() { assert.NoError(t, c.Close()) }()
		f(&operator{t, c, command.Env{Transport: c.Transport(), Vars: map[string]string{"NAMESRV_ADDR": c.NameServerAddrs()[0]}}})
	})
}

func (o *operator) runWith(ctx context.Context, in io.Reader, args ...string) runResult {
	var out, errs strings.Builder
	env := o.env
	env.In, env.Out, env.Err = in, &out, &errs
	code := cli.Run(ctx, &env, args)
	return runResult{code, out.String(), errs.String()}
}

func (o *operator) run(line string) runResult {
	return o.runWith(o.Context(), strings.NewReader(""), split(line)...)
}

// ok returns the output of a command that must succeed.
func (o *operator) ok(line string) string {
	o.Helper()
	got := o.run(line)
	require.Equal(o, runResult{out: got.out}, got, line)
	return got.out
}

func (o *operator) fails(line string, code int, text string) {
	o.Helper()
	got := o.run(line)
	assert.Equal(o, code, got.code, line)
	assert.Contains(o, got.err, text, line)
}

func decoded[T any](o *operator, line string) (v T) {
	o.Helper()
	require.NoError(o, json.Unmarshal([]byte(o.ok(line+" --json")), &v))
	return v
}

// publish sends the bodies a second apart, to broker-a and broker-b in turn.
func (o *operator) publish(bodies ...string) {
	p, err := o.c.StartProducer(o.Context(), pocketmq.ProducerConfig{})
	require.NoError(o, err)
	defer p.Close()
	for i, body := range bodies {
		q := pocketmq.MessageQueue{Topic: "orders", BrokerName: "broker-" + "ab"[i%2:i%2+1]}
		_, err := p.SendTo(o.Context(), q, &pocketmq.Message{Topic: "orders", Tag: "t" + body, Keys: []string{"k", "k" + body}, Body: []byte(body)})
		require.NoError(o, err)
		time.Sleep(time.Second)
	}
}

// failAll makes the group billing give up on every message.
func (o *operator) failAll() {
	o.ok("group create billing --max-reconsume 0")
	co, err := o.c.StartConsumer(o.Context(), pocketmq.ConsumerConfig{
		Group: "billing", From: pocketmq.FromFirstOffset, Subscriptions: map[string]pocketmq.Filter{"orders": {}},
		Handler: func(context.Context, []*pocketmq.MessageExt) error { return errors.New("no\x1b[2Jfunds") },
	})
	require.NoError(o, err)
	time.Sleep(time.Second)
	require.NoError(o, co.Close())
}

func bodiesOf(views []operate.MessageView) (list []string) {
	for _, v := range views {
		list = append(list, *v.Body)
	}
	return list
}

func TestTopicCommands(t *testing.T) {
	operating(t, pocketmq.ClusterConfig{}, func(o *operator) {
		assert.Equal(o, "created topic prices\n", o.ok("topic create prices --queues 2 --compacted --order --broker broker-a"))
		o.fails("topic create prices", command.ExitFailure, "topic prices exists")
		assert.Equal(o, "kept topic prices\n", o.ok("topic create prices -if-missing"))
		assert.Equal(o, "orders\nprices\n", o.ok("topic list"))
		assert.Contains(o, decoded[[]string](o, "topic list --all"), "TBW102")

		o.ok("topic update prices --perm 4")
		o.ok("topic update prices --broker broker-b --queues 3")
		view := decoded[operate.TopicView](o, "topic describe prices")
		compacted := map[string]string{"cleanup.policy": "COMPACTION"}
		assert.Equal(o, []operate.TopicBrokerView{
			{Broker: "broker-a", ReadQueues: 2, WriteQueues: 2, Perm: "R--", Attributes: compacted},
			{Broker: "broker-b", ReadQueues: 3, WriteQueues: 3, Perm: "R--", Attributes: compacted},
		}, view.Brokers)
		assert.True(o, view.Ordered)

		o.publish("1", "2", "3")
		o.ok("consume orders -g billing")
		golden(o.T, "topic-describe", "", o.run("topic describe orders"))

		assert.Equal(o, map[string]string{"topic": "prices", "result": "deleted"}, decoded[map[string]string](o, "topic delete prices"))
		o.fails("topic delete prices", command.ExitFailure, "prices")
		o.fails("topic update prices", command.ExitFailure, "prices")
		o.fails("topic create a/b", command.ExitUsage, "a/b")
		o.fails("topic create", command.ExitUsage, "missing topic")
		o.fails("topic lisst --all", command.ExitUsage, `unknown command "lisst"`)
		o.fails("topic list --cluster other", command.ExitFailure, `no broker of cluster "other"`)
		assert.Equal(o, "orders\n", o.ok("topic list --cluster DefaultCluster"))
	})
}

func TestGroupCommands(t *testing.T) {
	operating(t, pocketmq.ClusterConfig{}, func(o *operator) {
		o.publish("1", "2", "3", "4")
		o.ok("group create billing --max-reconsume 0 --broadcast=false")
		o.fails("group create billing", command.ExitFailure, "exists")
		o.ok("group update billing --retry-queues 2")
		assert.Equal(o, []operate.GroupSettingsView{
			{Group: "billing", Consume: true, Broadcast: false, MaxReconsume: 0, RetryQueues: 2},
		}, decoded[[]operate.GroupSettingsView](o, "group list"))

		lag := func() int64 { return decoded[operate.LagView](o, "group lag billing").Lag }
		assert.Equal(o, []operate.ResetView{
			{Broker: "broker-a", Queue: 0, From: -1, To: 2},
			{Broker: "broker-b", Queue: 0, From: -1, To: 2},
		}, decoded[[]operate.ResetView](o, "group reset billing orders --to last"))
		want := []operate.ResetView{{Broker: "broker-a", Queue: 0, From: 2, To: 1}, {Broker: "broker-b", Queue: 0, From: 2, To: 0}}
		assert.Equal(o, want, decoded[[]operate.ResetView](o, "group reset billing orders --to 3s --dry-run"))
		assert.Zero(o, lag())
		assert.Equal(o, want, decoded[[]operate.ResetView](o, "group reset billing orders --to 3s"))
		assert.EqualValues(o, 3, lag())
		golden(o.T, "group-describe", "", o.run("group describe billing"))
		o.ok("group reset billing orders --to FIRST")
		assert.EqualValues(o, 4, lag())
		o.fails("group reset billing orders", command.ExitUsage, "missing --to")

		member, err := o.c.StartPullConsumer(o.Context(), pocketmq.PullConsumerConfig{Group: "billing", Subscriptions: map[string]pocketmq.Filter{"orders": pocketmq.Tags("a")}})
		require.NoError(o, err)
		members := decoded[[]operate.MemberView](o, "group members billing")
		require.Len(o, members, 1)
		assert.Equal(o, operate.MemberView{ClientID: member.ClientID(), Addr: members[0].Addr, Subscriptions: map[string]string{"orders": "a"}, Queues: []string{"orders/broker-a/0", "orders/broker-b/0"}}, members[0])
		o.fails("group delete billing", command.ExitFailure, "has 1 member")
		require.NoError(o, member.Close())
		o.ok("group delete billing")
		for _, verb := range []string{"describe", "lag", "members", "delete", "update", "dead-letters"} {
			o.fails("group "+verb+" billing", command.ExitFailure, "no broker has a group billing")
		}
	})
}

func TestDeadLettersAreListedWithTheirError(t *testing.T) {
	operating(t, pocketmq.ClusterConfig{}, func(o *operator) {
		o.ok("group create idle")
		assert.Equal(o, "[]\n", o.ok("group dead-letters idle --json"))
		o.publish("1", "2")
		o.failAll()
		assert.ElementsMatch(o, []string{"1", "2"}, bodiesOf(decoded[[]operate.MessageView](o, "group dead-letters billing")))
		got := o.run("group dead-letters billing --count 1")
		assert.Regexp(o, `LAST ERROR\n.*funds"?\n$`, got.out)
		assert.NotContains(o, got.out, "\x1b")
		assert.Equal(o, "more than 1 message: raise --count, or use --all\n", got.err)

		letter := decoded[[]operate.MessageView](o, "group dead-letters billing")[0]
		o.fails("group resend billing", command.ExitUsage, "IDs or --all")
		o.fails("group resend billing "+letter.ID+" 00", command.ExitFailure, "no dead letter 00")
		assert.Equal(o, "resent "+letter.ID+"\n", o.ok("group resend billing "+letter.ID))
		assert.Equal(o, *letter.Body+"\n", o.ok("consume %RETRY%billing --body --wait 5s"))
	})
}

func TestBrokerCommands(t *testing.T) {
	operating(t, pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{{Name: "broker-a", Slaves: 1}, {Name: "broker-b"}}}, func(o *operator) {
		o.publish("1")
		assert.Equal(o, []operate.BrokerView{
			{Cluster: "DefaultCluster", Name: "broker-a", ID: 0, Role: "master", Addr: o.c.Broker("broker-a", 0).Addr()},
			{Cluster: "DefaultCluster", Name: "broker-a", ID: 1, Role: "slave", Addr: o.c.Broker("broker-a", 1).Addr()},
			{Cluster: "DefaultCluster", Name: "broker-b", ID: 0, Role: "master", Addr: o.c.Broker("broker-b", 0).Addr()},
		}, decoded[[]operate.BrokerView](o, "broker list"))
		assert.Regexp(o, `log end  1\n\nSLAVE CONNECTION +ACKED +LAG +IN SYNC\n\S+ +1 +0 +yes\n$`, o.ok("broker describe broker-a"))
		assert.Equal(o, "1", decoded[map[string]string](o, "broker config broker-a --id 1")["brokerId"])
		stats := decoded[[]operate.BrokerStatsView](o, "broker stats")
		require.Len(o, stats, 3)
		assert.Equal(o, time.Now().Add(-time.Second).UTC(), stats[0].Oldest)
		assert.Positive(o, stats[0].PutRate)
		assert.Zero(o, stats[2].PutRate)
		o.fails("broker config broker-b --id 1", command.ExitFailure, "no member 1")
		o.fails("broker describe broker-c", command.ExitFailure, "no broker group broker-c")

		o.ok("broker disable-writes broker-a")
		assert.NotContains(o, o.ok("send orders 1 2 3 4"), "broker-a")
		o.ok("broker enable-writes broker-a")
		assert.Contains(o, o.ok("send orders 1 2 3 4"), "broker-a")
	})
}

func TestSendDecodesLinesByTheirByteOrderMark(t *testing.T) {
	for name, input := range map[string]string{
		"UTF-8":    "\ufeffa\r\n\u4e0a\n",
		"UTF-16LE": "\xff\xfea\x00\r\x00\n\x00\x0a\x4e\n\x00",
		"UTF-16BE": "\xfe\xff\x00a\x00\n\x4e\x0a",
		"UTF-32LE": "\xff\xfe\x00\x00a\x00\x00\x00\n\x00\x00\x00\x0a\x4e\x00\x00",
		"UTF-32BE": "\x00\x00\xfe\xff\x00\x00\x00a\x00\x00\x00\n\x00\x00\x4e\x0a",
	} {
		t.Run(name, func(t *testing.T) {
			operating(t, pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{{Name: "broker-a"}}}, func(o *operator) {
				in := iotest.OneByteReader(strings.NewReader(input))
				assert.Zero(o, o.runWith(o.Context(), in, "send", "orders").code)
				assert.Equal(o, "a\n\u4e0a\n", o.ok("consume orders --body"))
			})
		})
	}
}

func TestSendTakesArgumentsLinesAndFiles(t *testing.T) {
	file := filepath.Join(t.TempDir(), "body")
	require.NoError(t, os.WriteFile(file, []byte("\xff\n\x00"), 0o600))
	operating(t, pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{{Name: "broker-a"}}}, func(o *operator) {
		o.ok(`send orders "a b" -- -c`)
		assert.Zero(o, o.runWith(o.Context(), strings.NewReader("\ufeffd\r\n\ne"), "send", "orders").code)
		assert.Zero(o, o.runWith(o.Context(), strings.NewReader("f\ng"), "send", "orders", "-file", "-").code)
		assert.Equal(o, "a b\n-c\nd\ne\nf\ng\n", o.ok("consume orders --body"))

		sent := decoded[operate.SentView](o, `send orders -tag -n --key "k1 k2" -p a=b=c --sharding-key s --file `+file)
		for _, id := range []string{sent.ID, sent.ID + " --topic orders", sent.OffsetID} {
			m := decoded[operate.MessageView](o, "query id "+id)
			assert.Equal(o, operate.MessageView{
				Topic: "orders", Broker: "broker-a", Offset: 5, ID: sent.ID, OffsetID: sent.OffsetID, Tag: "-n", Keys: []string{"k1", "k2"}, ShardingKey: "s",
				Properties: map[string]string{"a": "b=c"}, Born: m.Born, BornHost: m.BornHost, Stored: time.Now().UTC(), BodyBase64: []byte("\xff\n\x00"),
			}, m)
		}
		o.fails("query id 7F000001000100000000000000000001", command.ExitFailure, "found no message")

		o.ok("send orders --delay 1m later")
		assert.Equal(o, "later\n", o.ok("consume orders --from last --wait 61s --body"))

		o.fails("send orders", command.ExitFailure, "nothing to send")
		o.fails("send orders x --file "+file, command.ExitUsage, "exclude each other")
		o.fails("send orders x --delay 1s --delay-level 1", command.ExitUsage, "--delay-level, --delay and --at")
		o.fails("send orders x -p KEYS=1", command.ExitUsage, "KEYS")

		ctx, cancel := context.WithTimeout(o.Context(), time.Second)
		defer cancel()
		blocked, w := io.Pipe()
		defer w.Close()
		assert.Equal(o, command.ExitFailure, o.runWith(ctx, blocked, "send", "orders").code, "a signal ends a blocked read")
	})
}

func TestConsumeAndQuerySelectMessages(t *testing.T) {
	operating(t, pocketmq.ClusterConfig{}, func(o *operator) {
		o.publish("1", "2", "3", "4", "5")
		for flags, want := range map[string]string{
			"": "12345", "-c 2": "12", "--from 2s": "45", "--from last": "", "--from 2000-01-01T00:00:01Z --count 1": "2",
			"--tag t1||t4": "14", "--tag *": "12345", `--sql "TAGS IN ('t2', 't5')"`: "25",
		} {
			assert.Equal(o, want, strings.ReplaceAll(o.ok("consume orders --body "+flags), "\n", ""), flags)
		}
		assert.Regexp(o, `^2000-01-01T00:00:00.000Z  broker-a/0@0  \w+  t1  k,k1  1\n$`, o.ok("consume orders -c 1"))
		assert.Equal(o, []string{"2", "3", "4"}, bodiesOf(decoded[[]operate.MessageView](o, "query time orders --from 4s --to 2s")))
		assert.Equal(o, []string{"5", "4", "3"}, bodiesOf(decoded[[]operate.MessageView](o, "query key orders k --from 3s --all")))
		o.fails("query time orders --from 1s --to 2s", command.ExitUsage, "is after")
		o.fails("consume orders --from yesterday", command.ExitUsage, "want a time")
		o.fails("consume orders --sql =", command.ExitUsage, "-sql")
		assert.Equal(o, "2\n", o.ok(`consume orders --body --group sql --count 1 --sql "TAGS = 't2' AND TAGS IS NOT NULL"`))

		require.NoError(o, o.c.Kill("broker-b", 0))
		assert.Equal(o, "1\n3\n5\n", o.run("consume orders --body").out)
	})
}

func TestConsumeFollowsNewQueuesAndRestartsUntilASignal(t *testing.T) {
	operating(t, pocketmq.ClusterConfig{}, func(o *operator) {
		o.publish("old")
		ctx, signal := context.WithCancel(o.Context())
		result := make(chan runResult, 1)
		go func() { result <- o.runWith(ctx, nil, split("consume orders --from last -f --body")...) }()
		synctest.Wait()
		o.publish("1")
		require.NoError(o, o.c.Kill("broker-b", 0))
		time.Sleep(time.Second)
		require.NoError(o, o.c.Restart(o.Context(), "broker-b", 0))
		o.ok("topic update orders --queues 2")
		o.ok("send orders 2 2 2 2")
		time.Sleep(5 * time.Second)
		signal()
		got := <-result
		assert.Equal(o, command.ExitClean, got.code, got.err)
		assert.Equal(o, "1\n2\n2\n2\n2\n", got.out)
	})
}

func TestConsumeAsAGroupCommitsExactlyWhatItPrints(t *testing.T) {
	operating(t, pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{{Name: "broker-a"}}}, func(o *operator) {
		o.ok("send orders 1 2 3 4 5")
		assert.Equal(o, "1\n2\n", o.ok("consume orders -g g --body -c 2"))
		var errs strings.Builder
		env := o.env
		env.Out, env.Err = full{}, &errs
		assert.Equal(o, command.ExitFailure, cli.Run(o.Context(), &env, split("consume orders -g g")))
		assert.Equal(o, "3\n4\n5\n", o.ok("consume orders -g g --body"))
		assert.Empty(o, o.ok("consume orders -g g --body"))
		o.ok("group update g --consume=false")
		o.fails("consume orders -g g", command.ExitFailure, "permission")
	})
}

func TestGroupLagCountsPulledMessagesAsInFlight(t *testing.T) {
	operating(t, pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{{Name: "broker-a"}}}, func(o *operator) {
		o.ok("group create g")
		assert.Contains(o, o.ok("group lag g"), "no offsets")
		_, err := o.c.StartConsumer(o.Context(), pocketmq.ConsumerConfig{
			Group: "g", Subscriptions: map[string]pocketmq.Filter{"orders": {}},
			Handler: func(ctx context.Context, _ []*pocketmq.MessageExt) error { <-ctx.Done(); return ctx.Err() },
		})
		require.NoError(o, err)
		o.ok("send orders 1 2 3")
		time.Sleep(7 * time.Second)
		assert.EqualValues(o, 3, decoded[operate.LagView](o, "group lag g").Queues[0].InFlight)
	})
}

func TestSendRefusesFlagsThatItCannotHonour(t *testing.T) {
	operating(t, pocketmq.ClusterConfig{}, func(o *operator) {
		for flags, want := range map[string]string{"--tag a --tag b": "one tag", "--tag a||b": "one tag", "-p a=1 -p a=2": "already", "--at 1999-01-01": "has passed"} {
			o.fails("send orders x "+flags, command.ExitUsage, want)
		}
	})
}

func TestReadOnlyCommandsChangeNothing(t *testing.T) {
	operating(t, pocketmq.ClusterConfig{}, func(o *operator) {
		o.publish("1", "2")
		o.ok("consume orders -g billing -c 1")
		state := func() string {
			time.Sleep(time.Minute) // for registrations and commits
			offsets, err := o.c.Admin().Offsets(o.Context(), message.ToolsGroup, "orders")
			require.NoError(o, err)
			return o.ok("topic list --all") + o.ok("group list --all") + o.ok("group lag billing") + fmt.Sprint(offsets)
		}
		before := state()
		for _, names := range [][2]string{{"orders", "billing"}, {"none", "nobody"}} {
			for _, line := range []string{
				"topic describe TOPIC", "consume TOPIC --wait 10s", "query key TOPIC k", "query time TOPIC", "query id 1 --topic TOPIC",
				"group describe GROUP", "group lag GROUP", "group members GROUP", "group dead-letters GROUP", "group reset GROUP TOPIC --to last --dry-run",
			} {
				o.run(strings.NewReplacer("TOPIC", names[0], "GROUP", names[1]).Replace(line))
			}
		}
		assert.Equal(o, before, state())
	})
}

func TestMessagesCannotControlTheTerminal(t *testing.T) {
	const hostile = "a\x1b[2J\u009b\u202e\x7f\nb"
	operating(t, pocketmq.ClusterConfig{}, func(o *operator) {
		require.Equal(o, runResult{}, runResult{err: o.runWith(o.Context(), nil, "send", "orders", "--tag", hostile, "--key", "k", "-p", "p="+hostile, hostile).err})
		m := decoded[operate.MessageView](o, "consume orders")
		assert.Equal(o, hostile, *m.Body)
		assert.Equal(o, hostile+"\n", o.ok("consume orders --body"), "a pipe gets the bytes")
		o.env.OutTerminal = true
		for _, line := range []string{"consume orders", "consume orders --body", "consume orders --json", "query key orders k", "query time orders --json", "query id " + m.ID} {
			out := o.ok(line)
			assert.False(o, strings.ContainsAny(out, "\x1b\u009b\u202e\x7f") || strings.Contains(out, "\nb\n"), "%s: %q", line, out)
		}
		assert.Equal(o, `订单 "1"`, format.Escaped(`订单 "1"`))
	})
}

func TestCompletionOffersLiveNames(t *testing.T) {
	operating(t, pocketmq.ClusterConfig{}, func(o *operator) {
		o.ok("group create billing")
		addr := o.env.Vars["NAMESRV_ADDR"]
		o.env.Vars["NAMESRV_ADDR"] = "127.0.0.1:1"
		for line, want := range map[string]string{
			`topic describe -n ADDR ""`: "orders\n", `group reset -namesrv ADDR b`: "billing\n", `group reset -n ADDR billing o`: "orders\n",
			`consume -n ADDR orders --group ""`: "billing\n", `broker -n ADDR config ""`: "broker-a\nbroker-b\n", `send -n ADDR orders ""`: "",
			`topic describe ""`: "", `serve -flush ""`: "sync\nasync\n",
		} {
			assert.Equal(o, want+":4\n", o.run("__complete "+strings.ReplaceAll(line, "ADDR", addr)).out, line)
		}
		o.fails("topic list", command.ExitFailure, "check -n or NAMESRV_ADDR")
		assert.Equal(o, "orders\n", o.ok(`topic list -n " 127.0.0.1:1; `+addr+`;"`))
		o.env.Vars["NAMESRV_ADDR"] = "9876"
		o.fails("topic list", command.ExitUsage, "NAMESRV_ADDR=9876: want HOST:PORT")
	})
}

func TestClientCommandsSignTheirRequests(t *testing.T) {
	accounts := &acl.Config{Accounts: []acl.Account{
		{AccessKey: "root", SecretKey: acl.NewSecret("hunter2"), Admin: true},
		{AccessKey: "app", SecretKey: acl.NewSecret("hunter3"), DefaultTopic: acl.Pub | acl.Sub, DefaultGroup: acl.Sub},
	}}
	operating(t, pocketmq.ClusterConfig{ACL: accounts}, func(o *operator) {
		o.fails("group list", command.ExitFailure, "set --access-key and --secret-key")
		o.ok("group list --access-key root --secret-key hunter2")
		o.env.Vars["POCKETMQ_ACCESS_KEY"], o.env.Vars["POCKETMQ_SECRET_KEY"] = "app", "hunter3"
		o.ok("send orders 1")
		for _, line := range []string{"consume orders --body", "consume orders --body -g g"} {
			assert.Equal(o, "1\n", o.ok(line))
		}
		o.ok("topic describe orders")
		o.ok("group describe g")
		for _, line := range []string{"topic create T", "send orders 1 --secret-key hunter4", "send orders --secretkey=hunter4", "help send"} {
			got := o.run(line)
			assert.Equal(o, line == "help send", got.code == command.ExitClean, line)
			assert.NotContains(o, got.out+got.err, "hunter", line)
		}
	})
}

func TestExamplesOfClientCommandsWork(t *testing.T) {
	for _, line := range helpExamples(t) {
		if !isClientExample(line) {
			continue
		}
		group := pocketmq.BrokerGroup{Name: "broker-a", Config: pocketmq.BrokerConfig{UpdatableKeys: []string{"brokerPermission"}}}
		operating(t, pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{group}}, func(o *operator) {
			id := decoded[operate.SentView](o, "send orders 1").ID
			o.failAll()
			o.ok("group create agents --lite-parent orders")
			if strings.Contains(line, "order-17") {
				commands("topic create mail", "send mail --delay 1h --key order-17 x")(o)
				require.NoError(o, o.c.Admin().SkipBacklog(o.Context(), "billing", "mail"))
			}
			if strings.Contains(line, "broker remove") {
				require.NoError(o, o.c.Kill("broker-a", 0))
			}
			ctx, signal := context.WithCancel(o.Context())
			defer time.AfterFunc(time.Second, signal).Stop()
			got := o.runWith(ctx, nil, split(strings.NewReplacer("7F0000015A3C18B4AAC2000000000000", id, "./backups", o.TempDir()).Replace(line))...)
			if strings.HasPrefix(got.err, "copied ") {
				got.err = "" // progress
			}
			assert.Equal(o, runResult{out: got.out}, got, line)
		})
	}
}

func TestTimesParseInCommonFormats(t *testing.T) {
	local := time.Date(2026, 1, 31, 14, 30, 0, 0, time.Local)
	for _, text := range []string{"2026-01-31 14:30", " 2026-01-31T14:30:00", "2026/01/31 14:30:00.000", "2026-01-31#14:30:00", local.UTC().Format(time.RFC3339), fmt.Sprint(local.UnixMilli())} {
		got, err := format.ParseTime(text, -1)
		require.NoError(t, err, text)
		assert.True(t, local.Equal(got), text)
	}
	for _, text := range []string{"", "10", "1769869800", "01/02/2026"} {
		_, err := format.ParseTime(text, -1)
		assert.Error(t, err, text)
	}
}

func TestANamespaceHidesOtherNames(t *testing.T) {
	operating(t, pocketmq.ClusterConfig{}, func(o *operator) {
		o.ok("group create outside")
		o.env.Vars["POCKETMQ_NAMESPACE"] = "dev"
		o.ok("topic create prices --queues 1")
		o.ok("send prices 1")
		for _, line := range []string{"consume prices --body --from 1h", "consume prices --body -g billing"} {
			assert.Equal(o, "1\n", o.ok(line))
		}
		assert.Equal(o, "prices\n", o.ok("topic list"))
		assert.Equal(o, []string{"billing"}, decoded[operate.TopicView](o, "topic describe prices").Groups)
		assert.Equal(o, "billing\n:4\n", o.run(`__complete group lag ""`).out)
		o.ok("group describe billing")

		clear(o.env.Vars)
		o.env.Vars["NAMESRV_ADDR"] = o.c.NameServerAddrs()[0]
		assert.Equal(o, "dev%prices\norders\n", o.ok("topic list"))
		assert.Equal(o, "dev%billing\noutside\n:4\n", o.run(`__complete group lag ""`).out)
	})
}

func TestCommandsWarnThatTheyLeaveOutAStoppedBrokerGroup(t *testing.T) {
	operating(t, pocketmq.ClusterConfig{}, func(o *operator) {
		o.publish("1", "2")
		o.ok("group create billing")
		require.NoError(o, o.c.Kill("broker-b", 0))
		for _, line := range []string{
			"topic update orders --retention 30d", "group update billing --max-reconsume 3",
			"group dead-letters billing", "group resend billing --all",
			"topic list --namespace dev", "topic list --cluster DefaultCluster", "topic list --namespace dev --cluster DefaultCluster",
		} {
			o.fails(line, command.ExitClean, "warning: broker group broker-b is stopped")
		}
		for _, line := range []string{"query time orders", "query scheduled", "group reset billing orders --to first"} {
			o.fails(line, 1, "broker-b")
		}
		ctx, interrupt := context.WithCancel(o.Context())
		time.AfterFunc(time.Minute, interrupt)
		assert.Equal(o, 1, strings.Count(o.runWith(ctx, strings.NewReader(""), "consume", "orders", "--follow").err, "broker-b is stopped"))

		require.NoError(o, o.c.Kill("broker-a", 0))
		o.fails("group resend billing --all", command.ExitClean, "warning: broker group broker-a is stopped")
		require.NoError(o, errors.Join(o.c.Restart(o.Context(), "broker-a", 0), o.c.Restart(o.Context(), "broker-b", 0)))
		o.ok("query time orders")

		o.fails("broker remove broker-b", 1, "stop all its members first")
		require.NoError(o, o.c.Kill("broker-b", 0))
		o.fails("backup "+o.TempDir(), 1, "pocketmq broker remove")
		assert.Equal(o, "removed broker-b\n", o.ok("broker remove broker-b"))
		o.ok("group reset billing orders --to first")
	})
}

func TestBrokerStatsShowWhyABrokerIsFull(t *testing.T) {
	cfg := pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, MaxBytes: 4 << 20, Groups: []pocketmq.BrokerGroup{{Name: "broker-a"}}}
	operating(t, cfg, func(o *operator) {
		assert.Regexp(o, `DIRECTORY +LIMIT +ROOM\n.* [\d.]+ [KM]iB +4\.0 MiB +[23]\.\d MiB\n$`, o.ok("broker stats"))

		p, err := o.c.StartProducer(o.Context(), pocketmq.ProducerConfig{CompressOver: -1})
		require.NoError(o, err)
		for err == nil {
			time.Sleep(time.Second)
			_, err = p.Send(o.Context(), &pocketmq.Message{Topic: "orders", Body: make([]byte, 32<<10)})
		}
		require.ErrorIs(o, err, pocketmq.ErrDiskFull)
		out := o.ok("broker stats")
		assert.Regexp(o, ` [23]\.\d MiB +4\.0 MiB +0 B\n\nbroker-a.* refuses sends: .*topic orders`, out)
		assert.NotContains(o, out, "Config.")
	})
}
