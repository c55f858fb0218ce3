package console

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	"github.com/pocketmq/pocketmq/internal/text/advice"
)

type forwardResponse struct {
	Stalled []stalledGroup `json:"stalled,omitempty"`
	partial                // the same as text
}

type stalledGroup struct {
	Group  string `json:"group"`
	Reason string `json:"reason"`
}

func (c *Console) fastForward(ctx context.Context, _ *http.Request, q durationRequest) (resp forwardResponse, err error) {
	d, err := q.value()
	if err != nil {
		return resp, err
	}
	if c.cfg.Demo != nil {
		c.cfg.Demo.finishExport()
	}
	stalled, err := c.cluster.FastForwardAndReport(ctx, d)
	var warnings []string
	for _, s := range stalled {
		s.Reason = advice.ReplaceGoNames(s.Reason)
		resp.Stalled = append(resp.Stalled, stalledGroup(s))
		warnings = append(warnings, fmt.Sprintf("stopped waiting for consumer group %s: %s", s.Group, s.Reason))
	}
	resp.Warning = strings.Join(warnings, "; ")
	return resp, err
}
