package datadir

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/pocketmq/pocketmq/internal/disk/statefile"
)

// PlaceCompacted returns the broker groups of each of a cluster's configured compacted topics:
// those that the cluster had when it first started with the topic. A later group would change
// the queues of the keys. A topic whose groups are all gone is placed again. Without a record, the
// groups of the stored members count as the first ones.
func PlaceCompacted(root string, noSync bool, topics map[string]int, groups []string, stored []Member) (map[string][]string, error) {
	if len(topics) == 0 {
		return nil, nil
	}
	file, placed := statefile.New(filepath.Join(root, compactedName), noSync), make(map[string][]string)
	data, found, err := file.Load()
	if found {
		err = json.Unmarshal(data, &placed)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w; restore it, or remove it to put the compacted topics on all stored broker groups", file.Path(), err)
	}
	changed := !found
	for topic := range topics {
		for _, m := range stored {
			if !found && !slices.Contains(placed[topic], m.Group) {
				placed[topic] = append(placed[topic], m.Group)
			}
		}
		if !slices.ContainsFunc(placed[topic], func(group string) bool { return slices.Contains(groups, group) }) {
			placed[topic], changed = groups, true
		}
	}
	if changed {
		data, _ = json.Marshal(placed) // strings always encode
		err = file.Save(data)
	}
	return placed, err
}
