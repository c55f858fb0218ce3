package migrate

import "context"

// findOriginals finds the target's own messages that are in a source topic by their ID only, as
// after an import. They then count as delivered timers, and are not copied back.
func (m *migration) findOriginals(ctx context.Context, topic string) error {
	wanted := make(map[timerID]bool)
	for _, q := range m.source.queues(topic) {
		if err := q.scan(ctx, 0, func(rec record) error {
			if o := rec.origin(); rec.isKnownByID(o) {
				wanted[rec.timerID(o)] = true
			}
			return nil
		}); err != nil {
			return err
		}
	}
	if len(wanted) == 0 {
		return nil
	}
	m.timers.hasImports.Store(true)
	return each(ctx, m.target.queues(topic), func(q queue, ctx context.Context) error {
		return q.scan(ctx, 0, func(rec record) error {
			exported := newTimerID(topic, rec.id(), rec.BornTime(), rec.ReconsumeTimes()) // differs without a unique key
			for _, id := range []timerID{rec.timerID(origin{}), exported} {
				if wanted[id] && rec.origin() == (origin{}) {
					m.timers.add(id, "")
				}
			}
			return nil
		})
	})
}
