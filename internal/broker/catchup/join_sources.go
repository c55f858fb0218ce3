package catchup

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/pocketmq/pocketmq/internal/namesrv/brokerlist"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

// maxSingleLookUps is the number of topics above which a master's whole table is fetched.
const maxSingleLookUps = 16

// Wanted names the settings to read.
type Wanted struct {
	Groups bool // those of all consumer groups
	Topics []string
}

// Source is the settings of another broker group.
type Source struct {
	Name       string
	Stopped    bool             // it is in the broker's Cluster, so its tables are still readable
	Entry      brokerlist.Entry // from before the settings were read
	Groups     []protocol.GroupConfig
	Attributes map[string]protocol.Attributes // of at least the wanted topics that it has
}

// LookUp returns what the other broker groups know of topics that are about to be created. One that does
// not respond prevents no creation.
func (s *Service) LookUp(topics []string) map[string]brokerlist.Origin {
	ctx, cancel := context.WithTimeout(s.env.Tasks.Context(), peerTimeout)
	defer cancel()
	current := s.refreshed(ctx)
	want, list := Wanted{Topics: topics}, s.List()
	sources := s.siblings(list, want)
	isRunning := func(key string) bool {
		return slices.ContainsFunc(sources, func(src Source) bool { return src.Name == key && !src.Stopped })
	}
	if !s.cfg.InCluster || slices.ContainsFunc(s.others(list), func(key string) bool { return !hasSource(sources, key) }) {
		remote, err := readSources(want, list, func(visit Visitor) error {
			return s.VisitMasters(ctx, func(key string) bool { return hasSource(sources, key) }, visit)
		})
		sources = append(sources, remote...)
		if err != nil && s.env.Tasks.Context().Err() == nil {
			s.env.Log.Warn("a new topic may lack the attributes that it has in other broker groups until they respond",
				"topic", topics[0], "topics", len(topics), "err", err)
		}
	}
	origins := make(map[string]brokerlist.Origin)
	for _, topic := range topics {
		attributes, read := attributesOf(topic, sources)
		origin := brokerlist.Origin{Attributes: attributes, Refusal: s.broker.AwaitsTables(node.NeedsSettings)} // its slave may have it as a compacted topic
		var unread []string
		origin.Found = slices.ContainsFunc(sources, func(src Source) bool {
			_, has := src.Attributes[topic]
			return has
		})
		for _, key := range s.others(list) {
			e := list[key]
			if e.MayHave(topic) && !slices.Contains(read, key) {
				unread = append(unread, key)
			}
			if e.Compacted[topic] > 0 && !e.Deletes(topic) && !isRunning(key) {
				origin.CompactedAt, origin.Refusal = key, protocol.Errorf(protocol.ServiceNotAvailable, // the keys would move
					"topic[%s] is compacted, and its broker group %s is stopped: start it, or remove it with Admin.RemoveBroker", topic, key)
			}
		}
		origin.Unread = strings.Join(unread, ";")
		if !current {
			origin.Unread = cmp.Or(origin.Unread, brokerlist.Unknown)
		}
		origins[topic] = origin
	}
	return origins
}

// siblings is Broker.Siblings with the stopped groups last, because they may have missed changes.
func (s *Service) siblings(list brokerlist.List, want Wanted) []Source {
	var running, stopped []Source
	for _, src := range s.broker.Siblings(list, want) {
		if src.Stopped {
			stopped = append(stopped, src)
		} else {
			running = append(running, src)
		}
	}
	return append(running, stopped...)
}

func hasSource(sources []Source, name string) bool {
	return slices.ContainsFunc(sources, func(src Source) bool { return src.Name == name })
}

// attributesOf returns a topic's first attributes among the sources, and the groups that need not be read again.
// A stopped group counts only if no earlier source has the topic, and none counts while it has yet to change it.
func attributesOf(topic string, sources []Source) (found protocol.Attributes, read []string) {
	known := false
	for _, src := range sources {
		theirs, has := src.Attributes[topic]
		if has && src.Entry.Misses(topic, "") {
			continue
		}
		read = append(read, src.Name)
		if has {
			if found == "" && !(known && src.Stopped) {
				found = theirs
			}
			known = true
		}
	}
	return found, read
}

// refreshed is Refresh. It also succeeds at name servers that keep no list.
func (s *Service) refreshed(ctx context.Context) bool {
	err := s.Refresh(ctx)
	return err == nil || errors.Is(err, protocol.ErrNotSupported)
}

// others returns the other broker groups of the cluster, sorted.
func (s *Service) others(list brokerlist.List) (keys []string) {
	for key, e := range list {
		if s.isOther(key, e) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// readSources returns the settings of the masters that respond to visitAll, sorted by name.
func readSources(want Wanted, list brokerlist.List, visitAll func(Visitor) error) (sources []Source, _ error) {
	var mu sync.Mutex // guards byName
	byName := make(map[string]Source)
	err := visitAll(func(ctx context.Context, name string, master protocol.Handler) (err error) {
		src := Source{Name: name, Entry: list[name]}
		if want.Groups {
			resp, err := protocol.Call(ctx, master, &protocol.GetAllGroupConfigRequest{})
			if err != nil {
				return err
			}
			src.Groups = resp.Groups
		}
		if src.Attributes, err = fetchAttributes(ctx, master, want.Topics); err != nil {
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

// fetchAttributes returns a master's attributes of at least those of the topics that it has.
func fetchAttributes(ctx context.Context, master protocol.Handler, names []string) (map[string]protocol.Attributes, error) {
	found := make(map[string]protocol.Attributes)
	if len(names) > maxSingleLookUps {
		resp, err := protocol.Call(ctx, master, &protocol.GetAllTopicConfigRequest{})
		if err != nil {
			return nil, err
		}
		for _, c := range resp.Topics {
			found[c.Name] = c.Attributes
		}
		return found, nil
	}
	for _, name := range names {
		switch resp, err := protocol.Call(ctx, master, &protocol.GetTopicConfigRequest{Topic: name}); {
		case err == nil:
			found[name] = resp.Config.Attributes
		case !errors.Is(err, protocol.ErrNoRoute):
			return found, err
		}
	}
	return found, nil
}
