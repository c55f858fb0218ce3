package migrate

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// ImportOptions are the settings of Import.
type ImportOptions struct {
	Options
	// Into replaces the topic of every line, after Options.Topics has selected it.
	Into string
	// NewIDs stores every line as a new message, with a new ID, the present born time and no
	// failed attempts. The same input can then be replayed many times.
	NewIDs bool
}

// defaultQueues is the size of a new topic whose first line does not give one.
const defaultQueues = 4

// Import stores the messages of JSON Lines, as Export writes them, in the order of the lines.
// It creates missing topics, and needs an admin account with access control. A line has at most
// 128 MiB. Empty lines, CRLF and a byte order mark are accepted.
//
// It skips the lines that the target has, by topic, ID and attempts, so it can be repeated after
// any error or refusal. Lines without an ID are stored each time.
//
// A bad line ends it with an error that has the line's number and matches
// pocketmq.ErrIllegalMessage. The lines before it are stored. Import does not interrupt a
// blocked Read of r. The report is nil after an error, except for ErrIncomplete.
func Import(ctx context.Context, to pocketmq.AdminConfig, r io.Reader, opts ImportOptions) (*Report, error) {
	target, err := open("target", to)
	if err != nil {
		return nil, err
	}
	defer target.close()
	if opts.Into != "" {
		if err := checkTopic(opts.Into); err != nil {
			return nil, err
		}
	}
	rep := newReporter(opts.Options)
	im := &importer{
		ImportOptions: opts, reporter: rep, target: target, writer: newWriter(rep, opts.DryRun), dedup: newDedupIndex(target),
		topics: make(map[string][]queue), selected: setOf(opts.Topics), unused: setOf(opts.Topics),
		orders: make(map[string]queueOrder),
		keys:   message.NewUniqKeys(netip.IPv4Unspecified(), uint16(rand.Uint32()), rand.Uint32()),
	}
	if err := im.run(ctx, r); err != nil {
		return nil, withCause(ctx, err)
	}
	return rep.report()
}

type importer struct {
	ImportOptions
	*reporter
	target   *cluster
	writer   *writer
	dedup    *dedupIndex
	keys     *message.UniqKeys
	topics   map[string][]queue
	orders   map[string]queueOrder // by topic
	selected map[string]bool       // Options.Topics
	unused   map[string]bool       // those that no line has had
	turn     int                   // of the lines that name no queue

	edited, firstEdited int // the skipped lines that differ from the stored message, and the first one's number
}

func (im *importer) run(ctx context.Context, r io.Reader) error {
	if err := im.target.connect(ctx); err != nil {
		return err
	}
	if !im.NewIDs {
		if !im.DryRun {
			if err := im.target.awaitReadable(ctx); err != nil {
				return err
			}
		}
		if err := im.dedup.addPending(ctx); err != nil {
			return err
		}
	}
	lines := bufio.NewScanner(readerFunc(func(b []byte) (int, error) {
		if err := im.writer.flush(ctx); err != nil { // the read may block for long
			return 0, err
		}
		return r.Read(b)
	}))
	lines.Buffer(make([]byte, batchBytes), maxLine)
	lines.Split(newLineSplitter())
	n, err := 0, error(nil)
	for err == nil && lines.Scan() {
		n++
		if n%pullMessages == 0 {
			im.advance(pullMessages)
		}
		err = cmp.Or(ctx.Err(), lines.Err()) // a failed read leaves a partial line
		if err == nil {
			err = im.store(ctx, n, lines.Bytes())
		}
	}
	if err == nil && lines.Err() != nil {
		n, err = n+1, lines.Err()
		if errors.Is(err, bufio.ErrTooLong) {
			err = badLine(fmt.Errorf("it is longer than %d MiB", maxLine>>20))
		}
	}
	flushErr := im.writer.flush(ctx)
	if err != nil {
		return errors.Join(fmt.Errorf("line %d: %w", n, err), flushErr)
	}
	im.advance(int64(n % pullMessages))
	if im.edited > 0 {
		im.warn("line %d was skipped, although it differs from the stored message with the same ID (%d such lines in all); remove the id to store such a line",
			im.firstEdited, im.edited)
	}
	for topic := range im.unused {
		im.reportMissing("topic %s: the input has no such line", topic)
	}
	return cmp.Or(flushErr, im.finish(ctx))
}

// finish waits until the messages are readable, and counts them.
func (im *importer) finish(ctx context.Context) error {
	for q, end := range im.writer.ends {
		if !im.DryRun && !q.compacted() {
			if _, err := (&reader{queue: q, next: end - 1, end: end}).peek(ctx); err != nil {
				return err
			}
		}
	}
	for _, c := range im.reporter.topics {
		if !im.DryRun {
			c.Messages.Target += c.Messages.Copied
		}
	}
	return nil
}

func badLine(err error) error { return protocol.Tagged(err.Error(), protocol.ErrIllegalMessage) }

func checkTopic(name string) error {
	return cmp.Or(message.ValidateTopic(name), message.CheckNotSystem(name, "", ""))
}

