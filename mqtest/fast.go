package mqtest

import (
	"time"

	"github.com/pocketmq/pocketmq"
)

// Fast returns the timings that [Run] uses in real time. They make most events happen
// within a fraction of a second:
//
//	BrokerRegister, ClientHeartbeat             300 ms
//	Rebalance, LockRenew                        200 ms
//	RouteRefresh, PullErrorDelay                100 ms
//	OffsetPersist                               50 ms
//	RouteRetry, RebalanceRetry, OrderlySuspend  20 ms
//	BrokerScanDelay, BrokerScan, ClientScan     1/100 of the default
//	TransactionScan, TransactionImmunity        1/100 of the default
//	DelayLevels                                 1/100 of the default
//
// Timeouts that detect failures keep their defaults, because official clients rely on them
// and a slow test machine must not look like a crash. Brokers and clients expire after 120
// s and locks after 60 s. A long poll lasts 15 s.
//
// The caller owns the result. To change one timing and keep the rest:
//
//	mqtest.Fast().With(pocketmq.Timings{ClientExpire: time.Second})
//
// Transaction checks come every 600 ms, also with FastRetries, so a transaction that stays unknown
// is discarded 9 s after its first check.
func Fast() pocketmq.Timings {
	t := pocketmq.DefaultTimings()
	t.BrokerRegister = 300 * time.Millisecond
	t.BrokerScanDelay /= 100
	t.BrokerScan /= 100
	t.ClientHeartbeat = 300 * time.Millisecond
	t.ClientScan /= 100
	t.RouteRefresh = 100 * time.Millisecond
	t.RouteRetry = 20 * time.Millisecond
	t.Rebalance = 200 * time.Millisecond
	t.RebalanceRetry = 20 * time.Millisecond
	t.OffsetPersist = 50 * time.Millisecond
	t.PullErrorDelay = 100 * time.Millisecond
	t.LockRenew = 200 * time.Millisecond
	t.OrderlySuspend = 20 * time.Millisecond
	t.TransactionScan /= 100
	t.TransactionImmunity /= 100
	for i := range t.DelayLevels {
		t.DelayLevels[i] /= 100
	}
	return t
}

// FastRetries is [Fast] with RocketMQ's DelayLevels and TransactionImmunity. Of the times
// that messages wait, it shortens only those of retries, to 1/100. A delay level then lasts
// as long as in production, like Message.Delay and the argument of [FastForward]. In a
// strict cluster a transaction's first check comes after 6 s, as at Apache RocketMQ 5.
func FastRetries() pocketmq.Timings {
	t, normal := Fast(), pocketmq.DefaultTimings()
	t.RetryLevels = t.DelayLevels
	t.DelayLevels = normal.DelayLevels
	t.TransactionImmunity = normal.TransactionImmunity
	return t
}
