package consume

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/disk/datadir"
	"github.com/pocketmq/pocketmq/internal/disk/statefile"
	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/message"
)

// localOffsets holds a broadcasting member's offsets, in its own file or only in memory. It is
// safe for concurrent use. Java: LocalFileOffsetStore. Differs: it keeps the offsets of dropped
// queues. Java forgets them, and so skips the messages of a broker that was absent for a while.
type localOffsets struct {
	path string          // "" = memory only
	file *statefile.File // nil = memory only

	saving sync.Mutex // serialises saves; held over file calls only

	mu      sync.Mutex // guards everything below; a leaf
	offsets map[message.Queue]localOffset
	changed bool // since the last save
}

// localOffset is an offset, with the epoch of the broker's log and the incarnation of the queue in
// which it counts. Their zero values mean unknown.
type localOffset struct {
	offset, epoch int64
	incarnation   string
}

// openLocalOffsets reads the file at path. With no path, or a missing file, the table is empty.
func openLocalOffsets(path string) (*localOffsets, error) {
	l := &localOffsets{path: path, offsets: make(map[message.Queue]localOffset)}
	if path == "" {
		return l, nil
	}
	l.file = statefile.New(path, false)
	data, found, err := l.file.Load()
	if errors.Is(err, statefile.ErrDamaged) {
		// RocketMQ's client writes no checksum.
		if raw, rerr := vfs.ReadFile(path); rerr == nil {
			if offsets, derr := decodeOffsets(raw); derr == nil {
				l.offsets = offsets
				return l, nil
			}
		}
	}
	if err != nil {
		return nil, fmt.Errorf("load offsets of a broadcasting consumer: %w", err)
	}
	if found {
		if l.offsets, err = decodeOffsets(data); err != nil {
			return nil, fmt.Errorf("load offsets of a broadcasting consumer: %s: %w; move it away to start without it", path, err)
		}
	}
	return l, nil
}

// adopt fills a table that was just opened, and is empty, from the file at path.
func (l *localOffsets) adopt(path string) error {
	if len(l.offsets) > 0 || path == l.path {
		return nil
	}
	former, err := openLocalOffsets(path)
	if err != nil {
		return err
	}
	l.offsets, l.changed = former.offsets, len(former.offsets) > 0
	return nil
}

// get returns the offset of q.
func (l *localOffsets) get(q message.Queue) (at localOffset, found bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	at, found = l.offsets[q]
	return at, found
}

// has reports whether a queue that matches has an offset.
func (l *localOffsets) has(match func(message.Queue) bool) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(slices.Collect(maps.Keys(l.offsets)), match)
}

// put sets the offset of q. save makes it durable.
func (l *localOffsets) put(q message.Queue, at localOffset) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if old, known := l.offsets[q]; known && old == at {
		return
	}
	l.offsets[q] = at
	l.changed = true
}

// save writes the file if something has changed. After an error the next save
// tries again.
func (l *localOffsets) save() error {
	if l.file == nil {
		return nil
	}
	l.saving.Lock()
	defer l.saving.Unlock()
	l.mu.Lock()
	changed, offsets := l.changed, maps.Clone(l.offsets)
	l.changed = false
	l.mu.Unlock()
	if !changed {
		return nil
	}
	if err := l.file.Save(encodeOffsets(offsets)); err != nil {
		l.mu.Lock()
		l.changed = true
		l.mu.Unlock()
		return err
	}
	return nil
}

// wireQueue is a queue as RocketMQ's files and commands have it.
type wireQueue struct {
	BrokerName string `json:"brokerName"`
	QueueID    int    `json:"queueId"`
	Topic      string `json:"topic"`
}

// encodeOffsets returns {"offsetTable":{"{\"brokerName\":...}":12}}, sorted:
// what RocketMQ's Go client writes. Java's has the keys as bare objects, which
// is no JSON. Known epochs and incarnations follow in an "epochTable" and an "incarnationTable"
// of the same form.
func encodeOffsets(offsets map[message.Queue]localOffset) []byte {
	var table, epochs, incarnations []string
	for _, q := range slices.SortedFunc(maps.Keys(offsets), message.Queue.Compare) {
		key := quoted(fmt.Sprintf(`{"brokerName":%s,"queueId":%d,"topic":%s}`, quoted(q.BrokerName), q.QueueID, quoted(q.Topic)))
		table = append(table, fmt.Sprintf("\n%s:%d", key, offsets[q].offset))
		if epoch := offsets[q].epoch; epoch > 0 {
			epochs = append(epochs, fmt.Sprintf("\n%s:%d", key, epoch))
		}
		if incarnation := offsets[q].incarnation; incarnation != "" {
			incarnations = append(incarnations, fmt.Sprintf("\n%s:%s", key, quoted(incarnation)))
		}
	}
	text := `{"offsetTable":{` + strings.Join(table, ",") + "\n}"
	if len(epochs) > 0 {
		text += `,"epochTable":{` + strings.Join(epochs, ",") + "\n}"
	}
	if len(incarnations) > 0 {
		text += `,"incarnationTable":{` + strings.Join(incarnations, ",") + "\n}"
	}
	return []byte(text + "}\n")
}