func (im *importer) store(ctx context.Context, n int, text []byte) error {
	l, err := parseLine(text)
	switch {
	case err != nil:
		return badLine(err)
	case l == nil || len(im.Topics) > 0 && !im.selected[l.Topic]:
		return nil
	}
	delete(im.unused, l.Topic)
	l.moveTo(cmp.Or(im.Into, l.Topic))
	if im.NewIDs {
		l.clearHistory()
	}
	if err := checkTopic(l.Topic); err != nil {
		return badLine(err)
	}
	queues, err := im.queues(ctx, l)
	if err != nil {
		return err
	}
	to := im.byPriority(l, im.choose(l, queues))
	isNew := im.NewIDs || l.ID == ""
	born := l.Born
	if im.NewIDs || born.IsZero() {
		l.Born.Time = time.Now()
	}
	if isNew {
		l.ID = im.keys.Next(time.Now())
	}
	out, err := l.outgoing(to)
	if err != nil {
		return err
	}
	out.line = n
	found, repeat := absent, 0
	if !isNew {
		found, repeat = im.dedup.match(l, out, to.compacted())
	}
	if found == edited {
		im.edited, im.firstEdited = im.edited+1, cmp.Or(im.firstEdited, n)
	}
	c := Count{Source: 1}
	if found != absent {
		c.Target = 1
	}
	if l.DeliverAt.IsZero() {
		im.count(l.Topic, c, Count{})
		if found != absent {
			return nil
		}
		if !isNew {
			out.setOrigin(l.Topic, origin{imported: true, repeat: repeat})
		}
		return im.writer.add(ctx, to, out)
	}
	if found == absent {
		if err := im.writer.flush(ctx); err != nil {
			return err
		}
		out.setOrigin(l.Topic, origin{timer: newTimerID(l.Topic, l.ID, born.UnixMilli(), l.ReconsumeTimes), repeat: repeat})
		c, err = im.writer.schedule(ctx, to, out, l.DeliverAt.Time)
	}
	im.count(l.Topic, Count{}, c)
	return err
}

// queues returns the queues of a line's topic, which it creates like the source's.
func (im *importer) queues(ctx context.Context, l *line) ([]queue, error) {
	if queues, ok := im.topics[l.Topic]; ok {
		return queues, nil
	}
	if err := im.target.checkPresent(ctx, l.Topic); err != nil {
		return nil, err
	}
	existing := im.target.queues(l.Topic)
	if len(existing) == 0 {
		like, queues := l.topicConfig(len(im.target.brokers))
		if err := im.target.ensureTopic(ctx, im.reporter, im.target.withAnyType(like), queues, im.DryRun); err != nil {
			return nil, err
		}
	}
	if !im.NewIDs {
		for _, q := range existing {
			if err := im.dedup.addQueue(ctx, q); err != nil {
				return nil, err
			}
		}
	}
	order, err := im.target.queueOrder(ctx, l.Topic)
	if err != nil {
		return nil, err
	}
	im.orders[l.Topic] = order
	im.topics[l.Topic] = im.target.queues(l.Topic)
	return im.topics[l.Topic], nil
}

// topicConfig returns the settings of a new topic like that of the line, and its queues at each of some brokers.
func (l *line) topicConfig(brokers int) (like protocol.TopicConfig, queues []int) {
	attributes := make(map[string]string)
	if l.Compacted {
		attributes[attrCleanup] = "COMPACTION"
	}
	if l.MessageType != "" {
		attributes[attrType] = l.MessageType
	} else if l.Priority != nil || l.Priorities > 0 {
		attributes[attrType] = typePriority
	}
	like = protocol.TopicConfig{Name: l.Topic, Attributes: protocol.AttributesOf(attributes)}
	if attributes[attrType] != typePriority || l.Compacted {
		return like, spread(cmp.Or(l.Slots, defaultQueues), brokers, nil)
	}
	priorities := cmp.Or(l.Priorities, defaultQueues)
	if l.Priority != nil {
		priorities = max(priorities, *l.Priority+1)
	}
	return like, slices.Repeat([]int{priorities}, brokers)
}

// choose returns the queue of a line, whatever its priority. A line with an ID gets the same one each time.
func (im *importer) choose(l *line, queues []queue) queue {
	byHash := func(key string) queue { // as a producer does
		h := fnv.New32a()
		h.Write([]byte(key))
		return queues[h.Sum32()%uint32(len(queues))]
	}
	switch {
	case l.Slots == len(queues):
		return queues[l.Slot]
	case l.ShardingKey != "":
		return byHash(l.ShardingKey)
	case l.Slots > 0:
		return queues[l.Slot%len(queues)]
	case l.Queue != nil:
		if i := slices.IndexFunc(queues, func(q queue) bool { return q.name == l.Broker && q.id == *l.Queue }); i >= 0 {
			return queues[i]
		}
		return queues[*l.Queue%len(queues)]
	case l.ID != "":
		return byHash(l.ID)
	}
	im.turn++
	return queues[im.turn%len(queues)]
}

// newLineSplitter returns a bufio.ScanLines that searches each byte once, however many reads a line takes.
func newLineSplitter() bufio.SplitFunc {
	searched := 0
	return func(data []byte, atEOF bool) (int, []byte, error) {
		if !atEOF && bytes.IndexByte(data[searched:], '\n') < 0 {
			searched = len(data)
			return 0, nil, nil
		}
		searched = 0
		return bufio.ScanLines(data, atEOF)
	}
}

// readerFunc is an io.Reader.
type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(b []byte) (int, error) { return f(b) }
