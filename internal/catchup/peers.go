package catchup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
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

const (
	visitTimeout = 3 * time.Second // of a visit to another broker
	peerTimeout  = time.Second     // likewise, while a request or the start waits for it
	// maxSingleLookUps is the number of topics above which a master's whole table is fetched.
	maxSingleLookUps = 16
)

// Visitor talks to the master of a broker group.
type Visitor = func(ctx context.Context, group string, master protocol.Handler) error

// routed returns the broker groups of the cluster, once for each name server that responds.
func (s *Service) routed(ctx context.Context) (groups []protocol.BrokerData, _ error) {
	var mu sync.Mutex // guards groups
	err := s.broker.NameServers(ctx, func(ctx context.Context, server protocol.Handler) error {
		resp, err := protocol.Call(ctx, server, &protocol.GetClusterInfoRequest{})
		if err == nil {
			mu.Lock()
			defer mu.Unlock()
			groups = append(groups, resp.Brokers...)
		}
		return err
	})
	return slices.DeleteFunc(groups, func(b protocol.BrokerData) bool { return b.Cluster != s.env.Cluster }), err
}

// VisitMasters calls visit concurrently for the masters of the cluster's other broker groups,
// except those for which skip, if not nil, reports true.
func (s *Service) VisitMasters(ctx context.Context, skip func(group string) bool, visit Visitor) error {
	groups, err := s.routed(ctx)
	addrs := make(map[string]string)
	for _, b := range groups {
		if addr := b.Addrs[protocol.MasterID]; addr != "" && b.BrokerName != s.env.Name && (skip == nil || !skip(b.BrokerName)) {
			addrs[b.BrokerName] = addr
		}
	}
	return errors.Join(err, s.visit(ctx, addrs, visit))
}

// visit calls f concurrently for some brokers, by the keys of their entries.
func (s *Service) visit(ctx context.Context, addrs map[string]string, f Visitor) error {
	return node.Each(slices.Collect(maps.Keys(addrs)), func(key string) error {
		ctx, cancel := context.WithTimeout(ctx, visitTimeout)
		defer cancel()
		to := protocol.Dial{Node: s.env.Node(), Addr: addrs[key], Cluster: s.env.Cluster, Broker: brokerlist.GroupOf(key)}
		conn, err := s.broker.Transport.DialBroker(ctx, to)
		if err == nil {
			defer conn.Close()
			err = f(ctx, key, protocol.FromBrokerConn(conn))
		}
		if err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
		return nil
	})
}

// visitListed is visit for the last addresses of the matching entries, which may have stopped.
func (s *Service) visitListed(ctx context.Context, match func(key string) bool, f Visitor) error {
	addrs := make(map[string]string)
	for key, e := range s.List() {
		if match(key) && e.Addr != "" && e.Cluster == s.env.Cluster {
			addrs[key] = e.Addr
		}
	}
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	return s.visit(ctx, addrs, f)
}

// notify sends the list to the brokers of the matching entries. One that it does not reach gets it by registering.
func (s *Service) notify(ctx context.Context, match func(key string) bool) {
	q := &protocol.CatchUpRequest{List: s.merge(nil)}
	_ = s.visitListed(ctx, match, func(ctx context.Context, _ string, broker protocol.Handler) error {
		_, err := protocol.Call(ctx, broker, q)
		return err
	})
}

// join gives a new broker group its settings, and reports whether that is done. It also introduces the
// group to the others, which then list it even if a name server forgets it.
func (s *Service) join(ctx context.Context) (done bool) {
	s.mu.Lock()
	informed, first := s.informed, s.isNew
	s.mu.Unlock()
	if master, _ := s.broker.Role(); !informed || !master {
		return false
	}
	others := func(key string) bool { // a Cluster passes on the settings of its own brokers
		return brokerlist.IsGroup(key) && key != s.env.Name && !(s.cfg.InCluster && s.List()[key].Embedded)
	}
	done, err := s.inherit(ctx, others)
	if first {
		s.update(func() { s.isNew = false })
		s.notify(ctx, func(key string) bool { return others(key) && s.List()[key].CatchesUp })
	}
	if done = done || err == nil; !done && first && ctx.Err() == nil {
		s.env.Log.Warn("consumer groups have default settings until another broker group responds", "err", err)
	}
	return done
}

// joiningFile exists while a new broker group has yet to copy its settings.
func joiningFile(env node.Env, cfg Config) string {
	return filepath.Join(cfg.Dir, "joining-"+strings.ReplaceAll(env.Node(), "/", "."))
}

func (s *Service) markJoining(joining bool) {
	path := joiningFile(s.env, s.cfg)
	if !joining {
		_ = vfs.RemoveAll(path) // else the next start copies them again
	} else if _, err := os.Stat(path); err != nil {
		if err := statefile.New(path, s.cfg.NoSync).Save(nil); err != nil {
			s.env.Log.Warn("after a restart, consumer groups may keep their default settings", "err", err)
		}
	}
}

// inherit copies the settings of the consumer groups that have none of their own here.
func (s *Service) inherit(ctx context.Context, others func(key string) bool) (done bool, _ error) {
	var mu sync.Mutex // guards tables
	tables, list := make(map[string][]protocol.GroupConfig), s.List()
	err := s.visitListed(ctx, others, func(ctx context.Context, name string, master protocol.Handler) error {
		resp, err := protocol.Call(ctx, master, &protocol.GetAllGroupConfigRequest{})
		if err == nil {
			mu.Lock()
			defer mu.Unlock()
			tables[name] = resp.Groups
		}
		return err
	})
	if len(tables) == 0 {
		return false, err
	}
	own, ownErr := protocol.Call(ctx, s.own(), &protocol.GetAllGroupConfigRequest{})
	if ownErr != nil {
		return false, ownErr
	}
	copied := make(map[string]bool)
	for _, c := range own.Groups {
		copied[c.Name] = !reflect.DeepEqual(c, protocol.DefaultGroupConfig(c.Name))
	}
	s.mu.Lock()
	for _, d := range s.recent { // the others may have yet to get that change
		if info := d.request.Info(); info.Code == protocol.CodeDeleteGroup || info.Code == protocol.CodeUpdateGroup {
			copied[info.Group] = true
		}
	}
	s.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(tables)) {
		for _, c := range tables[name] {
			if copied[c.Name] || list[name].Misses("", c.Name) || reflect.DeepEqual(c, protocol.DefaultGroupConfig(c.Name)) {
				continue
			}
			stored := c.Attributes
			c.Attributes, copied[c.Name] = make(map[string]string), true
			for attribute, value := range stored {
				c.Attributes["+"+attribute] = value
			}
			if _, err := s.own().Handle(ctx, &protocol.UpdateGroupRequest{Config: c}); err != nil {
				return false, err
			}
		}
	}
	return true, err
}

// Attributes adds to found the attributes that some topics have at the masters that skip does not exclude.
func (s *Service) Attributes(ctx context.Context, skip func(group string) bool, names []string, found map[string]protocol.Attributes) error {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	var mu sync.Mutex // guards found
	return s.VisitMasters(ctx, skip, func(ctx context.Context, _ string, master protocol.Handler) error {
		theirs, err := fetchAttributes(ctx, master, names)
		mu.Lock()
		defer mu.Unlock()
		for _, name := range names {
			if attributes, ok := theirs[name]; ok && found[name] == "" {
				found[name] = attributes
			}
		}
		return err
	})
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
