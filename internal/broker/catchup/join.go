package catchup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/disk/statefile"
	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/internal/namesrv/brokerlist"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/protocol"
)

// A master copies settings from the other broker groups after it has registered. Admin reads the list
// again after a change, so each change is either in the copy or sent to this broker.

// maxJoinPause is the longest pause between two attempts at a copy.
const maxJoinPause = 5 * time.Second

// joining is what a master has yet to copy, besides the attributes of its provisional topics. Its JSON
// encoding is part of the storage format.
type joining struct {
	Groups bool `json:"groups,omitempty"` // the settings of consumer groups, for a new broker group
	// From has the groups outside the Cluster of a backup. A backup holds no list, so the broker lists them.
	From []string `json:"from,omitempty"`
	// Unconfigured is likewise for the unconfigured groups, whose directories a backup omits.
	Unconfigured []string `json:"unconfigured,omitempty"`
}

func (j joining) isDone() bool { return !j.Groups && len(j.From)+len(j.Unconfigured) == 0 }

// item is one thing to copy: the attributes of a topic, or as the zero value the settings of consumer groups.
type item struct{ topic, incarnation string }

func itemOf(c protocol.TopicConfig) item { return item{c.Name, c.Incarnation} }

// JoiningFile returns the file that exists in Config.Dir while a broker group has the settings of consumer groups to copy.
func JoiningFile(dir, group string) string { return filepath.Join(dir, "joining-"+group+".json") }

// loadJoining returns what the group's masters, or a backup, have left to copy.
func (s *Service) loadJoining() (j joining) {
	s.joiningSaved = nil
	for _, dir := range slices.Compact([]string{s.cfg.Dir, s.cfg.RestoredDir}) {
		data, found, err := statefile.New(JoiningFile(dir, s.env.Name), s.cfg.NoSync).Load()
		if found {
			s.joiningSaved, err = data, json.Unmarshal(data, &j)
		}
		if err != nil {
			s.env.Log.Error("topics and consumer groups may lack the settings of other broker groups: compare them", "err", err, risk.Unprotected())
		}
		if found {
			break
		}
	}
	return j
}

// followRole gives a new master what its predecessor has left to copy, and tells a slave when its master has finished.
func (s *Service) followRole(master bool) {
	switch {
	case master && s.wasSlave:
		j := s.loadJoining()
		s.mu.Lock()
		s.joining.Groups = s.joining.Groups || j.Groups
		s.mu.Unlock()
	case !master && s.joiningSaved != nil && !s.joiningUnsaved:
		j := s.loadJoining()
		s.mu.Lock()
		isNew := s.isNew
		s.joining = j
		s.mu.Unlock()
		if !j.Groups && isNew {
			s.update(func() { s.isNew = false })
		}
	}
	s.wasSlave = !master
}

// encode returns nil if there is nothing to copy.
func (j joining) encode() (data []byte) {
	if !j.isDone() {
		data, _ = json.Marshal(j) // plain data
	}
	return data
}

// saveJoining keeps a file while there is something to copy. It returns false if it must be repeated.
func (s *Service) saveJoining(j joining) bool {
	data, path := j.encode(), JoiningFile(s.cfg.Dir, s.env.Name)
	if slices.Equal(data, s.joiningSaved) && !s.joiningUnsaved {
		return true
	}
	var err error
	if j.isDone() {
		err = errors.Join(vfs.RemoveAll(path+".bak"), vfs.RemoveAll(path), vfs.RemoveAll(JoiningFile(s.cfg.RestoredDir, s.env.Name)))
	} else {
		err = statefile.New(path, s.cfg.NoSync).Save(data)
	}
	if err != nil && !s.joiningUnsaved {
		s.env.Log.Warn("a restart may not copy the settings of other broker groups: retrying", "err", err)
	}
	s.joiningSaved, s.joiningUnsaved = data, err != nil
	return err == nil
}

