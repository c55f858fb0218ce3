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
			err = fmt.Errorf("broker %q has %w", truncate.Name(broker), errNoMaster)
		} else if resp, err = client.Call(budget, p.client, addr, q); err == nil {
			return resp, nil
		}
		again := unavailable(err) && p.ctx.Err() == nil
		if again {
			p.renewRoute(budget, q.Info().Topic)
			again = node.Sleep(budget, pause) == nil
		} else if routeSuspect(err) {
			p.client.Suspect()
		}
		if !again || budget.Err() != nil {
			return nil, p.withCause(ctx, budget, err.Error(), err)
		}
	}
}

// unavailable reports whether a request had no effect, and may succeed later.
func unavailable(err error) bool {
	var e *protocol.Error
	if !errors.As(err, &e) {
		return !uncertain(err)
	}
	apacheSlave := e.Code == protocol.SlaveNotAvailable && e.Remark == ""
	return failingOver(err) || e.Code == protocol.SystemBusy || apacheSlave
}

// uncertain reports whether a failed request may have been stored.
func uncertain(err error) bool {
	if !client.IsServerError(err) {
		return !errors.Is(err, protocol.ErrUnreachable)
	}
	switch client.ErrorCode(err) {
	case protocol.SystemError, protocol.ServiceNotAvailable:
		return !failingOver(err) && !errors.Is(err, protocol.ErrDiskFull)
	}
	return false
}
