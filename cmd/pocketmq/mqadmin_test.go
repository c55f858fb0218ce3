package main

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/cli/command"
)

func TestMQAdminReportsOnServers(t *testing.T) {
	t.Parallel()
	ns := startMQNameServer(t)
	b := startMQBroker(t, map[string]string{"HOME": t.TempDir()}, "", "-n", ns)
	assert.Regexp(t, `^=+`+ns+`=+\n(?s:.*)\norderMessageEnable += +true\n`, mqadmin(t, "getNamesrvConfig -n %s", ns))
	_, port, _ := net.SplitHostPort(ns)
	assert.Regexp(t, `\nlistenPort += +`+port+`\n`, mqadmin(t, "getNamesrvConfig -n %s", ns))
	assert.Regexp(t, `^=+Master: `+b.addr+`=+\n(?s:.*)\nbrokerName += +broker-a\n`, mqadmin(t, "getBrokerConfig -n %s -c DefaultCluster", ns))
	assert.Regexp(t, `(?m)^brokerName += +broker-a$`, mqadmin(t, "getBrokerConfig -b %s", b.addr))
	assert.Regexp(t, `(?m)^brokerVersionDesc +: V5`, mqadmin(t, "brokerStatus -b %s", b.addr))
	assert.Regexp(t, `(?m)^`+b.addr+` +brokerVersionDesc +: V5`, mqadmin(t, "brokerStatus -n %s -c DefaultCluster", ns))
}

func TestMQAdminFollowsAMessageAndDeletesItsGroup(t *testing.T) {
	t.Parallel()
	ns := startMQNameServer(t)
	startMQBroker(t, map[string]string{"HOME": t.TempDir()}, "", "-n", ns)
	admin, ctx := adminAt(t, ns), t.Context()
	mqadmin(t, "updateTopic -n %s -t orders -r 2 -w 2 -a +cleanup.policy=DELETE", ns)
	mqadmin(t, "updateSubGroup -n %s -g billing -m false", ns)
	for range 3 {
		assert.Regexp(t, `\nbroker-a +1 +SEND_OK +\w+\n$`, mqadmin(t, "sendMessage -n %s -t orders -p hello -k k1 -c paid -b broker-a -i 1", ns))
	}
	assert.Contains(t, mqadmin(t, "sendMessage -n %s -t other -p hello", ns), "SEND_OK")
	queue := pocketmq.MessageQueue{Topic: "orders", BrokerName: "broker-a", QueueID: 1}
	m, err := admin.MessageAt(ctx, queue, 0)
	require.NoError(t, err)
	assert.Equal(t, "hello paid [k1]", fmt.Sprint(string(m.Body), " ", m.Tag, " ", m.Keys))
	assert.Regexp(t, `\nbroker-a +0 +0 +0 +-\nbroker-a +1 +0 +3 +\d`, mqadmin(t, "topicStatus -n %s -t orders", ns))

	require.NoError(t, admin.SetOffset(ctx, "billing", queue, 1))
	progress := mqadmin(t, "consumerProgress -n %s -g billing -t orders", ns)
	assert.Regexp(t, `\norders +broker-a +1 +3 +1 +2 +0 `, progress)
	assert.Contains(t, progress, "\nConsume Diff Total: 2\n")
	assert.Contains(t, mqadmin(t, "consumerProgress -n %s -g billing -t other", ns), "\nConsume Diff Total: 1\n")
	assert.Regexp(t, `\norders +broker-a +1 +3 +1 +N/A +2 +0 `, mqadmin(t, "consumerProgress -n %s -g billing -s true", ns))
	assert.Regexp(t, `\nbilling +0 +2\n$`, mqadmin(t, "consumerProgress -n %s", ns))
	assert.Regexp(t, `\nDefaultCluster +orders +billing\n`, mqadmin(t, "topicList -n %s -c", ns))

	mqadmin(t, "updateTopic -n %s -t %s", ns, "%DLQ%billing")
	for _, c := range []struct {
		flags   string
		offsets int
	}{{"", 1}, {"--removeOffset true", 0}, {"-r true", 0}} {
		assert.Contains(t, mqadmin(t, "deleteSubGroup -n %s -c DefaultCluster -g billing %s", ns, c.flags), "success")
		groups, err := admin.GroupConfigs(ctx, false)
		require.NoError(t, err)
		assert.Empty(t, groups)
		assert.NotContains(t, mqadmin(t, "topicList -n %s", ns), "billing")
		mqadmin(t, "updateSubGroup -n %s -g billing", ns)
		offsets, err := admin.Offsets(ctx, "billing", "orders")
		require.NoError(t, err)
		assert.Equal(t, c.offsets == 1, offsets[queue] == 1, c.flags)
	}

	for line, want := range map[string]string{
		"updateSubGroup -g billing -a false": "want true;",
		"sendMessage -t orders -p x -i 1":    "-i requires -b",
	} {
		code, output := runWithVars(ctx, "", strings.Fields("mqadmin "+line+" -n "+ns)...)
		assert.Equal(t, command.ExitUsage, code, line)
		assert.Contains(t, output, want)
	}
}

