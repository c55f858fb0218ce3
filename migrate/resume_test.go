package migrate_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/migrate"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
)

// slowMove returns two clusters between which a run takes 100 s.
func slowMove(t *testing.T) (from, to cluster) {
	from, to = start(t, pocketmq.ClusterConfig{Topics: map[string]int{"orders": 1, "other": 1}}), start(t, pocketmq.ClusterConfig{NameServers: 2})
	from.send(0, 100)
	to.asRelease()
	to.Inject(pocketmq.Fault{Code: protocol.CodeSendMessage, Delay: time.Second})
	return from, to
}

func TestASecondRunIsRefused(t *testing.T) {
	for name, gap := range map[string]time.Duration{"at once": 0, "later": 40 * time.Second} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				from, to := slowMove(t)
				require.NoError(t, to.KillNameServer(0))
				run := func(opts migrate.Options) error {
					_, err := migrate.Run(t.Context(), from.endpoint(), to.endpoint(), opts)
					return err
				}
				var runs sync.WaitGroup
				var errs [2]error
				for i := range errs {
					runs.Go(func() { errs[i] = run(migrate.Options{Topics: []string{"orders"}}) })
					time.Sleep(gap)
				}
				assert.NoError(t, run(migrate.Options{DryRun: true}))
				assert.NoError(t, run(migrate.Options{Topics: []string{"other"}}))
				runs.Wait()
				if errs[0] != nil {
					errs[0], errs[1] = errs[1], errs[0]
				}
				assert.NoError(t, errs[0])
				assert.ErrorIs(t, errs[1], pocketmq.ErrIllegalOperation)
				assert.ErrorContains(t, errs[1], "topic orders")
				assert.Equal(t, numbers(0, 100), bodies(to.stored("orders")))
			})
		})
	}
}

func TestAKilledRunDelaysTheNextOnlyBriefly(t *testing.T) {
	bubble(t, func(t *testing.T) {
		from, to := slowMove(t)
		ctx, cancel := context.WithTimeout(t.Context(), 99*time.Second)
		defer cancel()
		killed := to.Inject(pocketmq.Fault{Code: protocol.CodeDeleteKVConfig, Err: protocol.Errorf(protocol.SystemError, "killed")})
		_, err := migrate.Run(ctx, from.endpoint(), to.endpoint(), migrate.Options{})
		require.ErrorIs(t, err, context.DeadlineExceeded)
		killed.Remove()
		for _, limit := range []time.Duration{20 * time.Second, time.Second} {
			began := time.Now()
			from.moveTo(to)
			assert.Less(t, time.Since(began), limit)
		}
		assert.Equal(t, numbers(0, 100), bodies(to.stored("orders")))
	})
}

func TestRunsThatOverlapAfterALeaseHasExpiredStop(t *testing.T) {
	bubble(t, func(t *testing.T) {
		from, to := slowMove(t)
		var runs sync.WaitGroup
		var errs [2]error
		run := func(i int) {
			runs.Go(func() { _, errs[i] = migrate.Run(t.Context(), from.endpoint(), to.endpoint(), migrate.Options{}) })
		}
		run(0)
		time.Sleep(5 * time.Second)
		full := to.Inject(pocketmq.Fault{Code: protocol.CodePutKVConfig, Err: protocol.Errorf(protocol.SystemError, "full")})
		run(1)
		time.Sleep(20 * time.Second)
		full.Remove()
		runs.Wait()
		assert.ErrorIs(t, errors.Join(errs[:]...), pocketmq.ErrIllegalOperation)
	})
}

func TestALaterRunCopiesWhatTheTargetHadRefused(t *testing.T) {
	bubble(t, func(t *testing.T) {
		from, to := start(t, orders(1)), start(t, configured(pocketmq.BrokerConfig{UpdatableKeys: []string{"maxMessageSize"}}))
		limit := func(bytes string) {
			require.NoError(t, to.Admin().UpdateBrokerSettings(t.Context(), to.Master("a").Addr(), map[string]string{"maxMessageSize": bytes}))
		}
		finished, open := strings.Repeat("f", 3000), strings.Repeat("o", 3000)
		from.publish(timer(finished, 0))
		from.send(0, 2)
		from.consume(group("g"), time.Second)
		from.publish(timer(open, 0))
		from.send(2, 4)
		limit("2000")
		for range 2 {
			assert.Equal(t, 2, strings.Count(from.failToMove(to, migrate.Options{}), "3000 bytes"))
		}
		limit("4000")
		report, err := migrate.Run(t.Context(), from.endpoint(), to.endpoint(), migrate.Options{DryRun: true})
		require.NoError(t, err)
		assert.Equal(t, count(6, 4, 2), counts(t, report, "orders").Messages)
		report = from.moveTo(to)
		assert.Equal(t, count(6, 6, 2), counts(t, report, "orders").Messages)
		assert.Equal(t, []string{"topic orders: messages that an earlier run has not copied are stored after their successors"}, report.Warnings)
		report = from.moveTo(to)
		assert.Equal(t, count(6, 6, 0), counts(t, report, "orders").Messages)
		assert.Empty(t, report.Warnings)
		assert.Equal(t, append(numbers(0, 4), finished, open), bodies(to.stored("orders")))
		assert.Equal(t, count(6, 6, 0), counts(t, to.moveTo(from), "orders").Messages)
		assert.ElementsMatch(t, []string{"2", "3", open}, to.consume(group("g"), time.Second))
	})
}

