package consume

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/pocketmq/pocketmq/protocol"
)

// refusingClient fails to record subscriptions until a point in time.
type refusingClient struct {
	Client
	refusal error
	until   time.Time
}

func (c refusingClient) RecordSubscription(context.Context, string, string, bool) error {
	if time.Now().Before(c.until) {
		return c.refusal
	}
	return nil
}

func TestOnlyTheFirstRecordFollowsAChangeOfMaster(t *testing.T) {
	for name, c := range map[string]struct {
		refusal   error
		lasts     time.Duration
		isRenewal bool
		want      error
		takes     time.Duration
	}{
		"a short handover": {refusal: protocol.ErrNotMaster, lasts: popBackoff, takes: popBackoff},
		"a long handover":  {refusal: protocol.ErrNotMaster, lasts: time.Hour, want: protocol.ErrNotMaster, takes: handoverPatience},
		"a renewal":        {refusal: protocol.ErrNotMaster, lasts: popBackoff, isRenewal: true, want: protocol.ErrNotMaster},
		"another error":    {refusal: protocol.ErrUnreachable, lasts: popBackoff, want: protocol.ErrUnreachable},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				r := newRecorder(shared{cfg: &Config{client: refusingClient{refusal: c.refusal, until: began.Add(c.lasts)}}})
				if c.isRenewal {
					r.recorded[testTopic] = began
				}
				assert.ErrorIs(t, r.request(t.Context(), testTopic), c.want)
				assert.Equal(t, c.takes, time.Since(began))
			})
		})
	}
}
