package catchup

import (
	"encoding/json"
	"errors"
	"maps"
	"path/filepath"
	"slices"

	"github.com/pocketmq/pocketmq/internal/disk/statefile"
	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/internal/namesrv/brokerlist"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/risk"
)

// pendingCopy is what a master has yet to copy, besides the attributes of its provisional topics. Its JSON
// encoding is part of the storage format.
type pendingCopy struct {
	Groups bool `json:"groups,omitempty"` // the settings of consumer groups, for a new broker group
	// From has the groups outside the Cluster of a backup. A backup holds no list, so the broker lists them.
	From []string `json:"from,omitempty"`
	// Unconfigured is likewise for the unconfigured groups, whose directories a backup omits.
	Unconfigured []string `json:"unconfigured,omitempty"`
}

func (p pendingCopy) isDone() bool { return !p.Groups && len(p.From)+len(p.Unconfigured) == 0 }

// encode returns nil if there is nothing to copy.
func (p pendingCopy) encode() (data []byte) {
	if !p.isDone() {
		data, _ = json.Marshal(p) // plain data
	}
	return data
}

// list returns entries for the broker groups that a backup names. They have version 0, so that any other copy wins.
func (p pendingCopy) list(cluster string) (list brokerlist.List) {
	for _, name := range slices.Concat(p.From, p.Unconfigured) {
		state := brokerlist.State{Cluster: cluster, CatchesUp: true, Unconfigured: slices.Contains(p.Unconfigured, name)}
		list = list.Merge(brokerlist.List{name: {State: state}})
	}
	return list
}

// JoiningFile returns the file that exists in Config.Dir while a broker group has the settings of consumer groups to copy.
func JoiningFile(dir, group string) string { return filepath.Join(dir, "joining-"+group+".json") }

// pendingFile keeps a pendingCopy in JoiningFile. It is not safe for concurrent use.
type pendingFile struct {
	env     node.Env
	cfg     Config
	data    []byte // of the last load or save; nil = no file
	saveErr error  // why the file lacks data
}

// isOnDisk reports whether the last load or save has left a current file.
func (f *pendingFile) isOnDisk() bool { return f.data != nil && f.saveErr == nil }

// load returns what the group's masters, or a backup, have left to copy.
func (f *pendingFile) load() (p pendingCopy) {
	f.data = nil
	for _, dir := range slices.Compact([]string{f.cfg.Dir, f.cfg.RestoredDir}) {
		data, found, err := statefile.New(JoiningFile(dir, f.env.Name), f.cfg.NoSync).Load()
		if found {
			f.data = data
			err = json.Unmarshal(data, &p)
		}
		if err != nil {
			f.env.Log.Error("topics and consumer groups may lack the settings of other broker groups: compare them", "err", err, risk.Unprotected())
		}
		if found {
			break
		}
	}
	return p
}

// save keeps a file while there is something to copy. It returns false if it must be repeated.
func (f *pendingFile) save(p pendingCopy) bool {
	data, path := p.encode(), JoiningFile(f.cfg.Dir, f.env.Name)
	if slices.Equal(data, f.data) && f.saveErr == nil {
		return true
	}
	var err error
	if p.isDone() {
		err = errors.Join(vfs.RemoveAll(path+".bak"), vfs.RemoveAll(path), vfs.RemoveAll(JoiningFile(f.cfg.RestoredDir, f.env.Name)))
	} else {
		err = statefile.New(path, f.cfg.NoSync).Save(data)
	}
	if err != nil && f.saveErr == nil {
		f.env.Log.Warn("a restart may not copy the settings of other broker groups: retrying", "err", err)
	}
	f.data, f.saveErr = data, err
	return err == nil
}

func (j *joiner) backupFiles() map[string][]byte {
	todo, list := pendingCopy{Groups: j.remaining().Groups}, j.host.List()
	siblings := j.broker.Siblings(list, Wanted{})
	todo.From = slices.DeleteFunc(j.host.others(list), func(key string) bool { return hasSource(siblings, key) || !list[key].CatchesUp })
	todo.Unconfigured = slices.DeleteFunc(slices.Sorted(maps.Keys(list)), func(key string) bool { return !list[key].Unconfigured })
	if todo.isDone() {
		return nil
	}
	return map[string][]byte{JoiningFile("", j.env.Name): statefile.Seal(todo.encode())}
}
