package pocketmq

import (
	"slices"
	"time"
)

// Timings holds all intervals of a cluster and its clients. RocketMQ's defaults are in
// square brackets, Java's names in parentheses. A zero field takes the default, or the
// value of the Cluster that starts the client, adjusted to fit the fields that are set.
// Negative values are refused, and values are capped at 100 years.
//
// LockRenew <= LockClientLife <= LockExpire and PullSuspend <= PullExpire must hold.
// TCP connections close after 120 s of idleness, so a longer BrokerRegister,
// ClientHeartbeat or PullSuspend disconnects the node in between.
type Timings struct {
	BrokerRegister  time.Duration // a broker registers with every name server this often [30 s] (registerNameServerPeriod)
	BrokerExpire    time.Duration // the next scan removes a broker from the routes after this long without contact [120 s] (heartbeatTimeoutMillis)
	BrokerScanDelay time.Duration // from a name server's start to its first scan for expired brokers [5 s]
	BrokerScan      time.Duration // between two scans [10 s] (scanNotActiveBrokerInterval; 5 s in 5.x)

	ClientHeartbeat time.Duration // between a client's heartbeats to brokers [30 s] (heartbeatBrokerInterval)
	ClientExpire    time.Duration // the next scan removes a client from its groups after this long without a heartbeat [120 s] (channelExpiredTimeout)
	ClientScan      time.Duration // between a broker's scans for expired clients [10 s]

	RouteRefresh time.Duration // between a client's route refreshes [30 s] (pollNameServerInterval)
	RouteRetry   time.Duration // minimum time between lookups of a route that is missing, has no master or seems stale [1 s]

	Rebalance      time.Duration // between a consumer's periodic rebalances [20 s] (rocketmq.client.rebalance.waitInterval)
	RebalanceRetry time.Duration // before an incomplete rebalance is repeated [1 s] (rocketmq.client.rebalance.minInterval)

	// OffsetPersist: between offset commits to the broker, and between its writes of them to disk.
	OffsetPersist time.Duration // [5 s] (persistConsumerOffsetInterval, flushConsumerOffsetInterval)

	// PullSuspend: duration of a long poll; a consumer adds it once more per 2,048 queues, up to half of PullExpire.
	PullSuspend    time.Duration // [15 s] (brokerSuspendMaxTimeMillis)
	PullErrorDelay time.Duration // before a failed pull is retried [3 s] (pullTimeDelayMillsWhenException)
	// PullExpire: the next rebalance restarts a queue after this long without a pull response; more than PullSuspend.
	PullExpire time.Duration // [120 s] (rocketmq.client.pull.pullMaxIdleTime)

	// LockExpire: a broker may grant a queue lock to another member after this long without renewal.
	LockExpire     time.Duration // [60 s] (rocketmq.broker.rebalance.lockMaxLiveTime)
	LockRenew      time.Duration // between an orderly consumer's lock renewals [20 s] (rocketmq.client.rebalance.lockInterval)
	LockClientLife time.Duration // an orderly consumer starts no handler on a lock older than this [30 s] (rocketmq.client.rebalance.lockMaxLiveTime)
	OrderlySuspend time.Duration // before an orderly consumer retries a failed message [1 s] (suspendCurrentQueueTimeMillis)

	FlushInterval time.Duration // AsyncFlush: fsync this often [500 ms] (flushIntervalCommitLog)
	FlushTimeout  time.Duration // SyncFlush: wait this long for the fsync [5 s] (syncFlushTimeout)

	// ReplicationTimeout: with SyncReplication, wait this long for slaves, but at most 9/10 of the attempt's remaining time; see Producer.
	ReplicationTimeout time.Duration // [3 s] (slaveTimeout)
	HAHeartbeat        time.Duration // between heartbeats of master and slave [5 s] (haSendHeartbeatInterval)
	HAHousekeeping     time.Duration // a replication connection is closed after this long without input; more than HAHeartbeat [20 s] (haHousekeepingInterval)
	HARedial           time.Duration // maximum delay between a slave's dials; the delay starts at 100 ms and doubles [5 s] (waitForRunning of HAClient)
	HAMaxLag           time.Duration // a slave that lags for longer is out of sync [15 s] (haMaxTimeSlaveNotCatchup)
	LeaseRenew         time.Duration // Failover: between lease renewals at the controller [1 s] (brokerHeartbeatInterval)
	// LeaseExpire: with Failover, a master stops serving after this long without renewal, and is replaced within two more LeaseRenew; at least two LeaseRenew.
	LeaseExpire time.Duration // [5 s] (controllerHeartBeatTimeoutMills)
	SlaveSync   time.Duration // between a slave's copies of its master's consumer offsets [3 s] (SlaveSynchronize)

	TransactionScan     time.Duration // between a master's checks of open transactions [60 s; in strict mode 30 s] (transactionCheckInterval)
	TransactionImmunity time.Duration // minimum age of a transaction at its first check [60 s; in strict mode 6 s] (transactionTimeOut)

	Compaction time.Duration // between a master's checks whether to compact; such a compaction skips newer messages [15 min] (compactionScheduleInternal)

	// DelayLevels are the delays for Message.DelayLevel and for retries, which use level 3
	// after the first failure and one level more after each further one
	// [1s 5s 10s 30s 1m 2m 3m 4m 5m 6m 7m 8m 9m 10m 20m 30m 1h 2h] (messageDelayLevel).
	// Level 1 is DelayLevels[0], and a level beyond the last uses the last. If a broker
	// restarts with other levels, a pending message keeps its due time but waits no longer
	// than its level's new delay. message.ParseDelayLevels reads RocketMQ's format.
	DelayLevels []time.Duration
	// RetryLevels replaces DelayLevels for retries, so that those can be short while
	// Message.DelayLevel keeps its meaning. The first retry uses level 3 [DelayLevels].
	// Brokers number these levels after DelayLevels, which a retry's DelayLevel shows.
	RetryLevels []time.Duration
}

