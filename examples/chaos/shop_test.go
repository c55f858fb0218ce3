package shop

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/mqtest"
)

func TestMain(m *testing.M) { testenv.Main(m) }

type shopTest func(*testing.T, *assert.Assertions, *pocketmq.Cluster, *shop)

// The ordinary tests know nothing of chaos. Each passes with its bug.
var ordinary = map[bug]shopTest{
	notIdempotent: orderIsChargedOnce, offsetAsKey: orderIsChargedOnce, orderAcrossQueues: statusIsTrackedInOrder,
	hastyRollback: refundIsPublished, ignoredError: receiptsAreSent, earlyAck: orderIsShipped,
}

func orderIsChargedOnce(t *testing.T, check *assert.Assertions, c *pocketmq.Cluster, s *shop) {
	require.NoError(t, s.place(t.Context(), "order-1"))
	mqtest.WaitConsumed(t, c, "billing")
	s.db.mu.Lock()
	defer s.db.mu.Unlock()
	check.Equal([]string{"order-1"}, s.db.charges)
}

func orderIsShipped(t *testing.T, check *assert.Assertions, c *pocketmq.Cluster, s *shop) {
	require.NoError(t, s.place(t.Context(), "order-2"))
	mqtest.WaitConsumed(t, c, "shipping")
	time.Sleep(5 * time.Second) // for sends in the background
	check.Contains(bodies(t, c, "shipments"), "order-2")
}

func bodies(t *testing.T, c *pocketmq.Cluster, topic string) (list []string) {
	for _, m := range mqtest.Messages(t, c, topic) {
		list = append(list, string(m.Body))
	}
	return list
}

func statusIsTrackedInOrder(t *testing.T, check *assert.Assertions, c *pocketmq.Cluster, s *shop) {
	steps := []string{"paid", "packed", "shipped"}
	for _, status := range steps {
		require.NoError(t, s.report(t.Context(), "order-1", status))
		time.Sleep(10 * time.Millisecond) // the work between two steps
	}
	mqtest.WaitConsumed(t, c, "tracking")
	s.db.mu.Lock()
	defer s.db.mu.Unlock()
	check.Equal(steps, s.db.status["order-1"])
}

func refundIsPublished(t *testing.T, check *assert.Assertions, c *pocketmq.Cluster, s *shop) {
	check.NoError(s.refund(t.Context(), "order-1"))
	check.Len(mqtest.Messages(t, c, "refunds"), 1)
}

func receiptsAreSent(t *testing.T, check *assert.Assertions, c *pocketmq.Cluster, s *shop) {
	orders := []string{"order-1", "order-2", "order-3"}
	for _, order := range orders {
		s.mail(t.Context(), order, 20)
	}
	s.mails.Wait()
	check.Subset(bodies(t, c, "receipts"), orders)
}

// run runs tests against two instances of a shop, in virtual time. Failed
// checks go to failures, or to the test if that is nil.
func run(t *testing.T, planted bug, chaos string, failures assert.TestingT, tests ...shopTest) {
	synctest.Test(t, func(t *testing.T) {
		c := mqtest.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"orders": 4, "status": 4, "refunds": 4, "receipts": 4, "shipments": 4}})
		if chaos != "" {
			mqtest.Chaos(t, c, chaos)
		}
		db := newDatabase()
		var s *shop
		for range 2 {
			var err error
			s, err = start(t.Context(), c, db, planted, func(order string, err error) { t.Errorf("receipt of %s: %v", order, err) })
			require.NoError(t, err)
		}
		time.Sleep(5 * time.Second) // the instances divide the queues
		if failures == nil {
			failures = t
		}
		for _, test := range tests {
			test(t, assert.New(failures), c, s)
		}
	})
}

func eachBug(t *testing.T, f func(*testing.T, bug)) {
	for b := range ordinary {
		t.Run(string(b), func(t *testing.T) {
			t.Parallel()
			f(t, b)
		})
	}
}

func TestShopWithBugs(t *testing.T) {
	eachBug(t, func(t *testing.T, b bug) { run(t, b, "", nil, ordinary[b]) })
}

func TestCorrectedShop(t *testing.T) {
	eachBug(t, func(t *testing.T, b bug) { run(t, "", "", nil, ordinary[b]) })
}

type outcome struct{ failed bool }

func (o *outcome) Errorf(string, ...any) { o.failed = true }

func TestChaosFindsEachBug(t *testing.T) {
	eachBug(t, func(t *testing.T, b bug) {
		var found []int
		for seed := range 10 {
			var o outcome
			run(t, b, strconv.Itoa(seed), &o, ordinary[b])
			if o.failed {
				found = append(found, seed)
			}
		}
		t.Logf("found with the seeds %v", found)
		if b == earlyAck { // it needs a seed without the first duplicate
			assert.Subset(t, found, []int{0, 5})
		} else {
			assert.GreaterOrEqual(t, len(found), 8)
		}
	})
}

func TestCorrectionsPassManySeeds(t *testing.T) {
	for seed := range testenv.Size(10, 200) {
		run(t, "", strconv.Itoa(seed), nil, orderIsChargedOnce, statusIsTrackedInOrder, refundIsPublished, receiptsAreSent, orderIsShipped)
	}
}
