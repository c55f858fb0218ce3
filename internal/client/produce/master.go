package produce

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/concurrency/deadline"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/protocol"
)

// callMaster sends q to the master of a broker group, following a failover within
// SendTimeout. It repeats only a request that had no effect.
func callMaster[R any](ctx context.Context, p *Producer, broker string, q protocol.RequestOf[R]) (*R, error) {
	budget := new(deadline.Context)
	budget.Set(ctx, time.Now().Add(p.cfg.SendTimeout))
	defer budget.End()
	for pause := client.FirstMasterPause; ; pause = min(2*pause, client.MaxMasterPause) {
		var resp *R
		var err error
		addr, ok := p.client.MasterAddr(broker)
		if !ok {
			err = fmt.Errorf("broker %q has %w", truncate.Name(broker), client.ErrNoMaster)
		} else if resp, err = client.Call(budget, p.client, addr, q); err == nil {
			return resp, nil
		}
		failure := client.Classify(err)
		mayPass := failure.Has(client.Outage|client.TooFewReplicas|client.Overloaded) || fromApacheSlave(err)
		again := mayPass && !failure.MayHaveEffect && p.ctx.Err() == nil
		if again {
			p.renewRoute(budget, q.Info().Topic)
			again = node.Sleep(budget, pause) == nil
		} else if failure.BrokerFailed() {
			p.client.Suspect()
		}
		if !again || budget.Err() != nil {
			return nil, p.withCause(ctx, budget, err.Error(), err)
		}
	}
}

// fromApacheSlave holds only outside sends, for which this response means "stored".
func fromApacheSlave(err error) bool {
	response, ok := errors.AsType[*protocol.Error](err)
	return ok && response.Code == protocol.SlaveNotAvailable && response.Remark == ""
}