// DefaultTimings returns RocketMQ's defaults.
func DefaultTimings() Timings {
	t := Timings{
		DelayLevels: []time.Duration{
			time.Second, 5 * time.Second, 10 * time.Second, 30 * time.Second,
			time.Minute, 2 * time.Minute, 3 * time.Minute, 4 * time.Minute, 5 * time.Minute,
			6 * time.Minute, 7 * time.Minute, 8 * time.Minute, 9 * time.Minute, 10 * time.Minute,
			20 * time.Minute, 30 * time.Minute, time.Hour, 2 * time.Hour,
		},
	}
	for _, e := range t.fields() {
		*e.d = e.def
	}
	return t
}

// timing is one interval of a Timings.
type timing struct {
	name string
	d    *time.Duration
	def  time.Duration
}

// fields lists every field of t except the levels.
func (t *Timings) fields() [32]timing {
	return [...]timing{
		{"BrokerRegister", &t.BrokerRegister, 30 * time.Second},
		{"BrokerExpire", &t.BrokerExpire, 120 * time.Second},
		{"BrokerScanDelay", &t.BrokerScanDelay, 5 * time.Second},
		{"BrokerScan", &t.BrokerScan, 10 * time.Second},
		{"ClientHeartbeat", &t.ClientHeartbeat, 30 * time.Second},
		{"ClientExpire", &t.ClientExpire, 120 * time.Second},
		{"ClientScan", &t.ClientScan, 10 * time.Second},
		{"RouteRefresh", &t.RouteRefresh, 30 * time.Second},
		{"RouteRetry", &t.RouteRetry, time.Second},
		{"Rebalance", &t.Rebalance, 20 * time.Second},
		{"RebalanceRetry", &t.RebalanceRetry, time.Second},
		{"OffsetPersist", &t.OffsetPersist, 5 * time.Second},
		{"PullSuspend", &t.PullSuspend, 15 * time.Second},
		{"PullErrorDelay", &t.PullErrorDelay, 3 * time.Second},
		{"PullExpire", &t.PullExpire, 120 * time.Second},
		{"LockExpire", &t.LockExpire, 60 * time.Second},
		{"LockRenew", &t.LockRenew, 20 * time.Second},
		{"LockClientLife", &t.LockClientLife, 30 * time.Second},
		{"OrderlySuspend", &t.OrderlySuspend, time.Second},
		{"FlushInterval", &t.FlushInterval, 500 * time.Millisecond},
		{"FlushTimeout", &t.FlushTimeout, 5 * time.Second},
		{"ReplicationTimeout", &t.ReplicationTimeout, 3 * time.Second},
		{"HAHeartbeat", &t.HAHeartbeat, 5 * time.Second},
		{"HAHousekeeping", &t.HAHousekeeping, 20 * time.Second},
		{"HARedial", &t.HARedial, 5 * time.Second},
		{"HAMaxLag", &t.HAMaxLag, 15 * time.Second},
		{"LeaseRenew", &t.LeaseRenew, time.Second},
		{"LeaseExpire", &t.LeaseExpire, 5 * time.Second},
		{"SlaveSync", &t.SlaveSync, 3 * time.Second},
		{"TransactionScan", &t.TransactionScan, time.Minute},
		{"TransactionImmunity", &t.TransactionImmunity, time.Minute},
		{"Compaction", &t.Compaction, 15 * time.Minute},
	}
}

