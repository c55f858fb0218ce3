package main

import (
	"errors"
	"fmt"
	"hash/crc32"
	"hash/maphash"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	mq "github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/examples/exercises/internal/judge"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/rebalance"
)

// These variables make the test binary a judge of one solution.
const (
	stuckVariable = "POCKETMQ_TEST_STUCK"
	hashVariable  = "POCKETMQ_TEST_HASH" // "maphash" or "crc32"
)

func TestMain(m *testing.M) {
	if os.Getenv(stuckVariable) != "" {
		var mu sync.Mutex
		judge.Main("x", judge.Solutions{Check: func(judge.Orders, *mq.MessageExt) (mq.TransactionState, error) {
			mu.Lock()
			return mq.TransactionUnknown, nil
		}})
	}
	switch os.Getenv(hashVariable) {
	case "maphash":
		seed := maphash.MakeSeed()
		judge.Main("x", rotating(func(id string) uint64 { return maphash.String(seed, id) }))
	case "crc32":
		judge.Main("x", rotating(func(id string) uint64 { return uint64(crc32.ChecksumIEEE([]byte(id))) }))
	}
	testenv.Main(m)
}

// rotating deals the queues in turn, from a member that a hash chooses. It prints, as a learner's code may.
func rotating(hash func(string) uint64) judge.Solutions {
	return judge.Solutions{Allocate: func(self string, qs queues, members []string) (own queues) {
		fmt.Print(".")
		first := int(hash(strings.Join(members, " ")) % uint64(len(members)))
		for i, q := range qs {
			if members[(first+i)%len(members)] == self {
				own = append(own, q)
			}
		}
		return own
	}}
}

// verdict returns the exit code and the output, on one line.
func verdict(t *testing.T, s judge.Solutions, args ...string) (int, string) {
	var out strings.Builder
	code := judge.Run(t, "x", s, append([]string{"-lang", "en"}, args...), &out)
	assert.NotContains(t, out.String(), "%!")
	return code, strings.Join(strings.Fields(out.String()), " ")
}

// This fails once you have solved an exercise.
func TestEachNaiveSolutionFailsForItsReason(t *testing.T) {
	for name, reason := range map[string]string{
		"allocate": `above the target.* of them between members that stayed\. .* moves from \w+ to \w+, although both have stayed`,
		"pick":     `FAIL: The send has failed, .* Attempt 3 goes to broker-.:\d, and fails`,
		"charge":   `FAIL: order-\d+ was paid 2 times\..* calls Pay.* calls Pay`,
		"check":    `FAIL: A consumer got the message of order-\d+, which the database never committed\..* Your check commits it`,
		"route":    `FAIL: The messages of \w+ are out of order\..* one of 2 queues.* one of 4 queues`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			code, out := verdict(t, solutions(), name, "-seeds", "2")
			assert.Equal(t, 1, code)
			assert.Regexp(t, reason+`.* To repeat this run: go run \./x `+name+` -seed [12]`, out)
		})
	}
}

type (
	queues     = []mq.MessageQueue
	chargeFunc func(judge.Database, *mq.MessageExt) error
	routeFunc  func(string, []judge.Queue) mq.MessageQueue
)

func (f chargeFunc) Charge(db judge.Database, m *mq.MessageExt) error      { return f(db, m) }
func (f routeFunc) Route(customer string, q []judge.Queue) mq.MessageQueue { return f(customer, q) }

func allocating(s rebalance.Strategy) judge.Solutions {
	return judge.Solutions{Allocate: func(self string, qs queues, members []string) queues {
		own, _ := s.Allocate("g", self, qs, members)
		return own
	}}
}

// remembering keeps each queue with its last owner, in memory that real members would not share.
func remembering() judge.Solutions {
	owners := make(map[mq.MessageQueue]string)
	return judge.Solutions{Allocate: func(self string, qs queues, members []string) (own queues) {
		limit, shares := (len(qs)+len(members)-1)/len(members), make(map[string]int)
		for _, q := range qs {
			if !slices.Contains(members, owners[q]) || shares[owners[q]] == limit {
				owners[q] = slices.MinFunc(members, func(a, b string) int { return shares[a] - shares[b] })
			}
			shares[owners[q]]++
			if owners[q] == self {
				own = append(own, q)
			}
		}
		return own
	}}
}

// isolating skips a faulty broker for a time. If it would skip all, it takes the next queue.
type isolating struct {
	after time.Duration // the least latency that counts
	time  time.Duration
	next  int
	until map[string]time.Time
}

