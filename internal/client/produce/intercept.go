package produce

import (
	"context"
	"maps"
	"slices"

	"github.com/pocketmq/pocketmq/message"
)

// Interceptor runs before a send and may change ms. Unless it fails, its Observer gets
// the outcome.
type Interceptor func(ctx context.Context, ms []*message.Message, transactional bool) (Observer, error)

// Observer receives the outcome of a send. The Result is valid during the call.
type Observer func(*Result, error)

// notify passes on an outcome. o may be nil.
func (o Observer) notify(res *Result, err error) (*Result, error) {
	if o != nil {
		o(res, err)
	}
	return res, err
}

// intercept returns the messages to send in place of ms. The interceptor gets copies that
// share only the bodies, because callers may send one message from several goroutines.
func (p *Producer) intercept(ctx context.Context, ms []*message.Message, transactional bool) ([]*message.Message, Observer, error) {
	if p.cfg.Intercept == nil || len(ms) == 0 || slices.Contains(ms, nil) { // the send refuses the last two
		return ms, nil, nil
	}
	copies := make([]*message.Message, len(ms))
	for i, m := range ms {
		c := *m
		c.Keys = slices.Clone(m.Keys)
		c.LightQueues = slices.Clone(m.LightQueues)
		c.Properties = make(map[string]string, len(m.Properties)+1)
		maps.Copy(c.Properties, m.Properties)
		copies[i] = &c
	}
	observer, err := p.cfg.Intercept(ctx, copies, transactional)
	if err != nil {
		p.failed.Add(1)
	}
	return copies, observer, err
}

func (p *Producer) interceptOne(ctx context.Context, m *message.Message, transactional bool) (*message.Message, Observer, error) {
	if p.cfg.Intercept == nil {
		return m, nil, nil
	}
	ms, observer, err := p.intercept(ctx, []*message.Message{m}, transactional)
	return ms[0], observer, err
}