// Scaled returns t with defaults filled in and every interval and level
// multiplied by f, at least 1 ms. f must be positive; NaN, zero and negative
// factors leave the defaults as they are.
func (t Timings) Scaled(f float64) Timings {
	t = t.withDefaults()
	if !(f > 0) {
		return t
	}
	scale := func(d time.Duration) time.Duration {
		s := float64(d) * f
		if s >= float64(maxInterval) {
			return maxInterval
		}
		return max(time.Duration(s), time.Millisecond)
	}
	for _, e := range t.fields() {
		*e.d = scale(*e.d)
	}
	for i, d := range t.DelayLevels {
		t.DelayLevels[i] = scale(d)
	}
	for i, d := range t.RetryLevels {
		t.RetryLevels[i] = scale(d)
	}
	return t
}

// With returns t with defaults filled in and the non-zero fields of changes. Intervals
// that depend on a changed one are adjusted to fit it.
func (t Timings) With(changes Timings) Timings { return changes.over(t.withDefaults()) }

// maxInterval is the longest interval: two of them can be added.
const maxInterval = 100 * 365 * 24 * time.Hour

// withDefaults returns t with zero fields filled in; it shares no slice with t.
func (t Timings) withDefaults() Timings { return t.over(DefaultTimings()) }

// withoutPresetChecks clears the transaction timings that a preset has filled in with the default
// mode's values, so that the mode chooses them. A preset sets every interval.
func (t Timings) withoutPresetChecks() Timings {
	if fields := t.fields(); slices.ContainsFunc(fields[:], func(e timing) bool { return *e.d == 0 }) {
		return t
	}
	preset := DefaultTimings()
	if t.TransactionScan == preset.TransactionScan {
		t.TransactionScan = 0
	}
	if t.TransactionImmunity == preset.TransactionImmunity {
		t.TransactionImmunity = 0
	}
	return t
}

// over returns a deep copy of t with zero fields taken from base and all values capped
// at maxInterval. Inherited values are adjusted to fit those that t sets.
func (t Timings) over(base Timings) Timings {
	explicit := t
	from := base.fields()
	for i, e := range t.fields() {
		if *e.d == 0 {
			*e.d = *from[i].d
		}
		*e.d = min(*e.d, maxInterval)
	}
	t.DelayLevels, t.RetryLevels = levelsOver(t.DelayLevels, base.DelayLevels), levelsOver(t.RetryLevels, base.RetryLevels)
	explicit.fit(&t)
	return t
}

