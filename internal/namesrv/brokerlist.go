package namesrv

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/disk/statefile"
	"github.com/pocketmq/pocketmq/internal/namesrv/brokerlist"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// consumersWait is how long a broker group that has left counts for the clients of its ordinary topics.
const consumersWait = 24 * time.Hour

// groupList is the name server's list of broker groups.
type groupList struct {
	current atomic.Pointer[listVersion] // written under mu

	mu     sync.Mutex      // serializes changes; held during file I/O, and taken before the route table's
	file   *statefile.File // nil = memory only
	exists bool            // the file did
	saved  []byte          // the file's content, unless err is set
	err    error           // of the last save
}

// listVersion is immutable.
type listVersion struct {
	brokerlist.List
	data   []byte
	digest string
}

func (l *groupList) open(cfg Config) error {
	v := &listVersion{}
	var err error
	if cfg.ListFile != "" {
		l.file = statefile.New(cfg.ListFile, cfg.NoSync)
		v.data, l.exists, err = l.file.Load()
	}
	if err == nil {
		v.List, err = brokerlist.Decode(v.data)
	}
	if err != nil {
		return fmt.Errorf("%w; restore %s from a copy, or move it away and let the running brokers supply the list", err, l.file.Path())
	}
	v.data, err = v.Encode()
	v.digest, l.saved = brokerlist.Digest(v.data), v.data
	l.current.Store(v)
	return err
}

// saving says when an edit of the list is saved.
type saving int

const (
	saveNow   saving = iota // the edit counts even if that fails
	mustSave                // the edit fails with it
	saveLater               // by the next other edit
)

// editList merges what edit returns.
func (s *Server) editList(when saving, edit func(brokerlist.List) brokerlist.List) (*listVersion, error) {
	s.list.mu.Lock()
	defer s.list.mu.Unlock()
	old := s.list.current.Load()
	next := old
	if changes := edit(old.List); len(changes) > 0 {
		next = &listVersion{List: old.Merge(changes)}
		var err error
		if next.data, err = next.Encode(); err != nil {
			return old, err
		}
		next.digest = brokerlist.Digest(next.data)
	}
	if when != saveLater {
		if err := s.saveListLocked(next.data); err != nil && when == mustSave {
			return old, fmt.Errorf("save the list of broker groups: %w", err)
		}
	}
	s.list.current.Store(next)
	return next, nil
}

// registrationSaving keeps the list's saves out of a Cluster's start. After a crash its directories
// tell its groups, so the file must only not deny that one has a topic.
func (s *Server) registrationSaving(q *protocol.RegisterBrokerRequest) saving {
	e := s.List()[q.BrokerName]
	isNew := func(c protocol.TopicConfig) bool { return !e.MayHave(c.Name) }
	if s.cfg.Embedded == nil || !s.cfg.Embedded(q.BrokerName) || s.warmup.over.Load() || e.Removed ||
		slices.ContainsFunc(q.Topics, isNew) || !maps.Equal(e.Compacted, s.table.Compacted(q.BrokerName)) {
		return saveNow
	}
	return saveLater
}

func (s *Server) saveListLocked(data []byte) error {
	l := &s.list
	discarded := s.cfg.NoSync && node.IsClosed(s.cfg.Closing) // with the temporary directory
	if l.file == nil || discarded || l.err == nil && bytes.Equal(data, l.saved) {
		return nil
	}
	var err error
	if dir := filepath.Dir(l.file.Path()); l.exists { // a directory that was moved or removed is not created again
		_, err = os.Stat(dir)
	} else if s.cfg.Embedded != nil {
		_, err = os.Stat(filepath.Dir(dir))
	}
	if err == nil {
		err = l.file.Save(data)
	}
	if err != nil && l.err == nil {
		s.cfg.Log.Error("the list of broker groups is not saved, so a restart forgets the stopped ones", "err", err, risk.Unprotected())
	}
	l.saved, l.err, l.exists = data, err, l.exists || err == nil
	return err
}

// noteGroup is editList for what the routes show of a broker group.
func (s *Server) noteGroup(name string, when saving, edit func(*brokerlist.State)) *listVersion {
	v, err := s.editList(when, func(l brokerlist.List) brokerlist.List { return s.stateOf(l, name, edit) })
	if err != nil {
		s.cfg.Log.Error("the list of broker groups is out of date", "broker", name, "err", err)
	}
	return v
}

// stateOf returns the update of a group's entry. A registered master overrides what was merged.
func (s *Server) stateOf(l brokerlist.List, name string, edit func(*brokerlist.State)) brokerlist.List {
	state := l[name].State
	if edit != nil {
		edit(&state)
	}
	if addr := s.table.Members(name)[protocol.MasterID]; addr != "" {
		state.Addr = addr
		state.Removed = false
		state.Topics = nil
		state.Left = 0
		state.Compacted = s.table.Compacted(name)
		state.HadSlave = state.HadSlave || len(s.table.Members(name)) > 1
		state.Embedded = s.cfg.Embedded != nil && s.cfg.Embedded(name)
		state.Unconfigured = false
	}
	if state.Cluster == "" || !brokerlist.IsGroup(name) {
		return nil
	}
	return l.Set(name, state)
}