// BackupFiles returns, by name, what a backup of the broker needs in Config.RestoredDir.
func (s *Service) BackupFiles() map[string][]byte {
	j, list := joining{Groups: s.lacksGroups()}, s.List()
	siblings := s.broker.Siblings(list, Wanted{})
	j.From = slices.DeleteFunc(s.others(list), func(key string) bool { return hasSource(siblings, key) || !list[key].CatchesUp })
	j.Unconfigured = slices.DeleteFunc(slices.Sorted(maps.Keys(list)), func(key string) bool { return !list[key].Unconfigured })
	if j.isDone() {
		return nil
	}
	return map[string][]byte{JoiningFile("", s.env.Name): statefile.Seal(j.encode())}
}

func (s *Service) lacksGroups() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.joining.Groups
}

// GroupsNotCopied lists the broker groups whose settings of consumer groups the master lacks, separated by ";".
func (s *Service) GroupsNotCopied() string {
	if !s.lacksGroups() {
		return ""
	}
	return strings.Join(s.uncopied(item{}), ";")
}

// join makes one attempt at the copy, and reports whether another one is due after a pause.
func (s *Service) join(ctx context.Context) (again bool) {
	master, _ := s.broker.Role()
	s.followRole(master)
	s.mu.Lock()
	j := s.joining
	first := s.isNew
	ready := master && s.informed
	s.mu.Unlock()
	if !ready {
		return !s.saveJoining(j)
	}
	topics, wait := s.provisional(ctx)
	if j.isDone() && len(topics) == 0 {
		s.missing = nil
		return !s.saveJoining(j) || wait
	}
	err := s.copySettings(ctx, j.Groups, topics)
	j.Groups = j.Groups && len(s.uncopied(item{})) > 0
	if len(s.missing) == 0 && err == nil && !wait {
		j = joining{}
	} else if ctx.Err() == nil && len(s.missing) > 0 && (first && err != nil || time.Since(s.began) > reportPatience) && !s.warnedOfJoining {
		s.warnedOfJoining = true
		s.env.Log.Warn("topics and consumer groups may have default settings until every other broker group responds", "brokers", s.missing, "err", err)
	}
	saved := s.saveJoining(j)
	s.mu.Lock()
	s.joining = j
	s.mu.Unlock()
	if first { // the others then list this group, even if a name server forgets it
		s.update(func() { s.isNew = false })
		s.notify(ctx, func(key string) bool { return s.isElsewhere(key) && s.List()[key].CatchesUp })
	}
	return len(s.missing) > 0 || err != nil || wait || !saved
}

// provisional returns the topics whose attributes are to be copied now, and whether others must wait. The list
// is read after the topics, so it has every group that could have had them at their creation.
func (s *Service) provisional(ctx context.Context) (topics []protocol.TopicConfig, wait bool) {
	if s.broker.AwaitsLog() != nil { // the tables that it restores replace these
		s.rescan.Store(true)
		return nil, true
	}
	if !s.rescan.Swap(false) {
		return nil, false
	}
	if topics = s.broker.Provisional(); len(topics) == 0 {
		return nil, false
	}
	s.rescan.Store(true)
	if slices.ContainsFunc(topics, func(c protocol.TopicConfig) bool { return !s.listedFor[itemOf(c)] }) && !s.refreshed(ctx) {
		return nil, true
	}
	s.listedFor = make(map[item]bool)
	for _, c := range topics {
		s.listedFor[itemOf(c)] = true
	}
	return topics, false
}

// warnOfRemovals reports the groups that an operator has removed before they were read.
func (s *Service) warnOfRemovals(topics []protocol.TopicConfig) {
	list, waiting := s.List(), make(map[string][]string) // topics by broker group
	for _, key := range s.missing {
		waiting[key] = nil
	}
	for _, c := range topics {
		for key := range strings.SplitSeq(c.Attributes.Map()[brokerlist.AttrProvisional], ";") {
			waiting[key] = append(waiting[key], c.Name)
		}
	}
	for key, names := range waiting {
		if list[key].Removed {
			s.env.Log.Warn("a broker group was removed before its settings were copied: check the retention of these topics, and the consumer groups",
				"removed", key, "topics", names[:min(len(names), 10)], "count", len(names), risk.Unprotected())
		}
	}
}

// refreshSources reads the list again if a group to copy from has deferred changes, which it may have applied.
func (s *Service) refreshSources(ctx context.Context) {
	if slices.ContainsFunc(s.missing, func(name string) bool { return len(s.List()[name].Changes) > 0 }) {
		_ = s.Refresh(ctx) // the next attempt repeats it
	}
}