// quoted returns s as a JSON string.
func quoted(s string) []byte {
	text, _ := json.Marshal(s) // a string always marshals
	return text
}

// decodeOffsets reads what encodeOffsets, or RocketMQ's Java client, wrote.
func decodeOffsets(data []byte) (map[message.Queue]localOffset, error) {
	s := scanner{rest: data}
	if !s.skip("{") {
		return nil, s.unexpected("{")
	}
	if !s.skip(`"offsetTable"`) {
		return nil, s.unexpected(`"offsetTable"`)
	}
	table, err := scanTable[int64](&s)
	var epochs map[message.Queue]int64
	var incarnations map[message.Queue]string
	for err == nil && s.skip(",") {
		switch {
		case epochs == nil && s.skip(`"epochTable"`):
			epochs, err = scanTable[int64](&s)
		case incarnations == nil && s.skip(`"incarnationTable"`):
			incarnations, err = scanTable[string](&s)
		default:
			err = s.unexpected(`"epochTable" or "incarnationTable"`)
		}
	}
	if err != nil {
		return nil, err
	}
	if !s.skip("}") {
		return nil, s.unexpected("}")
	}
	s.skipSpace()
	if len(s.rest) > 0 {
		return nil, s.unexpected("the end")
	}
	offsets := make(map[message.Queue]localOffset, len(table))
	for q, offset := range table {
		offsets[q] = localOffset{offset, epochs[q], incarnations[q]}
	}
	return offsets, nil
}

// scanner reads JSON whose object keys may be objects.
type scanner struct{ rest []byte }

func (s *scanner) skipSpace() { s.rest = bytes.TrimLeft(s.rest, " \t\r\n") }

// skip consumes token, if it comes next.
func (s *scanner) skip(token string) (found bool) {
	s.skipSpace()
	rest, ok := bytes.CutPrefix(s.rest, []byte(token))
	if ok {
		s.rest = rest
	}
	return ok
}

// value decodes the JSON value that comes next.
func (s *scanner) value(v any) error {
	d := json.NewDecoder(bytes.NewReader(s.rest))
	if err := d.Decode(v); err != nil {
		return fmt.Errorf("invalid offset table: %w", err)
	}
	s.rest = s.rest[d.InputOffset():]
	return nil
}

// scanTable decodes what follows the name of an object that has a value for each queue.
func scanTable[V int64 | string](s *scanner) (map[message.Queue]V, error) {
	for _, want := range []string{":", "{"} {
		if !s.skip(want) {
			return nil, s.unexpected(want)
		}
	}
	table := make(map[message.Queue]V)
	for !s.skip("}") {
		if len(table) > 0 && !s.skip(",") {
			return nil, s.unexpected(",")
		}
		q, err := s.queue()
		if err != nil {
			return nil, err
		}
		if !s.skip(":") {
			return nil, s.unexpected(":")
		}
		var n, zero V
		if err := s.value(&n); err != nil {
			return nil, err
		}
		if _, twice := table[q]; twice || n < zero {
			return nil, fmt.Errorf("invalid offset table: the entry of %v is repeated or negative (%v)", q, n)
		}
		table[q] = n
	}
	return table, nil
}

// queue decodes a key: an object, or one within a string.
func (s *scanner) queue() (message.Queue, error) {
	var w wireQueue
	s.skipSpace()
	var err error
	if bytes.HasPrefix(s.rest, []byte(`"`)) {
		var text string
		if err = s.value(&text); err == nil {
			err = json.Unmarshal([]byte(text), &w)
		}
	} else {
		err = s.value(&w)
	}
	switch {
	case err != nil:
		return message.Queue{}, fmt.Errorf("invalid offset table: key: %w", err)
	case w.Topic == "" || w.BrokerName == "" || w.QueueID < 0:
		return message.Queue{}, fmt.Errorf("invalid offset table: key %+v is not a queue", w)
	}
	return message.Queue{Topic: w.Topic, BrokerName: w.BrokerName, QueueID: w.QueueID}, nil
}

func (s *scanner) unexpected(want string) error {
	s.skipSpace()
	return fmt.Errorf("invalid offset table: found %q, expected %s", s.rest[:min(len(s.rest), 20)], want)
}

// OffsetFiles returns a broadcasting consumer's offset file in dir, and another that is read
// while it does not exist. A detected host address is not part of the path, because it may
// change between restarts.
func OffsetFiles(dir, clientID, group string, detected bool) (file, former string) {
	_, instance, _ := strings.Cut(clientID, "@")
	path := func(id string) string {
		return filepath.Join(dir, datadir.FileName(id), datadir.FileName(group), "offsets.json")
	}
	byID, byName := path(clientID), path(client.Loopback+"@"+instance)
	if detected {
		return byName, byID
	}
	return byID, byName
}
