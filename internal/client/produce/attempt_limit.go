package produce

import (
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// attemptEnd returns when the next attempt is given up. A broker still stores a request that the
// producer has given up, so by default that is before the end of the send only if a retry can do
// better. A failover ends the attempt too; see client.Config.FollowsMasters.
func (d *delivery) attemptEnd(now time.Time) (end time.Time, early bool) {
	if d.p.cfg.AttemptTimeout > 0 {
		return now.Add(d.p.cfg.AttemptTimeout), true
	}
	left := d.left(now)
	attempts := d.attempts - d.usedAttempts
	if attempts > 1 && (d.hasOtherGroup() || d.meetsInjectedLoss(left)) {
		return now.Add(left / time.Duration(attempts)), true
	}
	return now.Add(left), false
}

// hasOtherGroup reports whether a retry could go to a broker group that is not known to fail.
func (d *delivery) hasOtherGroup() bool {
	if d.out.target.fixed() || oneBroker(d.route) {
		return false
	}
	return slices.ContainsFunc(d.route, func(q message.Queue) bool {
		if q.BrokerName == d.queue.BrokerName {
			return false
		}
		tried := slices.ContainsFunc(d.tried, func(a attempt) bool { return a.broker == q.BrokerName })
		return !tried && !d.p.client.MasterIsDown(q.BrokerName)
	})
}

// meetsInjectedLoss reports whether an injected fault may keep the response from arriving within left.
// Unlike a real connection, such a fault can lose one request and deliver the next.
func (d *delivery) meetsInjectedLoss(left time.Duration) bool {
	if d.p.cfg.InjectedLoss == nil {
		return false
	}
	info := d.out.req.Info()
	if d.out.reply != nil {
		info = (&protocol.SendReplyRequest{Message: d.out.req}).Info()
	}
	return d.p.cfg.InjectedLoss(info, left)
}
