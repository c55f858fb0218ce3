package datadir

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/pocketmq/pocketmq/internal/disk/statefile"
)

// Elsewhere records those of members whose directories are not the default ones in root. It returns the
// other recorded members that still have a log, which Members does not find.
func Elsewhere(root string, noSync bool, members []Member) (others []Member, _ error) {
	file := statefile.New(filepath.Join(BrokerList(root), "directories.json"), noSync)
	data, found, err := file.Load()
	if found {
		err = json.Unmarshal(data, &others)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w; remove it if all broker groups with their own Dirs are configured", file.Path(), err)
	}
	before := slices.Clone(others)
	others = slices.DeleteFunc(others, func(old Member) bool {
		return !HasLog(old.Dir) || slices.ContainsFunc(members, func(m Member) bool { return m.Group == old.Group && m.ID == old.ID })
	})
	all := slices.DeleteFunc(slices.Concat(others, members), func(m Member) bool { return m.Dir == Broker(root, m.Group, m.ID) })
	if len(all) != len(before) || slices.ContainsFunc(all, func(m Member) bool { return !slices.Contains(before, m) }) {
		data, _ = json.Marshal(all) // plain data
		err = file.Save(data)
	}
	return others, err
}
