package outbox

import (
	"context"
	"sync"

	"github.com/pocketmq/pocketmq"
)

// send sets the outcomes of a batch.
func send(ctx context.Context, p *pocketmq.Producer, batch []*row) {
	var sends sync.WaitGroup
	byKey := make(map[string][]*row)
	for _, r := range batch {
		switch {
		case r.orderKey.Valid:
			byKey[r.orderKey.String] = append(byKey[r.orderKey.String], r)
		case r.err != nil: // not decoded
		case isDelayed(&r.message): // SendAsync would wait for an fsync for each
			sends.Go(func() { sendInOrder(ctx, p, r) })
		default:
			sendAsync(ctx, p, r, &sends)
		}
	}
	for _, rows := range byKey {
		sends.Go(func() { sendInOrder(ctx, p, rows...) })
	}
	sends.Wait()
}

func sendAsync(ctx context.Context, p *pocketmq.Producer, r *row, sends *sync.WaitGroup) {
	sends.Add(1)
	done := func(result *pocketmq.SendResult, err error) {
		r.setOutcome(result, err)
		sends.Done()
	}
	err := p.SendAsync(ctx, &r.message, done)
	if err != nil {
		done(nil, err)
	}
}

// sendInOrder stops at the first failure.
func sendInOrder(ctx context.Context, p *pocketmq.Producer, rows ...*row) {
	for _, r := range rows {
		if r.err == nil {
			r.setOutcome(p.Send(ctx, &r.message))
		}
		if r.err != nil {
			return
		}
	}
}
