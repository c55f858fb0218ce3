package catchup

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/disk/statefile"
	"github.com/pocketmq/pocketmq/internal/namesrv/brokerlist"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/transport/neterr"
	"github.com/pocketmq/pocketmq/protocol"
)

// saveAfter lets a burst of changes share one save. A crash forgets the order of those since.
const saveAfter = time.Second

// saveRecent keeps the recent changes in a file, so that a late change undoes none from before a restart.
func (s *Service) saveRecent(ctx context.Context) {
	name := "recent-" + strings.ReplaceAll(s.env.Node(), "/", ".") + ".json"
	var file *statefile.File // nil before the first save
	var changes []brokerlist.Change
	for {
		select {
		case <-s.unsaved:
			_ = node.Sleep(ctx, saveAfter) // a shutdown saves at once
		case <-ctx.Done():
			if len(s.unsaved) == 0 {
				return
			}
			<-s.unsaved
		}
		if errors.Is(context.Cause(ctx), neterr.ErrKilled) {
			return
		}
		if file == nil {
			file, changes = s.loadChanges(name)
		}
		s.mu.Lock()
		recent := slices.Clone(s.recent[max(0, len(s.recent)-s.added):])
		s.added = 0
		s.mu.Unlock()
		for _, d := range recent {
			if _, created := d.request.(*protocol.CreateUserRequest); !created { // it would need its secret key
				c := brokerlist.NewChange(withoutSecret(d.request))
				c.ID = d.at.UnixNano()
				changes = append(changes, c)
			}
		}
		changes = slices.Delete(changes, 0, max(0, len(changes)-maxRecent))
		data, _ := json.Marshal(changes) // plain data
		if err := file.Save(data); err != nil {
			s.env.Log.Warn("after a restart, a late change may undo a recent one", "err", err)
		}
	}
}

func (s *Service) loadChanges(name string) (_ *statefile.File, changes []brokerlist.Change) {
	file := statefile.New(filepath.Join(s.cfg.Dir, name), s.cfg.NoSync)
	data, _, err := file.Load()
	if err == nil && len(data) > 0 {
		err = json.Unmarshal(data, &changes)
	}
	if err != nil {
		s.env.Log.Error("the saved recent changes are unreadable, so a late change may undo one", "err", err)
	}
	return file, changes
}

// savedRecent returns the changes that the members of the group have saved in this directory.
func (s *Service) savedRecent() (saved []recentChange) {
	entries, _ := os.ReadDir(s.cfg.Dir) // it may not exist yet
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), "recent-"+s.env.Name+".") || !strings.HasSuffix(e.Name(), ".json") {
			continue
		}
		_, changes := s.loadChanges(e.Name())
		for _, c := range changes {
			if q, err := c.Request(); err == nil {
				saved = append(saved, recentChange{time.Unix(0, c.ID), q})
			}
		}
	}
	return saved
}

// withoutSecret returns a request without its new secret key, and reports whether it had one.
func withoutSecret(q protocol.Request) (_ protocol.Request, had bool) {
	update, ok := q.(*protocol.UpdateUserRequest)
	if !ok || update.Secret.IsZero() {
		return q, false
	}
	public := *update
	public.Secret = acl.Secret{}
	return &public, true
}
