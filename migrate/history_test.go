package migrate_test

import (
	"context"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/migrate"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
)

// TestHistories interrupts runs while the source is in use, and moves back and forth. After the last run each group must get
// from the target what it would get from the source, with the same attempts.
func TestHistories(t *testing.T) {
	testenv.Histories(t, testenv.Seeds(testenv.Random, testenv.Size(4, 300)), history)
}

func history(t *testing.T, rec *testenv.Run) {
	random := rand.New(rand.NewPCG(rec.Seed, 0))
	names := []string{"a", "b", "c"}
	source := orders(1+random.IntN(3), names[:1+random.IntN(2)]...)
	source.Logger = rec.Logger().With("started", "first")
	from := start(t, source)
	target := orders(0, names[:1+random.IntN(3)]...)
	target.Topics, target.Logger = nil, rec.Logger().With("started", "second")
	to := start(t, target)
	members := []pocketmq.ConsumerConfig{{Group: "pull", MaxReconsume: 1 + random.IntN(2)}, {Group: "pop", Pop: true, MaxReconsume: 2}}
	n := 0
	for range 25 {
		switch random.IntN(8) {
		case 0, 1:
			more := random.IntN(8)
			rec.Op("send %d messages from number %d", more, n)
			from.send(n, n+more)
			n += more
		case 2:
			rec.Op("schedule messages %d and %d", n, n+1)
			from.publish(timer(strconv.Itoa(n), time.Duration(1+random.IntN(60))*time.Second),
				&pocketmq.Message{Topic: "orders", Body: []byte(strconv.Itoa(n + 1)), DelayLevel: 1 + random.IntN(5)})
			n += 2
		case 3, 4:
			failing := []string{strconv.Itoa(n - 1), strconv.Itoa(n - 3), strconv.Itoa(random.IntN(n + 1))}
			member := members[random.IntN(2)]
			rec.Op("run group %s, which fails %v", member.Group, failing)
			from.consume(member, time.Duration(random.IntN(20))*time.Second+333*time.Microsecond, failing...)
		case 5:
			time.Sleep(time.Duration(random.IntN(30)) * time.Second)
		case 6:
			fault := to.Inject(pocketmq.Fault{Code: protocol.CodeSendMessage, Delay: time.Duration(1+random.IntN(300)) * time.Millisecond, DropReply: random.IntN(4) == 0})
			ctx, cancel := context.WithTimeout(t.Context(), time.Duration(random.IntN(4000))*time.Millisecond)
			_, err := migrate.Run(ctx, from.endpoint(), to.endpoint(), migrate.Options{})
			rec.Op("migrate with a deadline: %v", err)
			if err != nil {
				require.ErrorIs(t, err, context.DeadlineExceeded)
			}
			cancel()
			fault.Remove()
		case 7:
			rec.Op("migrate, and swap source and target")
			from.moveTo(to)
			from, to = to, from
		}
	}
	for _, warning := range from.moveTo(to).Warnings {
		assert.Contains(t, warning, "a sharding key may select another queue")
	}
	assert.ElementsMatch(t, from.deadLetters(), to.deadLetters())
	for _, member := range members {
		assert.ElementsMatch(t, from.consume(member, 2*time.Minute), to.consume(member, 2*time.Minute), member.Group)
	}
	assert.ElementsMatch(t, numbers(0, n), bodies(to.stored("orders")))
}

func (c cluster) deadLetters() []string {
	return bodies(append(mqtest.DeadLetters(c.t, c.Cluster, "pull"), mqtest.DeadLetters(c.t, c.Cluster, "pop")...))
}