func TestADeadLetterThatWasDeletedAtTheTargetIsNoGap(t *testing.T) {
	bubble(t, func(t *testing.T) {
		from, to := start(t, orders(1)), start(t, orders(1))
		from.send(0, 3)
		from.consume(pocketmq.ConsumerConfig{Group: "g", MaxReconsume: 1}, time.Minute, numbers(0, 3)...)
		from.moveTo(to)
		_, err := to.Admin().DeleteDeadLetters(t.Context(), "g", []string{to.stored("%DLQ%g")[1].MsgID})
		require.NoError(t, err)
		report, _ := migrate.Run(t.Context(), from.endpoint(), to.endpoint(), migrate.Options{})
		assert.Equal(t, count(3, 2, 0), counts(t, report, "%DLQ%g").Messages)
	})
}

func TestARecallBetweenRunsIsRepeated(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cfg := orders(1, "a", "b")
		cfg.Dir, cfg.Transport = t.TempDir(), overFrames()
		from, other, to := start(t, cfg), start(t, orders(1, "a", "b")), start(t, pocketmq.ClusterConfig{})
		namespaced := to.endpoint()
		namespaced.Namespace = "dev"
		move := func(c cluster, opts migrate.Options) []string {
			report, err := migrate.Run(t.Context(), c.endpoint(), namespaced, opts)
			require.NoError(t, err)
			return report.Warnings
		}
		sent := from.publish(timer("recalled", time.Hour), timer("kept", time.Hour))
		other.publish(timer("of another source", time.Hour))
		move(other, migrate.Options{})
		move(from, migrate.Options{})
		require.NoError(t, to.FastForward(t.Context(), time.Minute))
		p, err := from.StartProducer(t.Context(), pocketmq.ProducerConfig{})
		require.NoError(t, err)
		_, err = p.Recall(t.Context(), "orders", sent[0].RecallHandle)
		require.NoError(t, err)
		require.NoError(t, from.Kill(sent[0].Queue.BrokerName, 0))
		require.NoError(t, from.Restart(t.Context(), sent[0].Queue.BrokerName, 0))

		move(from, migrate.Options{DryRun: true})
		assert.Len(t, mqtest.Scheduled(t, to.Cluster), 3)
		refused := to.Inject(pocketmq.Fault{Code: protocol.CodeRecallMessage, Err: protocol.Errorf(protocol.NoPermission, "forbidden")})
		assert.Regexp(t, `^\[2 scheduled messages`, move(from, migrate.Options{}))
		refused.Remove()
		assert.Regexp(t, `^\[1 scheduled messages`, move(from, migrate.Options{}))
		require.NoError(t, to.FastForward(t.Context(), time.Hour))
		assert.ElementsMatch(t, []string{"kept", "of another source"}, bodies(to.stored("dev%orders")))
	})
}

func TestImportedMessagesAreNotCopiedBack(t *testing.T) {
	bubble(t, func(t *testing.T) {
		home, away := start(t, orders(2)), start(t, orders(2))
		home.send(0, 6)
		away.load(home.export("orders")+`{"topic":"orders","id":"A","body":"6"}`, migrate.ImportOptions{})
		assert.Len(t, away.consume(group("g"), time.Second), 7)
		away.send(7, 9)
		for _, copied := range []int64{3, 0} {
			report := away.moveTo(home)
			assert.Equal(t, count(9, 9, copied), counts(t, report, "orders").Messages)
			assert.Empty(t, report.Warnings)
		}
		assert.ElementsMatch(t, numbers(0, 9), bodies(home.stored("orders")))
		assert.ElementsMatch(t, numbers(7, 9), home.consume(group("g"), time.Second))
	})
}

func TestAnOrderedBacklogIsAWarningIfTheSidesHashDifferently(t *testing.T) {
	bubble(t, func(t *testing.T) {
		from, lenient, strict := start(t, orders(2)), start(t, pocketmq.ClusterConfig{}), start(t, pocketmq.ClusterConfig{Strict: true})
		warnings := func(from, to cluster, dryRun bool) string {
			report, err := migrate.Run(t.Context(), from.endpoint(), to.endpoint(), migrate.Options{DryRun: dryRun})
			require.NoError(t, err)
			return strings.Join(report.Warnings, "\n")
		}
		from.send(0, 4)
		assert.NotContains(t, warnings(from, strict, true), "gRPC", "nothing is ordered")
		require.NoError(t, from.Admin().UpdateTopic(t.Context(), "orders", pocketmq.TopicUpdate{MessageType: pocketmq.MessageTypeFIFO}))
		assert.NotContains(t, warnings(from, lenient, true), "gRPC")
		for _, dryRun := range []bool{true, false} {
			assert.Contains(t, warnings(from, strict, dryRun), "topic orders has a backlog, and the gRPC endpoints")
		}
		assert.Contains(t, warnings(strict, lenient, true), "-grpc-jump-hash")
		from.consume(group("g"), time.Second)
		assert.NotContains(t, warnings(from, strict, true), "gRPC", "the backlog is consumed")
	})
}
