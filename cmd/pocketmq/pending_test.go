package main

import (
	"context"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/cli/command"
	"github.com/pocketmq/pocketmq/internal/cli/operate"
)

func TestScheduledMessagesAreListedAndCounted(t *testing.T) {
	operating(t, pocketmq.ClusterConfig{}, func(o *operator) {
		for _, ns := range []string{"", " --namespace shop"} {
			o.ok("topic create mails" + ns)
			o.ok("send mails --delay 2h late" + ns)
			o.ok("send mails --delay 1h a b c d e" + ns)
			o.ok("send mails --delay-level 4 soon" + ns)
			views := decoded[[]operate.ScheduledView](o, "query scheduled"+ns)
			require.Len(o, views, 7, ns)
			assert.Equal(o, []string{"mails", "soon", "late"}, []string{views[0].Topic, *views[0].Body, *views[6].Body}, ns)
			assert.Regexp(o, `scheduled +7\n`, o.ok("topic describe mails"+ns))
		}
		got := o.run("query scheduled mails --count 1")
		assert.Regexp(o, `^DUE .*\n.* soon\n$`, got.out)
		assert.Contains(o, got.err, "1 of 7 messages")
		assert.Empty(o, decoded[[]operate.ScheduledView](o, "query scheduled orders"))
		o.fails("query scheduled mail", command.ExitFailure, "mail")
	})
}

func TestOpenTransactionsAreListed(t *testing.T) {
	operating(t, pocketmq.ClusterConfig{}, func(o *operator) {
		undecided := func(context.Context, *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
			return pocketmq.TransactionUnknown, nil
		}
		p, err := o.c.StartProducer(o.Context(), pocketmq.ProducerConfig{Group: "shop", CheckTransaction: undecided})
		require.NoError(o, err)
		_, err = p.SendInTransaction(o.Context(), &pocketmq.Message{Topic: "orders", Body: []byte("pay")}, func(ctx context.Context) (pocketmq.TransactionState, error) { return undecided(ctx, nil) })
		require.NoError(o, err)
		views := decoded[[]operate.TransactionView](o, "query transactions orders")
		require.Len(o, views, 1)
		assert.Equal(o, "shop", views[0].ProducerGroup)
		assert.Contains(o, o.ok("query id "+views[0].OffsetID), "pay")
		assert.Empty(o, decoded[[]operate.TransactionView](o, "query transactions --producer-group other"))
	})
}

func TestAPlaceSelectsAMessageAndAnOffset(t *testing.T) {
	operating(t, pocketmq.ClusterConfig{}, func(o *operator) {
		o.publish("1", "2", "3", "4")
		assert.Equal(o, "4", *decoded[operate.MessageView](o, "query offset orders broker-b/0@1").Body)
		o.fails("query offset orders broker-b/0@2", command.ExitFailure, "offsets 0 to 1")
		o.fails("query offset orders broker-b/1@0", command.ExitFailure, "has no queue broker-b/1")
		o.fails("query offset orders 1", command.ExitUsage, "BROKER/QUEUE@OFFSET")

		o.ok("consume orders -g billing")
		o.ok("group create idle")
		want := []operate.ResetView{{Broker: "broker-a", Queue: 0, From: 2, To: 1}}
		assert.Equal(o, want, decoded[[]operate.ResetView](o, "group reset billing orders --to broker-a/0@1 --dry-run"))
		assert.Equal(o, want, decoded[[]operate.ResetView](o, "group reset billing orders --to broker-a/0@1"))
		o.fails("group reset billing orders --to broker-a/0@3 --dry-run", command.ExitFailure, "offsets 0 to 1")
		assert.Regexp(o, `^GROUP +LAG +TOPICS\nbilling +1 +orders\nidle +unknown`, o.ok("group lag --all"))
		o.fails("group lag billing --all", command.ExitUsage, "unexpected")
		assert.Equal(o, "3\n", o.ok("consume orders -g billing --body"))
	})
}

func TestBrokerListShowsADrainedBroker(t *testing.T) {
	operating(t, pocketmq.ClusterConfig{}, func(o *operator) {
		o.ok("topic create mails --namespace shop")
		o.ok("broker disable-writes broker-a")
		for _, ns := range []string{"", " --namespace shop"} {
			assert.Regexp(o, `WRITABLE\n.*broker-a.* no\n.*broker-b.* yes\n$`, o.ok("broker list"+ns))
		}
		assert.Equal(o, new(false), decoded[[]operate.ListedBrokerView](o, "broker list")[0].Writable)
	})
}

func TestLikelyMistakesAreReported(t *testing.T) {
	operating(t, pocketmq.ClusterConfig{}, func(o *operator) {
		o.fails("send ordrs a b", command.ExitClean, "created topic ordrs")
		o.ok("send ordrs c")
		o.fails(`consume orders --sql "a > 1 AND region <> eu"`, command.ExitClean, "write 'eu'")
		o.ok(`consume orders --sql "region = 'eu' OR paid = TRUE"`)
		o.ok("group create billing")
		o.fails("group resend billing --all", command.ExitClean, "group billing has no dead letters")
		o.fails("topics", command.ExitUsage, "did you mean topic?")
		o.fails("topic ls", command.ExitUsage, "did you mean list?")
	})
}

func TestResetWarnsOfATopicThatTheGroupDoesNotRead(t *testing.T) {
	operating(t, pocketmq.ClusterConfig{Topics: map[string]int{"orders": 1, "ordrs": 1}}, func(o *operator) {
		o.ok("group create audit")
		o.ok("group reset audit orders --to first")
		o.fails("group reset audit ordrs --to first --dry-run", 0, "group audit does not read topic ordrs")
		o.ok("group reset audit orders --to first --dry-run")
	})
}
