package produce

import (
	"time"

	"github.com/pocketmq/pocketmq/internal/node/metrics"
)

// Metrics holds a producer's instruments.
type Metrics struct{ SendTime, FailedTime metrics.Histogram }

func (m *Metrics) observe(took time.Duration, sent bool) {
	if sent {
		m.SendTime.Observe(took)
	} else {
		m.FailedTime.Observe(took)
	}
}

// Group returns the producer group.
func (p *Producer) Group() string { return p.cfg.Group }
