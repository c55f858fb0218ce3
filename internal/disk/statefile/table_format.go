package statefile

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/pocketmq/pocketmq/protocol"
)

// Format describes the file of a [Table]. It is JSON in RocketMQ's shape, with one line per entry
// for readable diffs:
//
//	{
//	"dataVersion":{"stateVersion":0,"timestamp":1767323045000,"counter":2},
//	"topicConfigTable":{
//	"orders":{"topicName":"orders","readQueueNums":4, ...}
//	}}
//
// A journal record has the same shape on one line. It holds only the changed entries, and lists
// the removed names in the member "deleted".
type Format[V any] struct {
	What   string // the table's name in errors and logs
	Member string // the JSON member that holds the entries
	// Extra is written before Member, and End after the closing brace.
	Extra, End string
	// Name returns the name of a value. It must need no JSON escapes.
	Name func(V) string
	// Decode parses and validates the entry with a name. Values are encoded by encoding/json.
	Decode func(name string, data []byte) (V, error)
}

func (f *Format[V]) encodeFile(version protocol.DataVersion, revision int64, entries []*entry[V]) []byte {
	size := 256
	for _, e := range entries {
		size += len(e.name) + len(e.encode()) + 5
	}
	out := fmt.Appendf(make([]byte, 0, size), "{\n%s,\n%s%q:{", header(version, revision), f.Extra, f.Member)
	for i, e := range entries {
		if i > 0 {
			out = append(out, ',')
		}
		out = append(append(out, "\n\""...), e.name...)
		out = append(append(out, "\":"...), e.encode()...)
	}
	return append(out, "\n}}"+f.End...)
}

// header returns the first members of a file or a journal record.
func header(version protocol.DataVersion, revision int64) []byte {
	out := fmt.Appendf(nil, `"dataVersion":%s`, marshal(version))
	if revision > 0 {
		out = fmt.Appendf(out, `,"revision":%d`, revision)
	}
	return out
}

func (f *Format[V]) encodeChange(version protocol.DataVersion, revision int64, edits map[string]*entry[V]) []byte {
	put := make(map[string]json.RawMessage)
	var deleted []string
	for name, e := range edits {
		if e == nil {
			deleted = append(deleted, name)
		} else {
			put[name] = e.encode()
		}
	}
	out := fmt.Appendf(nil, `{%s,%q:%s`, header(version, revision), f.Member, marshal(put))
	if len(deleted) > 0 {
		out = fmt.Appendf(out, `,"deleted":%s`, marshal(deleted))
	}
	return append(out, '}')
}

// decode applies the journal's records to the file, and returns the entries sorted by name.
// Unknown members are ignored.
func (f *Format[V]) decode(data []byte, changes [][]byte) (version protocol.DataVersion, revision int64, entries []*entry[V], err error) {
	var table map[string]json.RawMessage
	for i, record := range append([][]byte{data}, changes...) {
		var members map[string]json.RawMessage
		var deleted []string
		err := json.Unmarshal(record, &members)
		revision = 0
		err = cmp.Or(err, unmarshal(members["dataVersion"], &version), unmarshal(members["revision"], &revision),
			unmarshal(members[f.Member], &table), unmarshal(members["deleted"], &deleted))
		if err != nil && i > 0 {
			err = fmt.Errorf("journal: %w", err)
		}
		if err != nil {
			return version, 0, nil, err
		}
		for _, name := range deleted {
			delete(table, name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(table)) {
		value, err := f.Decode(name, table[name])
		if err != nil {
			return version, 0, nil, fmt.Errorf("entry %q: %w", name, err)
		}
		if f.Name(value) != name {
			return version, 0, nil, fmt.Errorf("entry %q has the name %q", name, f.Name(value))
		}
		entries = append(entries, &entry[V]{name: name, value: value})
	}
	return version, revision, entries, nil
}

func (e *entry[V]) encode() []byte {
	if e.encoded == nil {
		e.encoded = marshal(e.value)
	}
	return e.encoded
}

func marshal[T any](v T) []byte {
	data, err := json.Marshal(v)
	if err != nil {
		panic(fmt.Sprintf("statefile: encode %+v: %v", v, err)) // tables hold only strings and numbers
	}
	return data
}

// unmarshal leaves v unchanged for a missing member. It adds to a map.
func unmarshal[T any](member json.RawMessage, v *T) error {
	if member == nil {
		return nil
	}
	return json.Unmarshal(member, v)
}
