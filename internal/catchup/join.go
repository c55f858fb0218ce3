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
	Topics []string `json:"topics,omitempty"` // the attributes of the topics that its config has created
}

func (j joining) isDone() bool { return !j.Groups && len(j.Topics) == 0 }

// Source is the settings of another broker group.
type Source struct {
	Name       string
	Entry      brokerlist.Entry // from before the settings were read
	Groups     []protocol.GroupConfig
	Attributes map[string]protocol.Attributes // by topic
}

func (s *Service) joiningFile() *statefile.File {
	return statefile.New(filepath.Join(s.cfg.Dir, "joining-"+strings.ReplaceAll(s.env.Node(), "/", ".")+".json"), s.cfg.NoSync)
}

func (s *Service) loadJoining() {
	data, found, err := s.joiningFile().Load()
	if found {
		err = json.Unmarshal(data, &s.joining)
	}
	if err != nil {
		s.env.Log.Error("topics and consumer groups may lack the settings of other broker groups: compare them", "err", err)
	}
	s.joiningSaved, s.joining.Groups = data, s.joining.Groups || s.cfg.IsNew
}

// saveJoining keeps a file while there is something to copy.
func (s *Service) saveJoining(j joining) {
	var data []byte
	if !j.isDone() {
		data, _ = json.Marshal(j) // plain data
	}
	if slices.Equal(data, s.joiningSaved) {
		return
	}
	var err error
	if file := s.joiningFile(); j.isDone() {
		err = errors.Join(vfs.RemoveAll(file.Path()+".bak"), vfs.RemoveAll(file.Path()))
	} else {
		err = file.Save(data)
	}
	if s.joiningSaved = data; err != nil {
		s.env.Log.Warn("a restart may not copy the settings of other broker groups", "err", err)
	}
}

// join makes one attempt at the copy, and reports whether another one is due after a pause.
func (s *Service) join(ctx context.Context) (again bool) {
	master, _ := s.broker.Role()
	s.mu.Lock()
	if master {
		if created := s.broker.Configured(); len(created) > 0 {
			s.joining.Topics, s.copiedFrom = append(s.joining.Topics, created...), nil
		}
	}
	j, first, ready := s.joining, s.isNew, master && s.informed
	s.mu.Unlock()
	if j.isDone() || !ready {
		s.saveJoining(j)
		return false
	}
	missing, err := s.copySettings(ctx, j)
	if len(missing) == 0 {
		j = joining{}
	} else if ctx.Err() == nil && (first && err != nil || time.Since(s.began) > reportPatience) && !s.warnedOfJoining {
		s.warnedOfJoining = true
		s.env.Log.Warn("topics and consumer groups may have default settings until every other broker group responds", "brokers", missing, "err", err)
	}
	s.saveJoining(j)
	s.mu.Lock()
	s.joining = j
	s.mu.Unlock()
	if first { // the others then list this group, even if a name server forgets it
		s.update(func() { s.isNew = false })
		s.notify(ctx, func(key string) bool { return s.isElsewhere(key) && s.List()[key].CatchesUp })
	}
	return !j.isDone()
}

// isElsewhere reports whether an entry is a broker group of another process.
func (s *Service) isElsewhere(key string) bool {
	return brokerlist.IsGroup(key) && key != s.env.Name && !(s.cfg.InCluster && s.List()[key].Embedded)
}

// uncopied returns the other broker groups whose settings the broker has not read.
func (s *Service) uncopied() (names []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, e := range s.list {
		other := brokerlist.IsGroup(key) && key != s.env.Name && e.Cluster == s.env.Cluster && !e.Removed
		if other && !slices.Contains(s.copiedFrom, key) && !slices.Contains(s.cfg.NewGroups, key) {
			names = append(names, key)
		}
	}
	return names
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
	changedHere := s.recentGroups()
	for _, src := range sources {
		for _, c := range src.Groups {
			if j.Groups && !changedHere[c.Name] && !src.Entry.Misses("", c.Name) {
				groups = append(groups, c)
			}
		}
		for _, topic := range j.Topics {
			if attributes[topic] == "" && !src.Entry.Misses(topic, "") {
				attributes[topic] = src.Attributes[topic]
			}
		}
	}
	if err := s.broker.Inherit(ctx, groups, attributes); err != nil {
		return missing, err
	}
	s.mu.Lock()
	for _, src := range sources {
		s.copiedFrom = append(s.copiedFrom, src.Name)
	}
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