// noteDeparture records the topics of a broker group whose master has left the routes. Only a master adds topics.
func (s *Server) noteDeparture(name string, topics []string) {
	if len(topics) > 0 && s.table.Members(name)[protocol.MasterID] == "" {
		s.noteGroup(name, saveNow, func(state *brokerlist.State) { state.Topics, state.Left = topics, time.Now().UnixMilli() })
	}
}

// noteDeletion removes a topic from the broker groups of a cluster; "" = all.
func (s *Server) noteDeletion(topic, cluster string) {
	for name, e := range s.list.current.Load().List {
		if (cluster == "" || cluster == e.Cluster) && e.Has(topic) {
			s.noteGroup(name, saveNow, func(state *brokerlist.State) { state.DropTopic(topic) })
		}
	}
}

// List returns the list of broker groups, also after the server has stopped.
func (s *Server) List() brokerlist.List { return s.list.current.Load().List }

// SetEmbedded lists the broker groups of the server's Cluster, and removes its other ones. compacted has the
// compacted topics of its config. One that only unconfigured groups have begins again at the configured ones.
func (s *Server) SetEmbedded(cluster string, configured, unconfigured, compacted []string) error {
	names := slices.Concat(configured, unconfigured)
	list, when := s.List(), saveLater // each start lists them again
	changes := list.Remove(func(key string, _ brokerlist.Entry) bool {
		name := brokerlist.GroupOf(key)
		return list[name].Embedded && !slices.Contains(names, name)
	})
	for key, e := range changes {
		e.Embedded = true // its directory is gone, so a group of this name is a new one
		changes[key], when = e, saveNow
	}
	for _, name := range names {
		state := list[name].State
		state.Unconfigured = slices.Contains(unconfigured, name)
		for _, topic := range compacted {
			continues := slices.ContainsFunc(configured, func(group string) bool { return list[group].Compacted[topic] > 0 })
			if state.Unconfigured && !continues {
				state.DropTopic(topic)
			}
		}
		switch {
		case state.Cluster == "": // version 0, so that any other copy of the entry wins
			changes[name] = brokerlist.Entry{State: brokerlist.State{Cluster: cluster, CatchesUp: true, Embedded: true, Unconfigured: state.Unconfigured}}
		case state.Embedded && !state.Removed:
			maps.Copy(changes, list.Set(name, state))
		}
	}
	_, err := s.editList(when, func(brokerlist.List) brokerlist.List { return changes })
	return err
}

func (s *Server) mergeBrokerList(_ context.Context, _ *node.Session, q *protocol.MergeBrokerListRequest) (*protocol.MergeBrokerListResponse, error) {
	theirs, err := brokerlist.Decode(q.List)
	when := saveNow
	if q.Durable {
		when = mustSave
	}
	v, mergeErr := s.editList(when, func(l brokerlist.List) brokerlist.List {
		merged, live := l.Merge(theirs), make(brokerlist.List)
		for name := range theirs {
			maps.Copy(live, s.stateOf(merged, name, nil))
		}
		return theirs.Merge(live)
	})
	if err := errors.Join(err, mergeErr); err != nil {
		return nil, err
	}
	return &protocol.MergeBrokerListResponse{List: v.data}, nil
}

// stopped returns the listed broker groups that have no master in the routes, or have yet to restore tables or apply changes.
func (s *Server) stopped(routed []protocol.BrokerData) (groups []protocol.BrokerData) {
	for name, e := range s.list.current.Load().List {
		i := slices.IndexFunc(routed, func(b protocol.BrokerData) bool { return b.BrokerName == name })
		noMaster := i < 0 || routed[i].Addrs[protocol.MasterID] == ""
		catchingUp := len(e.Changes) > 0 || e.Restoring
		if brokerlist.IsGroup(name) && !e.Removed && (noMaster || catchingUp) {
			group := protocol.BrokerData{Cluster: e.Cluster, BrokerName: name, Addrs: map[int64]string{}}
			if !e.Unconfigured {
				group.Addrs[protocol.MasterID] = e.Addr
			}
			groups = append(groups, group)
		}
	}
	slices.SortFunc(groups, func(a, b protocol.BrokerData) int { return cmp.Compare(a.BrokerName, b.BrokerName) })
	return groups
}

// absent returns the listed broker groups that a topic's route lacks, although they have or possibly
// have the topic. The values are their write queues if it is compacted.
func (s *Server) absent(topic string, possibly bool) map[string]int {
	found := make(map[string]int)
	for name, e := range s.list.current.Load().List {
		if !brokerlist.IsGroup(name) || e.Removed || s.table.Members(name)[protocol.MasterID] != "" || s.table.HasShare(topic, name) {
			continue
		}
		holdsKeys := !possibly && e.Compacted[topic] > 0 // without its queues, they would move
		if e.Unconfigured && !holdsKeys {
			continue
		}
		onAll := slices.Contains([]string{name, e.Cluster, message.ReplyTopic(e.Cluster), message.TraceTopic}, topic)
		mayHave := possibly && e.MayHave(topic)
		recentlyHad := time.Since(time.UnixMilli(e.Left)) < consumersWait && e.Has(topic)
		if onAll || e.Compacted[topic] > 0 || mayHave || recentlyHad {
			found[name] = e.Compacted[topic]
		}
	}
	return found
}
