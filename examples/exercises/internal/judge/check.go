package judge

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/examples/internal/walk"
	"github.com/pocketmq/pocketmq/internal/text/i18n"
)

const (
	never         = time.Duration(1<<63 - 1)
	decideWithin  = 8 * time.Minute
	longestOutage = 5 * time.Minute
	slowResponse  = 5 * time.Second
	// latestOutage is the latest start of an outage. After its end there is time for a check with slowCalls slow responses.
	latestOutage = 90 * time.Second
	slowCalls    = 4
)

// The rules of the exercise.
const (
	followsDatabase rule = iota + 1
	decidedInTime
)

func checkExercise(s Solutions) exercise {
	return exercise{
		name:  "check",
		title: i18n.T("Respond to transaction checks after a producer's crash"),
		goal: i18n.T("A producer prepares a message, stores the order m.Keys[0] in its database, and crashes before it tells the broker the outcome. " +
			"The broker then calls check at a restarted producer until it returns TransactionCommit or TransactionRollback. " +
			"TransactionUnknown or an error leaves it open. Checks can come at any time: the first within 2 min, and then at least one a minute. " +
			"The database may still commit an order until judge.TransactionTimeout (3 min) after m.BornTime. " +
			"It may have one outage of up to 5 min, which begins within 90 s after m.BornTime. " +
			"Its response may take 5 s. time.Now returns the cluster's time."),
		rules: []i18n.Text{
			i18n.T("Consumers get a message if and only if the database commits its order."),
			i18n.T("Every transaction is decided within 8 min."),
		},
		hint: i18n.T("A decision is final, and there is always another check. If the database does not have the order, " +
			"distinguish \"not yet\" from \"never\". An error is neither. Time passes during a database call."),
		java:  "TransactionListener, TransactionalMessageCheckService, TransactionalMessageServiceImpl",
		unit:  i18n.T("transactions with a wrong or no decision"),
		fixed: len(hardTransactions()),
		yours: func(r *run) error { return playCheck(r, s.Check) },
	}
}

// scenario is the input of a run.
type scenario struct {
	plans      []plan        // in the order of their beginnings
	checkEvery time.Duration // also the age at the first check; 0 is the default of a minute
}

// plan is what happens to one order. The times after begins count from there.
type plan struct {
	begins             time.Duration
	commits            time.Duration
	downFrom, downTill time.Duration // the database is unavailable
	latency            time.Duration // of a response that does not find the order
}

// hardTransactions returns the fixed scenarios. By default, brokers check at whole minutes.
func hardTransactions() []scenario {
	const (
		moment    = 100 * time.Millisecond
		outageEnd = latestOutage + longestOutage
		// An order that begins then is checked just before latestOutage and outageEnd.
		beforeOutage = time.Minute - latestOutage%time.Minute + moment
	)
	return []scenario{
		// The number of checks says nothing about the age.
		{checkEvery: 6 * time.Second, plans: []plan{
			{begins: moment, commits: TransactionTimeout - moment/2},
			{begins: time.Second, commits: never},
		}},
		{plans: []plan{
			{begins: moment, commits: TransactionTimeout - moment/2}, // just after a check
			{begins: time.Second, commits: 0, downTill: longestOutage},
			{begins: 2 * time.Second, commits: never, downTill: longestOutage},
			{begins: beforeOutage, commits: latestOutage - moment/2, downFrom: latestOutage, downTill: outageEnd},
			{begins: time.Minute - moment, commits: never}, // has the earliest last check
		}},
		// These three are alone, because their checks would delay the others. The last has the latest outage that the task allows.
		{plans: []plan{{begins: moment, commits: TransactionTimeout - moment/2, latency: slowResponse}}},
		{plans: []plan{{begins: moment, commits: never, latency: slowResponse}}},
		{plans: []plan{{begins: beforeOutage, commits: never, downFrom: latestOutage, downTill: outageEnd, latency: slowResponse}}},
	}
}

// transactions returns the scenario of a run.
func transactions(r *run) scenario {
	if r.fixed != seeded {
		return hardTransactions()[r.fixed-1]
	}
	var plans []plan
	for _, commits := range []time.Duration{0, r.between(70*time.Second, 170*time.Second), never} {
		for _, outage := range []time.Duration{0, 0, r.between(250*time.Second, longestOutage)} {
			plans = append(plans, plan{commits: commits, downTill: outage})
		}
	}
	r.rand.Shuffle(len(plans), func(i, j int) { plans[i], plans[j] = plans[j], plans[i] })
	plans = slices.Insert(plans, 0, plan{begins: 2 * time.Second, commits: TransactionTimeout - time.Second})
	for i := 1; i < len(plans); i++ {
		plans[i].begins = plans[i-1].begins + r.between(time.Second, 9*time.Second)
	}
	return scenario{plans: plans}
}

// transaction is one order.
type transaction struct {
	*run
	order string
	born  time.Time
	plan

	mu               sync.Mutex // guards the fields below
	decided, arrived bool
}

