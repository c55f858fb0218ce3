package java

import (
	"context"
	"errors"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

func TestTheCommandOperatesRocketMQ(t *testing.T) {
	r := startRocketMQ(t)
	program := filepath.Join(t.TempDir(), "pocketmq")
	built, err := exec.Command("go", "build", "-C", "../..", "-o", program, "./cmd/pocketmq").CombinedOutput()
	require.NoError(t, err, "%s", built)
	try := func(line string) (string, error) {
		out, err := exec.CommandContext(t.Context(), program, append(strings.Fields(line), "-n", r.servers[0], "--timeout", "30s")...).CombinedOutput()
		t.Logf("pocketmq %s\n%s", line, out)
		return string(out), err
	}
	run := func(line string) string {
		t.Helper()
		out, err := try(line)
		assert.NoError(t, err, line)
		return out
	}
	shows := func(line, want string) { // the broker indexes and commits in the background
		t.Helper()
		assert.Eventually(t, func() bool { out, _ := try(line); return regexp.MustCompile(want).MatchString(out) }, 15*time.Second, time.Second, "%s: %s", line, want)
	}

	assert.Regexp(t, `DefaultCluster +broker-a +0 +master`, run("broker list"))
	run("broker describe broker-a")
	assert.Contains(t, run("broker config broker-a --json"), `"brokerName": "broker-a"`)
	run("topic create orders --queues 1")
	shows("topic list", "^orders\n$")
	id := strings.Fields(run("send orders --tag paid --key k one two three"))[1]
	shows("consume orders --body", "^one\ntwo\nthree\n$")
	shows("query id "+id, `body +one`)
	assert.Contains(t, run("query key orders k"), "three")
	assert.Contains(t, run("query time orders --from 1h"), "three")
	assert.Equal(t, "[]\n", run("query time orders --from now --json"))
	_, err = try("group describe nobody")
	assert.Error(t, err)
	assert.Equal(t, "[]\n", run("group list --json"), "reading created no group")

	assert.Equal(t, "one\ntwo\n", run("consume orders -g audit -c 2 --body --wait 30s"))
	shows("group lag audit", `total lag +1\n`)
	assert.Regexp(t, `broker-a +0 +2 +3\n`, run("group reset audit orders --to last"))
	assert.Regexp(t, `broker-a +0 +3 +0\n`, run("group reset audit orders --to first"))
	run("group update audit --max-reconsume 3")
	assert.Regexp(t, `max reconsume +3`, run("group describe audit"))
	assert.Regexp(t, `groups +audit\n`, run("topic describe orders"))

	run("group create billing --max-reconsume 0")
	consumer, err := pocketmq.NewConsumer(pocketmq.ConsumerConfig{
		Group: "billing", NameServers: r.servers, Transport: r.transport, From: pocketmq.FromFirstOffset, MaxReconsume: pocketmq.NoRetries,
		Subscriptions: map[string]pocketmq.Filter{"orders": {}},
		Handler:       func(context.Context, []*pocketmq.MessageExt) error { return errors.New("refused") },
	})
	require.NoError(t, err)
	require.NoError(t, consumer.Start(t.Context()))
	assert.Contains(t, run("group members billing"), consumer.ClientID())
	shows("group dead-letters billing", "three")
	require.NoError(t, consumer.Close())

	run("topic update orders --queues 2")
	run("group delete audit")
	run("topic delete orders")
}
