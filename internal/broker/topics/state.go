package topics

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/protocol"
)

func (s *state) search(name string) (int, bool) {
	return slices.BinarySearchFunc(s.topics, name, func(t *topic, name string) int {
		return strings.Compare(t.config.Name, name)
	})
}

func (s *state) find(name string) *topic {
	if i, ok := s.search(name); ok {
		return s.topics[i]
	}
	return nil
}

// contents is the format of the file and of a record in its journal.
type contents struct {
	DataVersion      protocol.DataVersion            `json:"dataVersion"`
	TopicConfigTable map[string]protocol.TopicConfig `json:"topicConfigTable"`
	Deleted          []string                        `json:"deleted,omitempty"` // in the journal only
}

// encode writes one line per topic. The lines are cached, because there may be thousands.
func (s *state) encode() []byte {
	version := marshal(s.version)
	size := 64 + len(version)
	for _, t := range s.topics {
		size += len(t.config.Name) + len(t.line) + 5
	}
	out := make([]byte, 0, size)
	out = append(out, "{\n\"dataVersion\":"...)
	out = append(out, version...)
	out = append(out, ",\n\"topicConfigTable\":{"...)
	for i, t := range s.topics {
		if i > 0 {
			out = append(out, ',')
		}
		out = append(out, "\n\""...)
		out = append(out, t.config.Name...) // a legal name needs no escape
		out = append(out, "\":"...)
		out = append(out, t.line...)
	}
	return append(out, "\n}}"...)
}

func decode(data []byte, changes ...[]byte) (*state, error) {
	var c contents
	if err := json.Unmarshal(data, &c); err != nil {
		return nil, err
	}
	for _, change := range changes {
		c.Deleted = nil
		if err := json.Unmarshal(change, &c); err != nil { // adds to the table
			return nil, fmt.Errorf("journal: %w", err)
		}
		for _, name := range c.Deleted {
			delete(c.TopicConfigTable, name)
		}
	}
	s := &state{version: c.DataVersion}
	for name, config := range c.TopicConfigTable {
		if config.Name != name {
			return nil, fmt.Errorf("entry %q describes topic %q", name, config.Name)
		}
		if err := checkName(name); err != nil {
			return nil, err
		}
		s.topics = append(s.topics, &topic{config: config, line: marshal(config)})
	}
	slices.SortFunc(s.topics, func(a, b *topic) int { return strings.Compare(a.config.Name, b.config.Name) })
	return s, nil
}