// A container that sets up the topics cannot reach the address that the broker advertises to the host.
func TestMQAdminReachesTheBrokerOfItsFlagAtThatAddress(t *testing.T) {
	t.Parallel()
	ns := startMQNameServer(t)
	b := startMQBroker(t, map[string]string{"HOME": t.TempDir()}, "", "-n", ns)
	deaf, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer deaf.Close()
	mqadmin(t, "updateBrokerConfig -b %s -k listenPort -v %d", b.addr, deaf.Addr().(*net.TCPAddr).Port)
	for _, line := range []string{"updateTopic -t orders", "updateSubGroup -g billing", "deleteSubGroup -g billing", "brokerStatus"} {
		mqadmin(t, "%s -n %s -b %s", line, ns, b.addr)
	}
}

func TestMQAdminFindsMessagesByBothIDs(t *testing.T) {
	operating(t, pocketmq.ClusterConfig{}, func(o *operator) {
		o.publish("early", "late")
		sent, err := o.c.Admin().Search(o.Context(), "orders", pocketmq.Query{OldestFirst: true})
		require.NoError(o, err)
		one := o.ok("mqadmin queryMsgById -i " + sent[0].OffsetMsgID)
		assert.Regexp(o, `^OffsetID: +`+sent[0].OffsetMsgID+`\nTopic: +orders\nTags: +\[tearly\]\n`, one)
		both := o.ok("mqadmin queryMsgById -t orders -i " + sent[0].MsgID + "," + sent[1].MsgID)
		assert.Regexp(o, `(?s)Message Body: +early\n.*Message Body: +late\n`, both)
		assert.Equal(o, one, o.ok("mqadmin queryMsgById -f UTF-8 -c DefaultCluster -i "+sent[0].OffsetMsgID))
		o.fails("mqadmin queryMsgById -f GBK -i "+sent[0].OffsetMsgID, command.ExitUsage, "want UTF-8")
		o.fails("mqadmin queryMsgById -i 7F000001000100000000000000000001", command.ExitFailure, "found no message")
		o.fails("mqadmin queryMsgById -t orders", command.ExitUsage, "missing -i")
	})
}

func TestMQAdminReportsNoZeroLagBeforeTheConsumerHasRun(t *testing.T) {
	operating(t, pocketmq.ClusterConfig{}, func(o *operator) {
		o.ok("mqadmin updateSubGroup -g billing")
		o.publish("early", "late")
		for _, group := range []string{"billing", "mistyped"} {
			assert.Contains(o, o.ok("mqadmin consumerProgress -t orders -g "+group), "\nConsume Diff Total: 2\n")
		}
		for _, flags := range []string{"-g billing", "-g mistyped", "-g billing -t missing"} {
			r := o.runWith(o.Context(), nil, strings.Fields("mqadmin consumerProgress "+flags)...)
			assert.Equal(o, command.ExitClean, r.code, flags)
			assert.NotContains(o, r.out+r.err, "Diff Total", flags)
			assert.Contains(o, r.err, "is unknown", flags)
		}
		o.ok("consume orders --group billing")
		assert.Contains(o, o.ok("mqadmin consumerProgress -g billing"), "\nConsume Diff Total: 0\n")
		assert.Contains(o, o.ok("mqadmin consumerProgress -g billing -t orders"), "\nConsume Diff Total: 0\n")
	})
}

func TestMQAdminReportsTheStatusOfABrokerOfServe(t *testing.T) {
	operating(t, pocketmq.ClusterConfig{}, func(o *operator) {
		for b := range o.c.Brokers() {
			assert.Regexp(o, `(?m)^brokerVersionDesc +: V5`, o.ok("mqadmin brokerStatus -b "+b.Addr()))
		}
	})
}

func TestMQAdminTakesTheFlagsOfApache(t *testing.T) {
	operating(t, pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{{Name: "broker-a"}, {Name: "broker-b"}}}, func(o *operator) {
		for _, broker := range []string{"broker-a", "broker-b"} {
			assert.Regexp(o, `\n`+broker+` +0 +SEND_OK`, o.ok("mqadmin sendMessage -t orders -p x -b "+broker))
		}
		for _, line := range []string{"topicStatus -t orders", "consumerProgress -g billing -t orders"} {
			want := o.ok("mqadmin " + line + " -c DefaultCluster")
			assert.Equal(o, want, o.ok("mqadmin "+line+" --cluster DefaultCluster"))
			assert.Equal(o, want, o.ok("mqadmin "+line+" --clusterName DefaultCluster"))
		}
		assert.Contains(o, o.ok("mqadmin deleteSubGroup -g billing -c DefaultCluster"), "] in cluster [DefaultCluster] success.\n")

		o.ok("mqadmin updateSubGroup -g billing")
		assert.Regexp(o, `from broker \[\S+\] success\.\n`, o.ok("mqadmin deleteSubGroup -g billing"), "Apache wants -b or -c")
		assert.NotContains(o, o.ok("group list"), "billing")
	})
}