func (t *transaction) Committed(order string) (bool, error) {
	if order != t.order {
		t.abort(t.order, i18n.T("Your check called Committed(%q) for the message of %s. The order is m.Keys[0].", order, t.order))
	}
	age := time.Since(t.born)
	isDown := age >= t.downFrom && age < t.downTill
	if isDown {
		t.tell(t.order, i18n.T("db.Committed fails."))
		return false, errDatabase
	}
	committed := age >= t.commits
	isSlow := !committed && t.latency > 0
	if isSlow {
		t.tell(t.order, i18n.T("db.Committed does not find the order. Its response takes %s.", walk.Seconds(t.latency)))
		t.sleep(t.latency)
	}
	t.tell(t.order, i18n.T("db.Committed returns %v.", committed))
	return committed, nil
}

// check passes a broker's check to the solution.
func (t *transaction) check(solution func(Orders, *pocketmq.MessageExt) (pocketmq.TransactionState, error), m *pocketmq.MessageExt) pocketmq.TransactionState {
	t.tell(t.order, i18n.T("The broker checks %s, which is %s old.", t.order, walk.Seconds(time.Since(t.born))))
	var state pocketmq.TransactionState
	var err error
	switch {
	case !t.callWithin(slowCalls*t.latency+instant, t.order, "check", func() { state, err = solution(t, m) }):
	case err != nil || state == pocketmq.TransactionUnknown:
		t.tell(t.order, i18n.T("Your check leaves it open."))
	case state != pocketmq.TransactionCommit && state != pocketmq.TransactionRollback:
		t.abort(t.order, i18n.T("Your check returned the state %d. Return TransactionCommit, TransactionRollback or TransactionUnknown.", int(state)))
	default:
		t.tell(t.order, map[bool]i18n.Text{true: i18n.T("Your check commits it."),
			false: i18n.T("Your check rolls it back.")}[state == pocketmq.TransactionCommit])
		t.mu.Lock()
		defer t.mu.Unlock()
		t.decided = t.decided || time.Since(t.born) <= decideWithin
		return state
	}
	return pocketmq.TransactionUnknown
}

// begin prepares the message at a producer that then crashes.
func (t *transaction) begin(c *pocketmq.Cluster, cfg pocketmq.ProducerConfig) error {
	p, err := c.StartProducer(t.ctx, cfg)
	if err != nil {
		return err
	}
	defer p.Close()
	t.tell(t.order, i18n.T("A producer prepares the message of %s, begins its database transaction, and crashes.", t.order))
	_, err = p.SendInTransaction(t.ctx, &pocketmq.Message{Topic: topic, Keys: []string{t.order}, Body: []byte("one book")},
		func(context.Context) (pocketmq.TransactionState, error) { return pocketmq.TransactionUnknown, nil })
	return err
}

func playCheck(r *run, solution func(Orders, *pocketmq.MessageExt) (pocketmq.TransactionState, error)) error {
	s := transactions(r)
	broker := pocketmq.BrokerGroup{Name: "broker-a"}
	if s.checkEvery > 0 {
		broker.Config.TransactionMaxChecks = 2 * int(decideWithin/s.checkEvery) // so that it discards nothing
	}
	c, err := r.clusterOf(1, pocketmq.Timings{TransactionScan: s.checkEvery, TransactionImmunity: s.checkEvery}, broker)
	if err != nil {
		return err
	}
	defer c.Close()
	var all []*transaction
	for i, p := range s.plans {
		all = append(all, &transaction{run: r, order: fmt.Sprint("order-", i+1), born: time.Now().Add(p.begins), plan: p})
	}
	of := func(m *pocketmq.MessageExt) *transaction {
		return all[slices.IndexFunc(all, func(t *transaction) bool { return t.order == m.Keys[0] })]
	}
	turn := make(chan struct{}, 1) // one check at a time
	cfg := pocketmq.ProducerConfig{Group: "shop", CheckTransaction: func(_ context.Context, m *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
		turn <- struct{}{}
		defer func() { <-turn }()
		return of(m).check(solution, m), nil
	}}
	if _, err = c.StartProducer(r.ctx, cfg); err != nil {
		return err
	}
	_, err = c.StartConsumer(r.ctx, pocketmq.ConsumerConfig{
		Group: group, Subscriptions: map[string]pocketmq.Filter{topic: {}},
		Handler: pocketmq.EachMessage(func(_ context.Context, m *pocketmq.MessageExt) error {
			t := of(m)
			t.mu.Lock()
			defer t.mu.Unlock()
			t.arrived = true
			return nil
		}),
	})
	for _, t := range all {
		if err != nil || !r.sleep(time.Until(t.born)) {
			return err
		}
		err = t.begin(c, cfg)
		if t.commits != never {
			defer time.AfterFunc(t.commits, func() { r.tell(t.order, i18n.T("The database commits %s.", t.order)) }).Stop()
		}
	}
	if err != nil || !r.sleep(decideWithin+time.Second) {
		return err
	}
	for _, t := range all {
		t.judge()
	}
	return nil
}

func (t *transaction) judge() {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case !t.decided:
		t.fail(decidedInTime, t.order, i18n.T("%s is still open after 8 min. By default, a broker discards it after 15 checks.", t.order))
	case t.arrived && t.commits == never:
		t.fail(followsDatabase, t.order, i18n.T("A consumer got the message of %s, which the database never committed.", t.order))
	case !t.arrived && t.commits != never:
		t.fail(followsDatabase, t.order, i18n.T("The database has %s, but no consumer will ever get its message.", t.order))
	default:
		return
	}
	t.update(func(res *result) { res.score++ })
}