func (p *isolating) Pick(qs queues, _ string) mq.MessageQueue {
	for range len(qs) + 1 {
		p.next++
		if time.Now().After(p.until[qs[p.next%len(qs)].BrokerName]) {
			break
		}
	}
	return qs[p.next%len(qs)]
}

func (p *isolating) Report(broker string, latency time.Duration, err error) {
	if err != nil || latency >= p.after {
		p.until[broker] = time.Now().Add(p.time)
	}
}

// careful is isolating that never repeats the broker that has just failed.
type careful struct{ isolating }

func (p *careful) Pick(qs queues, last string) mq.MessageQueue {
	return p.isolating.Pick(slices.DeleteFunc(qs, func(q mq.MessageQueue) bool { return q.BrokerName == last }), "")
}

func picking(avoidsLast bool, after, d time.Duration) judge.Solutions {
	return judge.Solutions{NewPicker: func() judge.Picker {
		p := isolating{after: after, time: d, until: make(map[string]time.Time)}
		if avoidsLast {
			return &careful{p}
		}
		return &p
	}}
}

func charging(f chargeFunc) judge.Solutions {
	return judge.Solutions{NewBiller: func() judge.Biller { return f }}
}

// unlessStored calls the steps, unless the database has the key.
func unlessStored(db judge.Database, key string, steps ...func(string) error) error {
	has, err := db.Has(key)
	for _, step := range steps {
		if !has && err == nil {
			err = step(key)
		}
	}
	return err
}

func checking(decide func(committed bool, err error, age time.Duration) mq.TransactionState) judge.Solutions {
	return judge.Solutions{Check: func(db judge.Orders, m *mq.MessageExt) (mq.TransactionState, error) {
		committed, err := db.Committed(m.Keys[0])
		if committed {
			return mq.TransactionCommit, nil
		}
		return decide(committed, err, time.Since(m.BornTime)), nil
	}}
}

func rollbackIf(ok bool) mq.TransactionState {
	if ok {
		return mq.TransactionRollback
	}
	return mq.TransactionUnknown
}

// routing moves a customer to the shortest queue if free allows it.
func routing(free func(last, now judge.Queue) bool) judge.Solutions {
	return judge.Solutions{NewRouter: func() judge.Router {
		lasts := make(map[string]judge.Queue)
		return routeFunc(func(customer string, qs []judge.Queue) mq.MessageQueue {
			q := slices.MinFunc(qs, func(a, b judge.Queue) int { return int(a.Next - a.Consumed - b.Next + b.Consumed) })
			for _, now := range qs {
				if last := lasts[customer]; now.MessageQueue == last.MessageQueue && !free(last, now) {
					q = now
				}
			}
			lasts[customer] = q
			return q.MessageQueue
		})
	}}
}

