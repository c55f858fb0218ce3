package migrate

import (
	"context"

	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
)

// An export has the messages of a light queue as those of their parents, which may have lost some.

// lightBits has a bit for each message of a light queue that was written, 64 offsets to an element.
type lightBits map[lightPosition]uint64

func bitOf(p lightPosition) (lightPosition, uint64) {
	return lightPosition{p.queue, p.offset >> 6}, 1 << (p.offset & 63)
}

// noteLight records the light queues of a message.
func (e *exporter) noteLight(ctx context.Context, b *broker, rec record) error {
	for _, p := range b.lightPositions(rec) {
		if has, err := e.lightIndex.has(ctx, p, rec); err != nil {
			return err
		} else if key, bit := bitOf(p); has {
			e.lightWritten[key] |= bit
		} else {
			e.warn("topic %s has messages that light queues or lite topics no longer have: an import adds them to these again", rec.topic)
		}
	}
	return nil
}

// openLightQueues runs between two passes over the parents, so the second reaches the readers' ends.
func (e *exporter) openLightQueues(ctx context.Context) error {
	for _, b := range e.source.brokers {
		names, err := b.lightQueues(ctx, e.reporter)
		if err != nil {
			return err
		}
		for _, name := range names {
			r, err := queue{b, name, 0}.reader(ctx, 0)
			if err != nil {
				return err
			}
			e.lightReaders = append(e.lightReaders, r)
		}
	}
	return nil
}

// reportOmitted reports the messages of light queues that were not written.
func (e *exporter) reportOmitted(ctx context.Context) error {
	omitted := make(map[string]int64)
	for _, r := range e.lightReaders {
		written := func(offset int64) bool {
			key, bit := bitOf(lightPosition{r.queue, offset})
			return e.lightWritten[key]&bit != 0
		}
		for r.next < r.end && written(r.next) {
			r.next++
		}
		if err := r.each(ctx, func(rec record) error {
			if !written(rec.offset) && (len(e.Topics) == 0 || e.readers[rec.topic] != nil) {
				omitted[lightName(r.topic)]++
			}
			return nil
		}); err != nil {
			return err
		}
	}
	for name, n := range omitted {
		e.reportMissing("%d messages of %s: their parent topic no longer has them; read them with a consumer", n, name)
	}
	return nil
}

// lightName names a light queue in a report.
func lightName(topic string) string {
	if lite.IsQueue(topic) {
		return "the lite topics of " + lite.Topic(topic).Owner()
	}
	return topic
}
