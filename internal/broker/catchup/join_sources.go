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

// lookUp implements Service.LookUp.
func (j *joiner) lookUp(topics []string) map[string]brokerlist.Origin {
	ctx, cancel := context.WithTimeout(j.env.Tasks.Context(), peerTimeout)
	defer cancel()
	current := j.refreshed(ctx)
	want, list := Wanted{Topics: topics}, j.host.List()
	sources := j.siblings(list, want)
	isRunning := func(key string) bool {
		return slices.ContainsFunc(sources, func(src Source) bool { return src.Name == key && !src.Stopped })
	}
	if !j.cfg.InCluster || slices.ContainsFunc(j.host.others(list), func(key string) bool { return !hasSource(sources, key) }) {
		remote, err := readSources(want, list, func(visit Visitor) error {
			return j.host.VisitMasters(ctx, func(key string) bool { return hasSource(sources, key) }, visit)
		})
		sources = append(sources, remote...)
		if err != nil && j.env.Tasks.Context().Err() == nil {
			j.env.Log.Warn("a new topic may lack the attributes that it has in other broker groups until they respond",
				"topic", topics[0], "topics", len(topics), "err", err)
		}
	}
	origins := make(map[string]brokerlist.Origin)
	for _, topic := range topics {
		attributes, read := attributesOf(topic, sources)
		origin := brokerlist.Origin{Attributes: attributes, Refusal: j.broker.AwaitsTables(node.NeedsSettings)} // its slave may have it as a compacted topic
		var unread []string
		origin.Found = slices.ContainsFunc(sources, func(src Source) bool {
			_, has := src.Attributes[topic]
			return has
		})
		for _, key := range j.host.others(list) {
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
func (j *joiner) siblings(list brokerlist.List, want Wanted) []Source {
	var running, stopped []Source
	for _, src := range j.broker.Siblings(list, want) {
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

// groupsOf returns the settings of consumer groups to take from the sources, and the groups that need not be read again.
func groupsOf(sources []Source, changedHere map[string]bool) (groups []protocol.GroupConfig, read []string) {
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

// refreshed is Refresh. It also succeeds at name servers that keep no list.
func (j *joiner) refreshed(ctx context.Context) bool {
	err := j.host.Refresh(ctx)
	return err == nil || errors.Is(err, protocol.ErrNotSupported)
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
