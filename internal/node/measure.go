package node

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/node/metrics"
	"github.com/pocketmq/pocketmq/protocol"
)

// Requests holds the instruments of a server's commands. The map is read-only.
type Requests map[protocol.Code]*Measured

// Measured holds the instruments of one command.
type Measured struct {
	Time   metrics.Histogram
	Failed atomic.Int64 // not those that the caller cancelled
}

// Measure makes all handlers count their calls. Call it once, after the last Handle.
func (m Mux) Measure() Requests {
	all, base := make(Requests, len(m)), time.Now()
	for code, route := range m {
		measured, serve := new(Measured), route.Serve
		route.Serve = func(ctx context.Context, s *Session, q protocol.Request) (any, error) {
			began := time.Since(base) // reads one clock, where time.Now reads two
			resp, err := serve(ctx, s, q)
			measured.Time.Observe(time.Since(base) - began)
			if err != nil && !errors.Is(err, context.Canceled) {
				measured.Failed.Add(1)
			}
			return resp, err
		}
		m[code], all[code] = route, measured
	}
	return all
}

// RequestMetrics is a snapshot of Measured.
type RequestMetrics struct {
	Code   protocol.Code
	Failed int64
	Time   metrics.Distribution
}

// Snapshot lists the commands that were served, sorted by code.
func (r Requests) Snapshot() (list []RequestMetrics) {
	for _, code := range slices.Sorted(maps.Keys(r)) {
		if d := r[code].Time.Snapshot(); d.Count > 0 {
			list = append(list, RequestMetrics{code, r[code].Failed.Load(), d})
		}
	}
	return list
}
