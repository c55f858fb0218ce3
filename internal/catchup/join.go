package catchup

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/brokerlist"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/statefile"
	"github.com/pocketmq/pocketmq/internal/vfs"
	"github.com/pocketmq/pocketmq/protocol"
)

// A master copies settings from the other broker groups after it has registered. Admin reads the list
// again after a change, so each change is either in the copy or sent to this broker.

// maxJoinPause is the longest pause between two attempts at a copy.
const maxJoinPause = 5 * time.Second

// joining is what a master has yet to copy. Its JSON encoding is part of the storage format.
type joining struct {
	Groups bool     `json:"groups,omitempty"` // the settings of consumer groups, for a new broker group
	Topics []string `json:"topics,omitempty"` // the attributes of these new topics
	// From has the groups that a backup had yet to copy from. A backup holds no list, so the broker lists them.
	From []string `json:"from,omitempty"`
}

func (j joining) isDone() bool { return !j.Groups && len(j.Topics) == 0 }

// Source is the settings of another broker group.
type Source struct {
	Name       string
	Entry      brokerlist.Entry // from before the settings were read
	Groups     []protocol.GroupConfig
	Attributes map[string]protocol.Attributes // by topic
}

// JoiningFile returns the file that exists in Config.Dir while a broker group has something to copy.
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
			s.env.Log.Error("topics and consumer groups may lack the settings of other broker groups: compare them", "err", err)
		}
		if found {
			break
		}
	}
	return j
}

func (s *Service) addJoining(j joining) {
	if !j.isDone() {
		s.mu.Lock()
		defer s.mu.Unlock()
		old := s.joining
		s.joining, s.copiedFrom = joining{old.Groups || j.Groups, union(old.Topics, j.Topics), nil}, nil
	}
}

