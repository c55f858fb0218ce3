package produce

import (
	"context"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/concurrency/deadline"
	"github.com/pocketmq/pocketmq/protocol"
)

// electionCheck limits the query whether a broker group has failover.
const electionCheck = 250 * time.Millisecond

// allowForElection adds Config.ElectionWait to the time of a send that has to wait for a master, once.
func (d *delivery) allowForElection() {
	if d.p.cfg.ElectionWait == 0 || d.electionChecked {
		return
	}
	d.electionChecked = true
	if until, _ := d.out.budget.Deadline(); d.p.elects(d.out.budget, d.out.req.Topic) {
		d.out.budget = new(deadline.Context)
		d.out.budget.Set(d.ctx, until.Add(d.p.cfg.ElectionWait))
	}
}

// elects reports whether a broker group of a topic has failover, according to one of its slaves.
func (p *Producer) elects(ctx context.Context, topic string) bool {
	route := p.client.Cached(topic)
	if route == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, electionCheck)
	defer cancel()
	for _, b := range route.Brokers {
		if _, known := p.electing.Load(b.BrokerName); known {
			return true
		}
		for id, addr := range b.Addrs {
			if id == protocol.MasterID {
				continue
			}
			resp, err := client.Call(ctx, p.client, addr, &protocol.GetBrokerConfigRequest{})
			if err == nil && resp.Settings["enableControllerMode"] == "true" {
				p.electing.Store(b.BrokerName, true)
				return true
			}
		}
	}
	return false
}