// isElsewhere reports whether an entry is a broker group of another process.
func (s *Service) isElsewhere(key string) bool {
	return brokerlist.IsGroup(key) && key != s.env.Name && !(s.cfg.InCluster && s.List()[key].Embedded)
}

// isOther reports whether an entry is another broker group of the cluster. Only its own Cluster can read an unconfigured one.
func (s *Service) isOther(key string, e brokerlist.Entry) bool {
	readable := !e.Unconfigured || e.Embedded && s.cfg.InCluster
	return brokerlist.IsGroup(key) && key != s.env.Name && e.Cluster == s.env.Cluster && !e.Removed && readable
}

// uncopied returns the other broker groups that may have one of the items, and were not read for it.
func (s *Service) uncopied(items ...item) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(s.others(s.list), func(key string) bool {
		return !slices.ContainsFunc(items, func(it item) bool {
			mayHave := it == item{} && !slices.Contains(s.cfg.NewGroups, key) || it != item{} && s.list[key].MayHave(it.topic)
			return mayHave && !slices.Contains(s.copiedFrom[it], key)
		})
	})
}

// copySettings copies from the groups that respond, and leaves the remaining ones in s.missing.
func (s *Service) copySettings(ctx context.Context, withGroups bool, topics []protocol.TopicConfig) error {
	want, items := Wanted{Groups: withGroups}, []item{}
	for _, c := range topics {
		want.Topics, items = append(want.Topics, c.Name), append(items, itemOf(c))
	}
	if withGroups {
		items = append(items, item{})
	}
	missing, list := s.uncopied(items...), s.List()
	remote, readErr := readSources(want, list, func(visit Visitor) error {
		return s.visitListed(ctx, func(key string) bool { return slices.Contains(missing, key) && s.isElsewhere(key) }, visit)
	})
	sources := append(s.siblings(list, want), remote...)
	unread := func(it item) (keys []string, among []Source) {
		keys = s.uncopied(it)
		return keys, slices.DeleteFunc(slices.Clone(sources), func(src Source) bool { return !slices.Contains(keys, src.Name) })
	}

	var groups []protocol.GroupConfig
	read := make(map[item][]string)
	if withGroups {
		_, among := unread(item{})
		groups, read[item{}] = s.groupsOf(among)
	}
	origins := make(map[string]brokerlist.Origin)
	for _, c := range topics {
		keys, among := unread(itemOf(c))
		attributes, complete := attributesOf(c.Name, among)
		keys = slices.DeleteFunc(keys, func(key string) bool { return slices.Contains(complete, key) })
		origins[c.Name] = brokerlist.Origin{Incarnation: c.Incarnation, Attributes: attributes, Unread: strings.Join(keys, ";")}
		read[itemOf(c)] = complete
	}
	err := s.broker.Inherit(ctx, groups, origins)
	if err == nil {
		s.warnOfRemovals(topics)
		s.mu.Lock()
		for it := range read {
			read[it] = append(read[it], s.copiedFrom[it]...)
		}
		s.copiedFrom = read
		s.mu.Unlock()
	}
	s.missing = s.uncopied(items...)
	return cmp.Or(err, readErr)
}

// groupsOf returns the settings of consumer groups to take from the sources, and the groups that need not be read again.
func (s *Service) groupsOf(sources []Source) (groups []protocol.GroupConfig, read []string) {
	changedHere := s.recentGroups()
	for _, src := range sources {
		outdated := false
		for _, c := range src.Groups {
			switch {
			case changedHere[c.Name]:
			case src.Entry.Misses("", c.Name):
				outdated = true
			default:
				groups = append(groups, c)
			}
		}
		if !outdated {
			read = append(read, src.Name)
		}
	}
	return groups, read
}

// recentGroups returns the consumer groups with a recent change, which the others may have yet to get.
func (s *Service) recentGroups() map[string]bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	changed := make(map[string]bool)
	for _, d := range s.recent {
		if info := d.request.Info(); info.Code == protocol.CodeDeleteGroup || info.Code == protocol.CodeUpdateGroup {
			changed[info.Group] = true
		}
	}
	return changed
}
