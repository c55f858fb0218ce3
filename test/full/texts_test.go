package full_test

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func loggingTo(log *rig.LockedBuffer) func(*pocketmq.ClusterConfig) {
	return func(cfg *pocketmq.ClusterConfig) { cfg.Logger = slog.New(slog.NewTextHandler(log, nil)) }
}

func TestAFullBrokerNamesTheHolderAndThenTheRemedy(t *testing.T) {
	const (
		holder = `^the durable broker keeps \d+ messages of topic T for consumer group G`
		size   = ` to free up to 2\.\d MiB \(BrokerConfig.MaxBytes is 4 MiB\)$`
		skip   = `: consume or skip them \(Admin.SkipBacklog\)`
	)
	type scenario struct {
		prepare func(*rig.RemedyBroker)
		want    string
	}
	rig.EachInBubble(t, map[string]scenario{
		"a paused consumer": {func(r *rig.RemedyBroker) { r.Start(pocketmq.ConsumerConfig{Group: "G"}).Pause() }, skip},
		"an idle simple consumer": {func(r *rig.RemedyBroker) {
			require.NoError(r.T, rig.ErrorOf(r.Cluster.StartSimpleConsumer(r.T.Context(), pocketmq.SimpleConsumerConfig{Group: "G", Subscriptions: rig.All("T")})))
		}, skip},
		"the only group has stopped": {func(*rig.RemedyBroker) {}, `, which has no consumer` + skip},
		"the group was renamed": {
			func(r *rig.RemedyBroker) { r.Start(pocketmq.ConsumerConfig{Group: "renamed"}) },
			`, which has no consumer` + skip + `, or end the subscription of a retired group \(Admin.DeleteSubscription\)`,
		},
	}, func(t *testing.T, s scenario) {
		r := rig.NewRemedyBroker(t, map[string][]string{"G": {"T"}})
		s.prepare(r)
		assert.Regexp(t, holder+s.want+size, rig.RemarkOf(t, r.Fill()))
	})
}

func TestAFullBrokerLogsItsLimitAndTheHolderOnce(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var log rig.LockedBuffer
		r := rig.NewRemedyBroker(t, map[string][]string{"G": {"T"}}, loggingTo(&log))
		_ = r.Fill()
		assert.Regexp(t, `level=ERROR msg="store: the directory has reached MaxBytes.* limit="4 MiB"`, log.String())
		assert.Regexp(t, `level=ERROR msg="sends are refused".* messages of topic T for consumer group G`, log.String())
		assert.NotContains(t, log.String(), "disk space")

		before := log.String()
		_ = r.Fill()
		assert.Equal(t, before, log.String())
	})
}

func TestAFullBrokerNamesTheErrorOfWaitingRetries(t *testing.T) {
	const remedy = `: fix the handler and wait, or discard the group with its backlog \(Admin.DeleteGroup\)`
	type scenario struct {
		hasAccessControl bool
		want             string
	}
	rig.EachInBubble(t, map[string]scenario{
		"open":           {false, `, which failed with "the uplink is down"`},
		"access control": {true, ``}, // the error may quote a message that the producer must not read
	}, func(t *testing.T, s scenario) {
		r := rig.NewRemedyBroker(t, nil, func(cfg *pocketmq.ClusterConfig) {
			if s.hasAccessControl {
				cfg.ACL = &acl.Config{Accounts: []acl.Account{{AccessKey: "root", SecretKey: rig.KeyOf("root").SecretKey, Admin: true}}}
			}
		})
		fail := func(context.Context, []*pocketmq.MessageExt) error {
			return pocketmq.RetryIn(errors.New("the uplink is down"), time.Hour)
		}
		rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), Credentials: r.Cluster.Credentials(), Handler: fail})
		for r.Send() == nil {
			time.Sleep(time.Second)
		}
		assert.Regexp(t, `^the broker holds about \d+ waiting retries of consumer group G`+s.want+remedy, rig.RemarkOf(t, r.Fill()))
	})
}

func TestABrokerAdvisesToFreeADiskThatOtherFilesFill(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var free atomic.Int64
		free.Store(1 << 40)
		r := rig.NewRemedyBroker(t, map[string][]string{"G": {"T"}}, func(cfg *pocketmq.ClusterConfig) {
			cfg.MaxBytes = 0
			cfg.Groups = rig.Pair(0, pocketmq.BrokerConfig{FreeBytes: func(string) (int64, error) { return free.Load(), nil }})
		})
		require.NoError(t, r.Send())
		free.Store(3 << 20)
		time.Sleep(time.Minute)

		remark := rig.RemarkOf(t, r.Send())
		assert.Regexp(t, `^other files leave 3 MiB free on .*: free disk space`, remark)
		assert.NotContains(t, remark, "reads continue", "POP may deliver nothing")
		assert.NotContains(t, r.Cluster.Master("broker-a").Status().Err.Error(), "reads continue")
	})
}

func TestMovingABacklogIsNotLoggedAsALoss(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var log rig.LockedBuffer
		r := rig.NewRemedyBroker(t, map[string][]string{"kept": {"U"}}, loggingTo(&log))
		rig.SendNow(t, r.Producer, rig.Text("U", "kept"))
		r.Start(pocketmq.ConsumerConfig{Group: "G"})
		r.PassTwiceTheLimit(r.Send)
		assert.Contains(t, log.String(), "deleted old commit-log files; kept messages are not affected")
		assert.NotContains(t, log.String(), "and their messages")
	})
}

func TestARefusedSendGivesOnlyTheLastExplanationOfABroker(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		for _, figure := range []string{"1 MiB", "2 MiB", "3 MiB"} {
			full := protocol.Errorf(protocol.ServiceNotAvailable, "%s %s", protocol.RemarkDiskFull, figure)
			c.Inject(pocketmq.Fault{Code: protocol.CodeSendMessage, Err: full, Times: 1})
		}
		err := rig.ErrorOf(p.Send(t.Context(), rig.Text("T", "x")))
		require.ErrorIs(t, err, pocketmq.ErrDiskFull)
		assert.Regexp(t, `^send failed after 3 attempts in \w+: broker-a: \[DISK_FULL\] 3 MiB \(code 14\)$`, err.Error())
	})
}

func TestADeadLetterNamesTheStopOfItsProgram(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		cfg := pocketmq.ClusterConfig{Dir: t.TempDir(), Transport: pocketmq.InMemory(), Topics: map[string]int{"T": 1}}
		c := mqtest.Run(t, cfg)
		require.NoError(t, c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "G", MaxReconsume: pocketmq.NoRetries}))
		co, err := c.StartSimpleConsumer(t.Context(), pocketmq.SimpleConsumerConfig{Group: "G", Subscriptions: rig.All("T"), From: pocketmq.FromFirstOffset})
		require.NoError(t, err)
		mqtest.Publish(t, c, rig.Text("T", "job"))
		require.NoError(t, rig.ErrorOf(co.Receive(t.Context(), 1, 0)))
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