func TestPlausibleMistakesAreCaught(t *testing.T) {
	var paid sync.Map
	for name, c := range map[string]struct {
		judge.Solutions
		want string
	}{
		"allocate blocks":    {allocating(rebalance.Averagely), `above the target`},
		"allocate a ring":    {allocating(rebalance.ConsistentHash(10)), `has \d+ queues, but an even share is at most`},
		"allocate by memory": {remembering(), `must depend only on the arguments`},
		"allocate no remains": {judge.Solutions{Allocate: func(self string, qs queues, m []string) queues {
			return qs[len(qs)/len(m)*slices.Index(m, self):][:len(qs)/len(m)]
		}}, `No member reads broker-b:`},

		"pick never again":      {picking(true, 500*time.Millisecond, time.Hour), `All brokers have been healthy since .* got 0\.`},
		"pick only by errors":   {picking(true, time.Hour, 10*time.Second), `above the target.* you sent to it \d\d times`},
		"pick any if all avoid": {picking(false, 500*time.Millisecond, 10*time.Second), `The send has failed`},

		"charge by message ID": {charging(func(db judge.Database, m *mq.MessageExt) error {
			return db.Transaction(func() error {
				return unlessStored(db, m.MsgID, db.Put, func(string) error { return db.Pay(m.Keys[0]) })
			})
		}), `paid 2 times\..* again as a new message`},
		"charge and then mark": {charging(func(db judge.Database, m *mq.MessageExt) error { return unlessStored(db, m.Keys[0], db.Pay, db.Put) }), `paid 2 times`},
		"charge after marking": {charging(func(db judge.Database, m *mq.MessageExt) error { return unlessStored(db, m.Keys[0], db.Put, db.Pay) }), `paid 0 times`},
		"charge after a lookup outside": {charging(func(db judge.Database, m *mq.MessageExt) error {
			return unlessStored(db, m.Keys[0], func(order string) error {
				return db.Transaction(func() error {
					return unlessStored(db, "none", func(string) error { return db.Put(order) }, func(string) error { return db.Pay(order) })
				})
			})
		}), `paid 2 times\..* takes over the queue`},
		"charge by a package variable": {charging(func(db judge.Database, m *mq.MessageExt) (err error) {
			if _, ok := paid.Load(m.Keys[0]); !ok {
				if err = db.Pay(m.Keys[0]); err == nil {
					paid.Store(m.Keys[0], true)
				}
			}
			return err
		}), `real processes share none`},

		"charge without the lookup's error": {charging(func(db judge.Database, m *mq.MessageExt) error {
			return db.Transaction(func() error {
				if has, _ := db.Has(m.Keys[0]); has {
					return nil
				}
				return errors.Join(db.Pay(m.Keys[0]), db.Put(m.Keys[0]))
			})
		}), `paid 2 times\..* calls Has\S+ which fails`},

		"check a little early": {checking(func(_ bool, err error, age time.Duration) mq.TransactionState {
			return rollbackIf(err == nil && age > 175*time.Second)
		}), `178.0 s old`},
		"check hastily": {checking(func(_ bool, err error, _ time.Duration) mq.TransactionState { return rollbackIf(err == nil) }), `rolls it back\. .* The database commits`},
		"check forever": {checking(func(bool, error, time.Duration) mq.TransactionState { return mq.TransactionUnknown }), `still open after 8 min`},
		"check without error": {checking(func(_ bool, _ error, age time.Duration) mq.TransactionState {
			return rollbackIf(age > judge.TransactionTimeout)
		}), `db.Committed fails\. .* rolls it back`},

		"route for good":   {routing(func(_, _ judge.Queue) bool { return false }), `above the target.* you used 2 of 6 queues`},
		"route off by one": {routing(func(last, now judge.Queue) bool { return now.Consumed >= last.Next }), `out of order.* is still being handled`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			code, out := verdict(t, c.Solutions, strings.Fields(name)[0], "-seeds", "2")
			assert.Equal(t, 1, code)
			assert.Regexp(t, c.want, out)
		})
	}
}

func TestRehashingEachCustomerWhoseMessagesAreFinishedPasses(t *testing.T) {
	t.Parallel()
	code, out := verdict(t, judge.Solutions{NewRouter: func() judge.Router {
		lasts := make(map[string]judge.Queue)
		return routeFunc(func(customer string, qs []judge.Queue) mq.MessageQueue {
			q, last := qs[crc32.ChecksumIEEE([]byte(customer))%uint32(len(qs))], lasts[customer]
			if i := slices.IndexFunc(qs, func(now judge.Queue) bool { return now.MessageQueue == last.MessageQueue && now.Consumed <= last.Next }); i >= 0 {
				q = qs[i]
			}
			lasts[customer] = q
			return q.MessageQueue
		})
	}}, "route")
	assert.Zero(t, code, out)
}

func TestBrokenCodeGetsAClearMessage(t *testing.T) {
	routes := func(f routeFunc) judge.Solutions { return judge.Solutions{NewRouter: func() judge.Router { return f }} }
	for name, c := range map[string]struct {
		judge.Solutions
		want string
	}{
		"allocate panics":  {judge.Solutions{Allocate: func(_ string, qs queues, _ []string) queues { return qs[:99] }}, `Your allocate panics: runtime error: slice bounds .* \(main_test.go:\d+\)`},
		"allocate repeats": {judge.Solutions{Allocate: func(_ string, qs queues, _ []string) queues { return append(qs, qs[0]) }}, `returned the queue broker-a:0 twice`},
		"allocate blocks":  {judge.Solutions{Allocate: func(string, queues, []string) queues { select {} }}, `Your allocate hangs`},
		"pick nothing":     {judge.Solutions{NewPicker: func() judge.Picker { return nil }}, `Your Pick panics`},
		"charge in a loop": {charging(func(db judge.Database, _ *mq.MessageExt) error {
			return db.Transaction(func() error {
				for {
					_, _ = db.Has("x")
				}
			})
		}), `Your Charge hangs.* \.\.\. `},
		"charge the body": {charging(func(db judge.Database, m *mq.MessageExt) error { return db.Pay(string(m.Body)) }), `called Pay\("one book"\)`},
		"charge never":    {charging(func(judge.Database, *mq.MessageExt) error { return os.ErrExist }), `keeps returning an error`},
		"check invalid":   {checking(func(bool, error, time.Duration) mq.TransactionState { return 42 }), `returned the state 42`},
		"route invalid":   {routes(func(string, []judge.Queue) mq.MessageQueue { return mq.MessageQueue{QueueID: 7} }), `QueueID: 7}, which is not one of`},
		"route sleeps":    {routes(func(string, []judge.Queue) (q mq.MessageQueue) { time.Sleep(time.Second); return q }), `Your Route hangs`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			code, out := verdict(t, c.Solutions, strings.Fields(name)[0], "-seeds", "1")
			assert.Equal(t, 1, code)
			assert.Regexp(t, c.want+`.* -seed 1$`, out)
		})
	}
}

