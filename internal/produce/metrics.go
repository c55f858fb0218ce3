package produce

import (
	"time"

	"github.com/pocketmq/pocketmq/internal/metrics"
)

// Metrics holds a producer's instruments.
type Metrics struct{ SendTime, FailedTime metrics.Histogram }

func (m *Metrics) observe(began time.Time, sent bool) {
	if sent {
		m.SendTime.Observe(time.Since(began))
	} else {
		m.FailedTime.Observe(time.Since(began))
	}
}

// Group returns the producer group.
func (p *Producer) Group() string { return p.cfg.Group }
