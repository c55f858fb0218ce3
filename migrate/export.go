package migrate

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/text/escape"
	"github.com/pocketmq/pocketmq/message"
)

// Export writes messages to w as JSON Lines: topic by topic, each in the order in which it was
// stored, and then the scheduled messages. The package comment describes a line. Without
// Options.Topics it leaves out retry topics. It changes nothing in the cluster, and needs an admin
// account with access control.
//
// Report.Missing lists the messages of light queues that their parent topic no longer has.
// Count.Target is the number of lines. The report is nil after an error, except for ErrIncomplete.
func Export(ctx context.Context, from pocketmq.AdminConfig, w io.Writer, opts Options) (*Report, error) {
	source, err := open("source", from)
	if err != nil {
		return nil, err
	}
	defer source.close()
	if opts.DryRun {
		w = io.Discard
	}
	buffered := bufio.NewWriterSize(w, 64<<10)
	e := &exporter{Options: opts, reporter: newReporter(opts), source: source, lines: json.NewEncoder(escapingWriter{buffered}), fired: make(map[timerID]bool)}
	e.lightWritten = make(lightBits)
	e.orders = make(map[string]queueOrder)
	e.types = make(map[queue]string)
	e.lines.SetEscapeHTML(false)
	err = e.run(ctx)
	err = cmp.Or(err, buffered.Flush()) // after an error the output still ends with a whole line
	if err != nil {
		return nil, withCause(ctx, err)
	}
	return e.report()
}

// escapingWriter escapes for terminals. Each write must be whole JSON values, as those of a json.Encoder are.
type escapingWriter struct{ to io.Writer }

func (w escapingWriter) Write(encoded []byte) (int, error) {
	if _, err := w.to.Write(escape.JSON(encoded)); err != nil {
		return 0, err
	}
	return len(encoded), nil
}

type exporter struct {
	Options
	*reporter
	source  *cluster
	lines   *json.Encoder
	began   time.Time
	readers map[string][]*reader  // by topic
	orders  map[string]queueOrder // by topic
	types   map[queue]string      // see queue.messageType
	// fired holds the scheduled messages that were written, and the latest deliveries.
	fired map[timerID]bool

	lightIndex   lightIndex
	lightWritten lightBits
	lightReaders []*reader
}

func (e *exporter) run(ctx context.Context) error {
	if err := e.source.connect(ctx); err != nil {
		return err
	}
	if err := e.source.checkSelection(ctx, e.Topics); err != nil {
		return err
	}
	e.began, e.readers = time.Now(), make(map[string][]*reader)
	selected := setOf(e.Topics)
	for _, topic := range e.source.topicNames() {
		wanted := selected[topic] || len(e.Topics) == 0 && !message.IsRetryTopic(topic)
		if !wanted || !e.source.checkReadable(ctx, e.reporter, topic) {
			continue
		}
		if err := e.source.checkPresent(ctx, topic); err != nil {
			return err
		}
		order, err := e.source.queueOrder(ctx, topic)
		if err != nil {
			return err
		}
		e.orders[topic] = order
		e.count(topic, Count{}, Count{})
		for _, q := range e.source.queues(topic) {
			e.types[q] = q.messageType()
			r, err := q.reader(ctx, 0)
			if err != nil {
				return err
			}
			r.reportCorrupt(e.reporter)
			r.track(e.reporter)
			e.readers[topic] = append(e.readers[topic], r)
		}
	}
	// The second pass writes the timers that have fired before they were listed.
	return inOrder(ctx, e.writeStored, e.writeScheduled, e.openLightQueues, e.writeStored, e.reportOmitted)
}

func (e *exporter) writeStored(ctx context.Context) error {
	for _, topic := range sortedKeys(e.readers) {
		for _, r := range e.readers[topic] {
			if err := r.extend(ctx); err != nil {
				return err
			}
		}
		e.lightIndex = make(lightIndex)
		if err := merge(ctx, e.readers[topic], func(i int, rec record) error {
			if err := e.noteLight(ctx, e.readers[topic][i].broker, rec); err != nil {
				return err
			}
			if o := rec.origin(); rec.isTimer(o) && e.began.Sub(time.UnixMilli(rec.StoreTime())) < 2*maxLateness {
				if e.fired[rec.timerID(o)] {
					return nil
				}
				e.fired[rec.timerID(o)] = true
			}
			c, err := e.write(rec, e.readers[topic], i, time.Time{})
			e.count(topic, c, Count{})
			return err
		}); err != nil {
			return err
		}
	}
	return nil
}

func (e *exporter) writeScheduled(ctx context.Context) error {
	for _, b := range e.source.brokers {
		if err := b.scheduled(ctx, e.reporter, func(s scheduled) error {
			id, of := s.timerID(s.origin()), e.readers[s.topic]
			if len(of) == 0 || e.fired[id] {
				return nil
			}
			e.fired[id] = true
			c, err := e.write(s.record, of, max(slices.IndexFunc(of, func(r *reader) bool { return r.broker == b && r.id == s.queueID }), 0), s.due)
			e.count(s.topic, Count{}, c)
			return err
		}); err != nil {
			return err
		}
	}
	return nil
}

// write writes a record of the queue of readers[slot]. due is zero unless it is scheduled.
func (e *exporter) write(rec record, readers []*reader, slot int, due time.Time) (Count, error) {
	l, err := lineOf(rec, e.source)
	if err != nil {
		e.reportMissingMessage("message %s of topic %s: %v", rec.id(), rec.topic, err)
		return Count{Source: 1}, nil
	}
	q := readers[slot].queue
	l.Broker, l.Queue = q.name, &q.id
	l.Slot, l.Slots = slot, len(readers)
	l.Compacted = q.compacted()
	l.MessageType, l.Priorities = e.types[q], q.priorities()
	if l.Priorities > 0 && !l.isKeyed() {
		l.Priority = new(e.orders[q.topic].priorityOf(q))
	}
	l.DeliverAt.Time = due.UTC()
	if due.IsZero() {
		l.Offset = &rec.offset
	}
	if err := e.lines.Encode(l); err != nil {
		return Count{}, fmt.Errorf("write message %s: %w", l.ID, err)
	}
	if e.DryRun {
		return Count{Source: 1, Copied: 1}, nil
	}
	return Count{Source: 1, Target: 1, Copied: 1}, nil
}