// levelsOver returns a copy of levels, or of base if there are none, capped at maxInterval.
func levelsOver(levels, base []time.Duration) (capped []time.Duration) {
	if len(levels) == 0 {
		levels = base
	}
	for _, d := range levels {
		capped = append(capped, min(d, maxInterval))
	}
	return capped
}

// fit adjusts the fields of all that are zero in t to those that t sets.
func (t *Timings) fit(all *Timings) {
	if t.LockClientLife == 0 && t.LockRenew > 0 {
		all.LockClientLife = min(max(all.LockClientLife, t.LockRenew+t.LockRenew/2), maxInterval)
	}
	if t.LockExpire == 0 {
		all.LockExpire = min(max(all.LockExpire, 2*all.LockClientLife), maxInterval)
	}
	if t.LockClientLife == 0 && all.LockClientLife > all.LockExpire {
		all.LockClientLife = all.LockExpire / 2
	}
	if t.LockRenew == 0 && all.LockRenew > all.LockClientLife {
		all.LockRenew = all.LockClientLife * 2 / 3
	}
	if t.LeaseExpire == 0 {
		all.LeaseExpire = max(all.LeaseExpire, min(5*min(all.LeaseRenew, maxInterval/5), maxInterval))
	}
	if t.LeaseRenew == 0 && 2*all.LeaseRenew > all.LeaseExpire {
		all.LeaseRenew = max(all.LeaseExpire/5, 1)
	}
	if t.HAHousekeeping == 0 {
		all.HAHousekeeping = max(all.HAHousekeeping, min(4*min(all.HAHeartbeat, maxInterval/4), maxInterval))
	}
	if t.HAHeartbeat == 0 && all.HAHeartbeat >= all.HAHousekeeping {
		all.HAHeartbeat = max(all.HAHousekeeping/4, 1)
	}
	if t.PullExpire == 0 {
		all.PullExpire = max(all.PullExpire, min(8*min(all.PullSuspend, maxInterval/8), maxInterval))
	}
}

func (t Timings) validate(p *configErrors) {
	for _, e := range t.fields() {
		if *e.d < 0 {
			p.add("Timings.%s is %v, must be positive (0 = the default)", e.name, *e.d)
		}
	}
	for i, d := range t.DelayLevels {
		if d <= 0 {
			p.add("Timings.DelayLevels[%d] is %v, must be positive", i, d)
		}
	}
	for i, d := range t.RetryLevels {
		if d <= 0 {
			p.add("Timings.RetryLevels[%d] is %v, must be positive", i, d)
		}
	}
	// The first of each pair must not exceed the second.
	t = t.withDefaults()
	for _, pair := range [][2]struct {
		name string
		d    *time.Duration
	}{
		{{"PullSuspend", &t.PullSuspend}, {"PullExpire", &t.PullExpire}},
		{{"LeaseRenew", &t.LeaseRenew}, {"LeaseExpire", &t.LeaseExpire}},
		{{"HAHeartbeat", &t.HAHeartbeat}, {"HAHousekeeping", &t.HAHousekeeping}},
		{{"LockRenew", &t.LockRenew}, {"LockClientLife", &t.LockClientLife}},
		{{"LockClientLife", &t.LockClientLife}, {"LockExpire", &t.LockExpire}},
	} {
		if short, long := pair[0], pair[1]; *long.d > 0 && *short.d > *long.d {
			p.add("Timings.%s is %v, longer than Timings.%s, which is %v: set both", short.name, *short.d, long.name, *long.d)
		}
	}
	if t.LeaseRenew > 0 && t.LeaseExpire >= t.LeaseRenew && t.LeaseExpire < min(2*min(t.LeaseRenew, maxInterval), maxInterval) {
		p.add("Timings.LeaseExpire is %v, less than two Timings.LeaseRenew of %v: one late renewal would end the lease; set both", t.LeaseExpire, t.LeaseRenew)
	}
}