func union(a, b []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

// followRole gives a new master what its predecessor has left to copy, and tells a slave when its master has finished.
func (s *Service) followRole(master bool) {
	switch {
	case master && s.wasSlave:
		s.addJoining(s.loadJoining())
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
	s.mu.Lock()
	j := s.joining
	s.mu.Unlock()
	if j.isDone() {
		return nil
	}
	j.From = s.uncopied()
	return map[string][]byte{JoiningFile("", s.env.Name): statefile.Seal(j.encode())}
}

// GroupsNotCopied lists the broker groups whose settings of consumer groups the master lacks, separated by ";".
func (s *Service) GroupsNotCopied() string {
	s.mu.Lock()
	pending := s.joining.Groups
	s.mu.Unlock()
	if !pending {
		return ""
	}
	return strings.Join(s.uncopied(), ";")
}

// join makes one attempt at the copy, and reports whether another one is due after a pause.
func (s *Service) join(ctx context.Context) (again bool) {
	master, _ := s.broker.Role()
	if s.followRole(master); master {
		s.mu.Lock()
		created := s.created
		s.created = nil
		s.mu.Unlock()
		s.addJoining(joining{Topics: append(created, s.broker.Configured()...)})
	}
	s.mu.Lock()
	j, first, ready := s.joining, s.isNew, master && s.informed
	s.mu.Unlock()
	if j.isDone() || !ready {
		return !s.saveJoining(j)
	}
	missing, err := s.copySettings(ctx, j)
	if len(missing) == 0 {
		j = joining{}
	} else if ctx.Err() == nil && (first && err != nil || time.Since(s.began) > reportPatience) && !s.warnedOfJoining {
		s.warnedOfJoining = true
		s.env.Log.Warn("topics and consumer groups may have default settings until every other broker group responds", "brokers", missing, "err", err)
	}
	saved := s.saveJoining(j)
	s.mu.Lock()
	s.joining = j
	s.mu.Unlock()
	if first { // the others then list this group, even if a name server forgets it
		s.update(func() { s.isNew = false })
		s.notify(ctx, func(key string) bool { return s.isElsewhere(key) && s.List()[key].CatchesUp })
	}
	return len(missing) > 0 || !saved
}

// refreshSources reads the list again if a group to copy from has deferred changes, which it may have applied.
func (s *Service) refreshSources(ctx context.Context) {
	if slices.ContainsFunc(s.uncopied(), func(name string) bool { return len(s.List()[name].Changes) > 0 }) {
		_ = s.Refresh(ctx) // the next attempt repeats it
	}
}

// isElsewhere reports whether an entry is a broker group of another process.
func (s *Service) isElsewhere(key string) bool {
	return brokerlist.IsGroup(key) && key != s.env.Name && !(s.cfg.InCluster && s.List()[key].Embedded)
}

// isOther reports whether an entry is another broker group of the cluster.
func (s *Service) isOther(key string, e brokerlist.Entry) bool {
	return brokerlist.IsGroup(key) && key != s.env.Name && e.Cluster == s.env.Cluster && !e.Removed
}

// uncopied returns the other broker groups that may have settings which the broker has not read.
func (s *Service) uncopied() (names []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, e := range s.list {
		relevant := s.isOther(key, e) && (s.joining.Groups || slices.ContainsFunc(s.joining.Topics, e.MayHave))
		if relevant && !slices.Contains(s.copiedFrom, key) && !slices.Contains(s.cfg.NewGroups, key) {
			names = append(names, key)
		}
	}
	slices.Sort(names)
	return names
}

// LookedUp follows the look-up of topics that are about to be created. Their attributes are copied
// later if a group that may have them was not read.
func (s *Service) LookedUp(topics []string, read func(group string) bool) {
	for key, e := range s.List() {
		if s.isOther(key, e) && e.CatchesUp && !read(key) {
			s.mu.Lock()
			for _, topic := range topics {
				s.unread[topic] = s.unread[topic] || e.MayHave(topic)
			}
			s.mu.Unlock()
		}
	}
}

// TopicChanged follows a topic's creation, or another change. It does not block.
func (s *Service) TopicChanged(topic string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.unread[topic] {
		s.created = append(s.created, topic)
		node.Signal(s.wake)
	}
	delete(s.unread, topic)
}

// copySettings copies from the groups that respond, and returns the remaining ones.
func (s *Service) copySettings(ctx context.Context, j joining) (missing []string, _ error) {
	missing, list := s.uncopied(), s.List()
	if len(missing) == 0 {
		return nil, nil
	}
	sources := slices.DeleteFunc(s.broker.Siblings(list), func(src Source) bool { return !slices.Contains(missing, src.Name) })
	remote, err := s.readSources(ctx, j, list, func(key string) bool { return slices.Contains(missing, key) && s.isElsewhere(key) })
	sources = append(sources, remote...)

	var groups []protocol.GroupConfig
	attributes := make(map[string]protocol.Attributes)
	var complete []string // a setting with a deferred change is read again after that
	changedHere := s.recentGroups()
	for _, src := range sources {
		outdated := false
		for _, c := range src.Groups {
			switch {
			case !j.Groups || changedHere[c.Name]:
			case src.Entry.Misses("", c.Name):
				outdated = true
			default:
				groups = append(groups, c)
			}
		}
		for _, topic := range j.Topics {
			switch {
			case src.Attributes[topic] == "" || attributes[topic] != "":
			case src.Entry.Misses(topic, ""):
				outdated = true
			default:
				attributes[topic] = src.Attributes[topic]
			}
		}
		if !outdated {
			complete = append(complete, src.Name)
		}
	}
	if err := s.broker.Inherit(ctx, groups, attributes); err != nil {
		return missing, err
	}
	s.mu.Lock()
	s.copiedFrom = append(s.copiedFrom, complete...)
	s.mu.Unlock()
	return s.uncopied(), err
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

// readSources returns the settings of the matching broker groups that respond, sorted by name.
func (s *Service) readSources(ctx context.Context, j joining, list brokerlist.List, match func(key string) bool) (sources []Source, _ error) {
	var mu sync.Mutex // guards byName
	byName := make(map[string]Source)
	err := s.visitListed(ctx, match, func(ctx context.Context, name string, master protocol.Handler) (err error) {
		src := Source{Name: name, Entry: list[name]}
		if j.Groups {
			resp, err := protocol.Call(ctx, master, &protocol.GetAllGroupConfigRequest{})
			if err != nil {
				return err
			}
			src.Groups = resp.Groups
		}
		if src.Attributes, err = fetchAttributes(ctx, master, j.Topics); err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		byName[name] = src
		return nil
	})
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		sources = append(sources, byName[name])
	}
	return sources, err
}
