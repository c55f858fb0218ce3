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

	"github.com/pocketmq/pocketmq/internal/brokerlist"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/statefile"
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
}

// listVersion is immutable.
type listVersion struct {
	brokerlist.List
	data   []byte
	digest string
	saved  bool
}

func (l *groupList) open(cfg Config) error {
	v := &listVersion{saved: true}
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
	v.digest = brokerlist.Digest(v.data)
	l.current.Store(v)
	return err
}

// save does not create a directory again that was moved or removed.
func (l *groupList) save(data []byte) error {
	if _, err := os.Stat(filepath.Dir(l.file.Path())); err != nil && l.exists {
		return err
	}
	err := l.file.Save(data)
	l.exists = l.exists || err == nil
	return err
}

// editList merges what edit returns. Without durable, a list that cannot be saved still counts.
func (s *Server) editList(durable bool, edit func(brokerlist.List) brokerlist.List) (*listVersion, error) {
	s.list.mu.Lock()
	defer s.list.mu.Unlock()
	old := s.list.current.Load()
	changes := edit(old.List)
	if len(changes) == 0 && (old.saved || !durable) {
		return old, nil
	}
	next := &listVersion{List: old.Merge(changes), saved: true}
	var err error
	if next.data, err = next.Encode(); err != nil {
		return old, err
	}
	if s.list.file != nil && (!old.saved || !bytes.Equal(next.data, old.data)) {
		err = s.list.save(next.data)
	}
	if next.saved = err == nil; durable && err != nil {
		return old, fmt.Errorf("save the list of broker groups: %w", err)
	} else if err != nil && old.saved {
		s.cfg.Log.Error("the list of broker groups is not saved, so a restart forgets the stopped ones", "err", err)
	}
	next.digest = brokerlist.Digest(next.data)
	s.list.current.Store(next)
	return next, nil
}

// noteGroup is editList for what the routes show of a broker group.
func (s *Server) noteGroup(name string, edit func(*brokerlist.State)) *listVersion {
	v, err := s.editList(false, func(l brokerlist.List) brokerlist.List { return s.stateOf(l, name, edit) })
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
		state.Addr, state.Removed, state.Topics, state.Left, state.Compacted = addr, false, nil, 0, s.table.Compacted(name)
		state.HadSlave = state.HadSlave || len(s.table.Members(name)) > 1
		state.Embedded = s.cfg.Embedded != nil && s.cfg.Embedded(name)
	}
	if state.Cluster == "" || !brokerlist.IsGroup(name) {
		return nil
	}
	return l.Set(name, state)
}

// noteDeparture records the topics of a broker group that has left the routes.
func (s *Server) noteDeparture(name string, topics []string) {
	if len(topics) > 0 && len(s.table.Members(name)) == 0 {
		s.noteGroup(name, func(state *brokerlist.State) { state.Topics, state.Left = topics, time.Now().UnixMilli() })
	}
}

// noteDeletion removes a topic from the broker groups of a cluster; "" = all.
func (s *Server) noteDeletion(topic, cluster string) {
	for name, e := range s.list.current.Load().List {
		if (cluster == "" || cluster == e.Cluster) && has(e, topic) {
			s.noteGroup(name, func(state *brokerlist.State) {
				state.Topics = slices.DeleteFunc(slices.Clone(state.Topics), func(t string) bool { return t == topic })
				state.Compacted = maps.Clone(state.Compacted)
				delete(state.Compacted, topic)
			})
		}
	}
}

func has(e brokerlist.Entry, topic string) bool {
	_, found := slices.BinarySearch(e.Topics, topic)
	return found || e.Compacted[topic] > 0
}

// List returns the list of broker groups, also after the server has stopped.
func (s *Server) List() brokerlist.List { return s.list.current.Load().List }

// RemoveEmbedded removes the broker groups of the server's Cluster for which gone reports true.
func (s *Server) RemoveEmbedded(gone func(name string) bool) error {
	_, err := s.editList(false, func(l brokerlist.List) brokerlist.List {
		return l.Remove(func(key string, _ brokerlist.Entry) bool {
			name := brokerlist.GroupOf(key)
			return l[name].Embedded && gone(name)
		})
	})
	return err
}

func (s *Server) mergeBrokerList(_ context.Context, _ *node.Session, q *protocol.MergeBrokerListRequest) (*protocol.MergeBrokerListResponse, error) {
	theirs, err := brokerlist.Decode(q.List)
	v, mergeErr := s.editList(q.Durable, func(l brokerlist.List) brokerlist.List {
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
		if brokerlist.IsGroup(name) && !e.Removed && (i < 0 || routed[i].Addrs[protocol.MasterID] == "" || len(e.Changes) > 0 || e.Restoring) {
			groups = append(groups, protocol.BrokerData{Cluster: e.Cluster, BrokerName: name, Addrs: map[int64]string{protocol.MasterID: e.Addr}})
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
		onAll := slices.Contains([]string{name, e.Cluster, message.ReplyTopic(e.Cluster), message.TraceTopic}, topic)
		if onAll || e.Compacted[topic] > 0 || possibly && e.Topics == nil || has(e, topic) && (possibly || time.Since(time.UnixMilli(e.Left)) < consumersWait) {
			found[name] = e.Compacted[topic]
		}
	}
	return found
}
