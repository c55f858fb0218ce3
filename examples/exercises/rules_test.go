package main

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	mq "github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/examples/exercises/internal/judge"
)

// latencyOnly is a picker that never learns of an error.
type latencyOnly struct{ judge.Picker }

func (p latencyOnly) Report(broker string, latency time.Duration, _ error) {
	p.Picker.Report(broker, latency, nil)
}

func TestChargeMustNotIgnoreAFailedPut(t *testing.T) {
	t.Parallel()
	solution := charging(func(db judge.Database, m *mq.MessageExt) error {
		put := func(key string) error {
			_ = db.Put(key)
			return nil
		}
		return db.Transaction(func() error { return unlessStored(db, m.Keys[0], db.Pay, put) })
	})
	_, out := verdict(t, solution, "charge", "-seed", "1")
	assert.Regexp(t, `FAIL: \S+ was paid 2 times\..* calls Put\S+ which fails`, out)
}

func TestCheckMustReadTheClockBeforeTheDatabase(t *testing.T) {
	t.Parallel()
	solution := checking(func(_ bool, err error, age time.Duration) mq.TransactionState {
		return rollbackIf(err == nil && age > judge.TransactionTimeout)
	})
	_, out := verdict(t, solution, "check", "-seed", "1")
	assert.Regexp(t, `FAIL: .* The database commits .* returns false\. .* rolls it back`, out)
}

func TestCheckMustNotCountChecks(t *testing.T) {
	t.Parallel()
	misses := make(map[string]int)
	solution := judge.Solutions{Check: func(db judge.Orders, m *mq.MessageExt) (mq.TransactionState, error) {
		committed, err := db.Committed(m.Keys[0])
		if committed || err != nil {
			return mq.TransactionCommit, err
		}
		misses[m.MsgID]++
		return rollbackIf(misses[m.MsgID] >= 3), nil
	}}
	_, out := verdict(t, solution, "check", "-seed", "1")
	assert.Regexp(t, `FAIL: The database has .* which is \d\d\.\d s old\. .* rolls it back`, out)
}

func TestPickMustAvoidAFailingBrokerAndThePresetsAreExplained(t *testing.T) {
	t.Parallel()
	correct := picking(true, 500*time.Millisecond, 10*time.Second)
	solution := judge.Solutions{NewPicker: func() judge.Picker { return latencyOnly{correct.NewPicker()} }}
	_, out := verdict(t, solution, "pick", "-seed", "1")
	assert.Regexp(t, `yours \(breaks rule 3\).* FAIL: broker-. failed .* first attempts`, out)
	assert.Regexp(t, `off \(breaks rule 3\): .* V5: RocketMQ 5.* recommended.* V4 \(breaks rule 2\): RocketMQ 4.* Breaker \(breaks [^)]+\): `, out)
}