func TestCodeThatStopsVirtualTimeIsReportedAndLeavesNoFiles(t *testing.T) {
	t.Parallel()
	temp, cmd := t.TempDir(), exec.Command(os.Args[0], "check", "-lang", "en")
	cmd.Env = append(os.Environ(), stuckVariable+"=1", "TMPDIR="+temp, "TMP="+temp)
	out, _ := cmd.CombinedOutput()
	assert.Equal(t, 1, cmd.ProcessState.ExitCode())
	assert.Contains(t, string(out), "FAIL: Your code hangs.")
	if left, err := os.ReadDir(temp); os.PathSeparator == '/' { // Windows cannot delete an open file
		assert.NoError(t, err)
		assert.Empty(t, left)
	}
}

func TestAllocateMustAgreeWithASecondProcess(t *testing.T) {
	for hash, want := range map[string]string{
		"maphash": `FAIL: For m\d+ among .* in a second process\. That breaks rule 3.* allocate -seed 2$`,
		"crc32":   `This run keeps the rules`,
	} {
		t.Run(hash, func(t *testing.T) {
			t.Parallel()
			cmd := exec.Command(os.Args[0], "allocate", "-lang", "en", "-seed", "2")
			cmd.Env = append(os.Environ(), hashVariable+"="+hash)
			out, err := cmd.CombinedOutput()
			assert.Equal(t, hash == "crc32", err == nil, "whether it passes")
			assert.Regexp(t, want, strings.Join(strings.Fields(string(out)), " "))
		})
	}
}

func TestASeedRepeatsItsStory(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"pick", "charge", "check"} {
		_, first := verdict(t, solutions(), name, "-seed", "3")
		_, again := verdict(t, solutions(), name, "-seed", "3")
		assert.Equal(t, first, again)
	}
}

func TestTheFirstTwoExercisesDrawAChart(t *testing.T) {
	t.Parallel()
	for name, lanes := range map[string]int{"allocate": 24, "pick": 3 * 6} {
		file := filepath.Join(t.TempDir(), "chart.svg")
		verdict(t, solutions(), name, "-seed", "1", "-svg", file)
		svg, err := os.ReadFile(file)
		require.NoError(t, err)
		assert.Equal(t, lanes, strings.Count(string(svg), `class="lane"`))
		assert.Contains(t, string(svg), `class="window"`)
	}
}

func TestBadArgumentsAreRefused(t *testing.T) {
	for args, want := range map[string]string{
		"alocate": `no exercise "alocate"`, "check route": "name one exercise", "check -seeds 0": "must be from 1", "check -lang fr": "en or zh",
		"check -svg x.svg": "only allocate and pick", "check -seed x": "invalid value", "check -seed 0": "from 1", "check -seed 1 -seeds 2": "exclude",
	} {
		code, out := verdict(t, solutions(), strings.Fields(args)...)
		assert.Equal(t, 2, code, args)
		assert.Contains(t, out, want)
	}
}

func TestChineseOutputHasNoEnglishSentence(t *testing.T) {
	t.Parallel()
	for _, args := range [][]string{{}, {"charge", "-seed", "1"}, {"check", "-seed", "1"}, {"route", "-hint"}} {
		_, out := verdict(t, solutions(), append(args, "-lang", "zh")...)
		assert.Regexp(t, `\p{Han}`, out)
		assert.NotRegexp(t, `\b(the|and|is|of)\b`, out)
	}
}
