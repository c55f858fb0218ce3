package produce

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/fault"
	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// faultTable tracks broker health under one fault.Config. SetFault replaces it.
type faultTable struct {
	*fault.Tracker
	cfg fault.Config
}

// faultStrategy holds the fault table and runs the reachability detector.
type faultStrategy struct {
	table atomic.Pointer[faultTable]

	mu       sync.Mutex         // guards the fields below and stores to table; a leaf lock
	life     context.Context    // parent of detectors; nil before Start and after Close
	stop     context.CancelFunc // of the running detector; nil = none runs
	running  sync.WaitGroup     // detectors
	detector func(ctx context.Context, table *faultTable)
}

// SetFault applies a valid cfg, with an empty table.
func (p *Producer) SetFault(cfg fault.Config) {
	s := &p.faults
	s.mu.Lock()
	defer s.mu.Unlock()
	s.table.Store(&faultTable{fault.NewTracker(cfg), cfg})
	s.detectLocked()
}

// FaultTable returns a snapshot of the fault table.
func (p *Producer) FaultTable() []fault.Item { return p.faults.table.Load().Items() }

// Isolations returns the fault table's config, and what it has caused.
func (p *Producer) Isolations() (fault.Config, []fault.Isolation) {
	table := p.faults.table.Load()
	return table.Config(), table.Isolations(time.Now())
}

// start lets detectors run, until life ends.
func (s *faultStrategy) start(life context.Context, detector func(context.Context, *faultTable)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.life, s.detector = life, detector
	s.detectLocked()
}

// detectLocked stops the detector and starts a new one if the table's config enables
// it.
func (s *faultStrategy) detectLocked() {
	if s.stop != nil {
		s.stop()
		s.stop = nil
	}
	table := s.table.Load()
	if s.life == nil || !table.cfg.Enabled || !table.cfg.Detect {
		return
	}
	ctx, cancel := context.WithCancel(s.life)
	s.stop = cancel
	s.running.Go(func() { s.detector(ctx, table) }) // ends with ctx; close joins it
}

// close ends the detectors and joins them.
func (s *faultStrategy) close() {
	s.mu.Lock()
	s.life = nil
	s.detectLocked()
	s.mu.Unlock()
	s.running.Wait()
}

// report records an attempt in the fault table. ctx is the caller's.
// Java: MQFaultStrategy.updateFaultItem.
//
// Differs: rejecting the message itself (such as code 13) counts as healthy, while in
// Java one bad message isolates good brokers. Sends to a fixed queue are recorded and
// successful one-way sends are not; Java does the opposite.
func (p *Producer) report(ctx context.Context, out *outgoing, broker string, stored bool, err error, begin time.Time) {
	table := p.faults.table.Load()
	// The outcome of a reply depends on the requester.
	if !table.cfg.Enabled || out.req.Oneway && err == nil || out.reply != nil {
		return
	}
	now := time.Now()
	failed, reachable := false, true
	switch {
	case err == nil || stored:
	case client.IsServerError(err):
		failed = client.Classify(err).OtherBrokerMayAccept()
		reachable = !failed || out.async // an asynchronous send does not judge reachability here
	case errors.Is(err, client.ErrNoMaster) || p.ctx.Err() != nil || ended(ctx, now):
		// Cancelled or never sent: not the broker's fault.
	default:
		failed, reachable = true, !table.cfg.Detect
	}
	latency := now.Sub(begin)
	until, began := table.Observe(broker, latency, failed, reachable, now)
	if !began {
		return
	}
	p.setbacks.Add(1)
	p.log.Info("broker avoided", "broker", broker, "latency", latency, "until", until, "err", err)
	if !failed {
		err = nil // the attempt was only slow
	}
	p.cfg.OnAvoided(broker, latency, until, err)
}

// ended reports whether ctx has ended at now, even if its timer has not fired yet.
func ended(ctx context.Context, now time.Time) bool {
	if ctx.Err() != nil {
		return true
	}
	d, ok := ctx.Deadline()
	return ok && !now.Before(d)
}

// avoided describes the brokers of a failed send's route that were not tried, or not
// retried, because of the fault table.
func (p *Producer) avoided(route []message.Queue, tried []attempt) []string {
	table := p.faults.table.Load()
	if !table.cfg.Enabled || len(tried) == 0 {
		return nil
	}
	now := time.Now()
	var out []string
	for _, item := range table.Items() {
		if !now.Before(item.AvailableFrom) || tried[len(tried)-1].broker == item.Broker ||
			!slices.ContainsFunc(route, func(q message.Queue) bool { return q.BrokerName == item.Broker }) {
			continue
		}
		what := "not tried"
		if slices.ContainsFunc(tried, func(a attempt) bool { return a.broker == item.Broker }) {
			what = "not retried"
		}
		out = append(out, fmt.Sprintf("%s: %s, avoided until %s", item.Broker, what, item.AvailableFrom.Format(time.TimeOnly)))
	}
	return out
}

// Intervals of the reachability detector. Java: LatencyFaultToleranceImpl, where
// they are constants too; only detectTimeout can be set there.
const (
	detectEvery   = 3 * time.Second        // per round; no broker is probed twice within 2 s
	detectTimeout = 200 * time.Millisecond // of one probe
)

// detect probes the brokers of table until ctx ends.
// Java: LatencyFaultToleranceImpl.startDetector.
func (p *Producer) detect(ctx context.Context, table *faultTable) {
	node.Every(ctx, detectEvery, func(ctx context.Context, _ time.Time) {
		var round sync.WaitGroup
		for _, broker := range table.Due(time.Now()) {
			addr, ok := p.client.MasterAddr(broker)
			if !ok {
				table.Remove(broker) // gone from the routes
				continue
			}
			// Concurrently, so that an unresponsive broker delays no other.
			round.Go(func() {
				if p.reachable(ctx, broker, addr) {
					table.SetReachable(broker, true)
				}
			})
		}
		round.Wait()
	})
}

// reachable probes a broker with a cheap request, the same one as in Java.
func (p *Producer) reachable(ctx context.Context, broker, addr string) bool {
	topic, ok := p.client.TopicOn(broker)
	if !ok {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, detectTimeout)
	defer cancel()
	_, err := client.Call(ctx, p.client, addr, &protocol.GetMaxOffsetRequest{Topic: topic, QueueID: 0})
	if err != nil {
		p.log.Debug("broker not reachable", "broker", broker, "err", err)
	}
	return err == nil
}
