package compact

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestPausesFollowOnlyCopiesThatSendsHaveNotCaused(t *testing.T) {
	const mib = 1 << 20
	for _, c := range []struct {
		name                   string
		log, step, sentPerStep int64
		steps                  int
		want                   time.Duration // of all pauses
	}{
		{name: "one pass of 64 MiB", log: 64 * mib, step: mib, steps: 64},
		{name: "one pass of 1 GiB", log: 1024 * mib, step: 4 * mib, steps: 256},
		{name: "one pass of 10 GiB", log: 10240 * mib, step: 32 * mib, steps: 320},
		{name: "passes for sends", log: 64 * mib, step: mib, sentPerStep: mib / 32, steps: 640},
		{name: "passes without sends", log: 64 * mib, step: mib, steps: 64 + 101, want: 100 * maxPause},
		{name: "small steps without sends", log: mib, step: carryRate / 4, steps: 8 + 44, want: 10 * time.Second},
	} {
		var p pace
		var sent int64
		began := time.Unix(0, 0)
		now := began
		for range c.steps {
			sent += c.sentPerStep
			now = now.Add(p.pauseAfter(now, c.step, sent, c.log))
		}
		assert.Equal(t, c.want, now.Sub(began), c.name)
	}
}
