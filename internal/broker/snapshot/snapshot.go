package snapshot

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/pocketmq/pocketmq/internal/disk/statefile"
	"github.com/pocketmq/pocketmq/protocol"
)

// PageSize is the size of a page in bytes.
const PageSize = 1 << 20

// Snapshot holds the tables that a protocol.ReadSnapshotRequest has selected. The others are nil.
type Snapshot struct {
	Topics  *statefile.Copy[protocol.TopicConfig]
	Groups  *statefile.Copy[protocol.GroupConfig]
	Offsets *protocol.OffsetTable // its lists are in any order
	Omitted Omitted               `json:",omitempty"` // what Offsets.Offsets lacks because of the request's digest
	Delays  *protocol.DelayProgress
	Own     []protocol.OwnOffset
	// TopicRevision and GroupRevision are those of the tables, also if these are omitted.
	TopicRevision, GroupRevision int64
	// DurableUntil is the content of config/durable.json.
	DurableUntil int64 `json:",omitempty"`
	// Position is at or after every record that the tables reflect. It is 0 from RocketMQ.
	Position int64 `json:"-"`
}

// Encode returns a line of JSON, and then the committed offsets. They may be millions, so each
// is four varints: the lengths of its group and topic, its queue and its offset. The names follow.
func (s Snapshot) Encode() []byte {
	var committed []protocol.GroupOffset
	if s.Offsets != nil {
		rest := *s.Offsets
		committed, rest.Offsets, s.Offsets = rest.Offsets, nil, &rest
	}
	line, _ := json.Marshal(s) // strings and numbers
	size := len(line) + 1
	for _, o := range committed {
		size += len(o.Group) + len(o.Topic) + 16
	}
	out := append(append(make([]byte, 0, size), line...), '\n')
	for _, o := range committed {
		for _, n := range [...]int64{int64(len(o.Group)), int64(len(o.Topic)), int64(o.QueueID), o.Offset} {
			out = binary.AppendVarint(out, n)
		}
		out = append(append(out, o.Group...), o.Topic...)
	}
	return out
}

var errOffsets = errors.New("malformed metadata snapshot: its offsets are truncated")

// Decode is the inverse of Encode. It does not retain data.
func Decode(data []byte) (s Snapshot, _ error) {
	line, data, _ := bytes.Cut(data, []byte{'\n'})
	if err := json.Unmarshal(line, &s); err != nil {
		return Snapshot{}, fmt.Errorf("malformed metadata snapshot: %w", err)
	}
	groups := make(map[string]string) // few, so each name is allocated once
	for len(data) > 0 && s.Offsets != nil {
		var n [4]int64
		for i := range n {
			size := 0
			if n[i], size = binary.Varint(data); size <= 0 {
				return Snapshot{}, errOffsets
			}
			data = data[size:]
		}
		if n[0] < 0 || n[1] < 0 || n[0] > int64(len(data)) || n[1] > int64(len(data))-n[0] {
			return Snapshot{}, errOffsets
		}
		group, known := groups[string(data[:n[0]])]
		if !known {
			group = string(data[:n[0]])
			groups[group] = group
		}
		s.Offsets.Offsets = append(s.Offsets.Offsets, protocol.GroupOffset{Group: group, Topic: string(data[n[0]:][:n[1]]), QueueID: int(n[2]), Offset: n[3]})
		data = data[n[0]+n[1]:]
	}
	return s, nil
}
