package topics

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/pocketmq/pocketmq/protocol"
)

// draft is a change of a state that is not saved yet.
type draft struct {
	base    *state
	version protocol.DataVersion
	edits   map[string]*topic // nil = removed
}

func (s *state) draft() *draft {
	return &draft{base: s, version: s.version, edits: make(map[string]*topic)}
}

func (d *draft) find(name string) *topic {
	if t, edited := d.edits[name]; edited {
		return t
	}
	return d.base.find(name)
}

// put creates or replaces a topic.
func (d *draft) put(c protocol.TopicConfig) { d.edits[c.Name] = &topic{config: c, line: marshal(c)} }

// remove reports whether the topic existed.
func (d *draft) remove(name string) bool {
	found := d.find(name) != nil
	if found {
		d.edits[name] = nil
	}
	return found
}

// applyTo changes s in place.
func (d *draft) applyTo(s *state) {
	s.version = d.version
	for _, name := range slices.Sorted(maps.Keys(d.edits)) { // in order, so that few topics move
		t := d.edits[name]
		switch i, found := s.search(name); {
		case t != nil && found:
			s.topics[i] = t
		case t != nil:
			s.topics = slices.Insert(s.topics, i, t)
		case found:
			s.topics = slices.Delete(s.topics, i, i+1)
		}
	}
}

// encodeWhole returns the file's content after the change.
func (d *draft) encodeWhole() []byte {
	s := &state{topics: slices.Clone(d.base.topics)}
	d.applyTo(s)
	return s.encode()
}

// encodeChange returns the journal's record: a file of the edited topics alone.
func (d *draft) encodeChange() []byte {
	c := contents{DataVersion: d.version, TopicConfigTable: make(map[string]protocol.TopicConfig)}
	for name, t := range d.edits {
		if t == nil {
			c.Deleted = append(c.Deleted, name)
		} else {
			c.TopicConfigTable[name] = t.config
		}
	}
	return marshal(c)
}

func marshal(v any) []byte {
	text, err := json.Marshal(v)
	if err != nil {
		panic(fmt.Sprintf("topics: %+v does not encode: %v", v, err)) // strings and numbers only
	}
	return text
}
