package pocketmq_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
)

// remarkOf returns the broker's explanation in an ErrDiskFull.
func remarkOf(t *testing.T, err error) string {
	require.ErrorIs(t, err, pocketmq.ErrDiskFull)
	response, ok := errors.AsType[*pocketmq.Error](err)
	require.True(t, ok, "%v", err)
	return strings.TrimPrefix(response.Remark, "[DISK_FULL] ")
}

func loggingTo(log *lockedBuffer) func(*pocketmq.ClusterConfig) {
	return func(cfg *pocketmq.ClusterConfig) { cfg.Logger = slog.New(slog.NewTextHandler(log, nil)) }
}

func TestAFullBrokerNamesTheHolderAndThenTheRemedy(t *testing.T) {
	const (
		holder = `^the durable broker keeps \d+ messages of topic T for consumer group G`
		size   = ` to free up to 2\.\d MiB \(BrokerConfig.MaxBytes is 4 MiB\)$`
		skip   = `: consume or skip them \(Admin.SkipBacklog\)`
	)
	type scenario struct {
		prepare func(*remedyRig)
		want    string
	}
	eachInBubble(t, map[string]scenario{
		"a paused consumer": {func(r *remedyRig) { r.start(pocketmq.ConsumerConfig{Group: "G"}).Pause() }, skip},
		"an idle simple consumer": {func(r *remedyRig) {
			require.NoError(r.t, second(r.c.StartSimpleConsumer(r.t.Context(), pocketmq.SimpleConsumerConfig{Group: "G", Subscriptions: all("T")})))
		}, skip},
		"the only group has stopped": {func(*remedyRig) {}, `, which has no consumer` + skip},
		"the group was renamed": {
			func(r *remedyRig) { r.start(pocketmq.ConsumerConfig{Group: "renamed"}) },
			`, which has no consumer` + skip + `, or end the subscription of a retired group \(Admin.DeleteSubscription\)`,
		},
	}, func(t *testing.T, s scenario) {
		r := newRemedyRig(t, map[string][]string{"G": {"T"}})
		s.prepare(r)
		assert.Regexp(t, holder+s.want+size, remarkOf(t, r.fill()))
	})
}

func TestAFullBrokerLogsItsLimitAndTheHolderOnce(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var log lockedBuffer
		r := newRemedyRig(t, map[string][]string{"G": {"T"}}, loggingTo(&log))
		_ = r.fill()
		assert.Regexp(t, `level=ERROR msg="store: the directory has reached MaxBytes.* limit="4 MiB"`, log.String())
		assert.Regexp(t, `level=ERROR msg="sends are refused".* messages of topic T for consumer group G`, log.String())
		assert.NotContains(t, log.String(), "disk space")

		before := log.String()
		_ = r.fill()
		assert.Equal(t, before, log.String())
	})
}

func TestAFullBrokerNamesTheErrorOfWaitingRetries(t *testing.T) {
	const remedy = `: fix the handler and wait, or discard the group with its backlog \(Admin.DeleteGroup\)`
	type scenario struct {
		hasAccessControl bool
		want             string
	}
	eachInBubble(t, map[string]scenario{
		"open":           {false, `, which failed with "the uplink is down"`},
		"access control": {true, ``}, // the error may quote a message that the producer must not read
	}, func(t *testing.T, s scenario) {
		r := newRemedyRig(t, nil, func(cfg *pocketmq.ClusterConfig) {
			if s.hasAccessControl {
				cfg.ACL = &acl.Config{Accounts: []acl.Account{{AccessKey: "root", SecretKey: keyOf("root").SecretKey, Admin: true}}}
			}
		})
		fail := func(context.Context, []*pocketmq.MessageExt) error {
			return pocketmq.RetryIn(errors.New("the uplink is down"), time.Hour)
		}
		consumer(t, r.c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: all("T"), Credentials: r.c.Credentials(), Handler: fail})
		for r.send() == nil {
			time.Sleep(time.Second)
		}
		assert.Regexp(t, `^the broker holds about \d+ waiting retries of consumer group G`+s.want+remedy, remarkOf(t, r.fill()))
	})
}

func TestABrokerAdvisesToFreeADiskThatOtherFilesFill(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var free atomic.Int64
		free.Store(1 << 40)
		r := newRemedyRig(t, map[string][]string{"G": {"T"}}, func(cfg *pocketmq.ClusterConfig) {
			cfg.MaxBytes = 0
			cfg.Groups = pair(0, pocketmq.BrokerConfig{FreeBytes: func(string) (int64, error) { return free.Load(), nil }})
		})
		require.NoError(t, r.send())
		free.Store(3 << 20)
		time.Sleep(time.Minute)

		remark := remarkOf(t, r.send())
		assert.Regexp(t, `^other files leave 3 MiB free on .*: free disk space`, remark)
		assert.NotContains(t, remark, "reads continue", "POP may deliver nothing")
		assert.NotContains(t, r.c.Master("broker-a").Status().Err.Error(), "reads continue")
	})
}

func TestMovingABacklogIsNotLoggedAsALoss(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var log lockedBuffer
		r := newRemedyRig(t, map[string][]string{"kept": {"U"}}, loggingTo(&log))
		sendNow(t, r.p, text("U", "kept"))
		r.start(pocketmq.ConsumerConfig{Group: "G"})
		r.passTwiceTheLimit(r.send)
		assert.Contains(t, log.String(), "deleted old commit-log files; kept messages are not affected")
		assert.NotContains(t, log.String(), "and their messages")
	})
}

func TestARefusedSendGivesOnlyTheLastExplanationOfABroker(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		p := producer(t, c, pocketmq.ProducerConfig{})
		for _, figure := range []string{"1 MiB", "2 MiB", "3 MiB"} {
			full := protocol.Errorf(protocol.ServiceNotAvailable, "%s %s", protocol.RemarkDiskFull, figure)
			c.Inject(pocketmq.Fault{Code: protocol.CodeSendMessage, Err: full, Times: 1})
		}
		err := second(p.Send(t.Context(), text("T", "x")))
		require.ErrorIs(t, err, pocketmq.ErrDiskFull)
		assert.Regexp(t, `^send failed after 3 attempts in \w+: broker-a: \[DISK_FULL\] 3 MiB \(code 14\)$`, err.Error())
	})
}

func TestADeadLetterNamesTheStopOfItsProgram(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cfg := pocketmq.ClusterConfig{Dir: t.TempDir(), Transport: pocketmq.InMemory(), Topics: map[string]int{"T": 1}}
		c := mqtest.Run(t, cfg)
		require.NoError(t, c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "G", MaxReconsume: pocketmq.NoRetries}))
		co, err := c.StartSimpleConsumer(t.Context(), pocketmq.SimpleConsumerConfig{Group: "G", Subscriptions: all("T"), From: pocketmq.FromFirstOffset})
		require.NoError(t, err)
		mqtest.Publish(t, c, text("T", "job"))
		require.NoError(t, second(co.Receive(t.Context(), 1, 0)))
		require.NoError(t, c.Kill("broker-a", 0))
		require.NoError(t, c.Close())

		cfg.Transport = pocketmq.InMemory()
		c = mqtest.Run(t, cfg)
		time.Sleep(time.Minute)
		dead := mqtest.DeadLetters(t, c, "G")
		require.Len(t, dead, 1)
		assert.Equal(t, "the program stopped while it was processing the message", dead[0].LastError())
	})
}
