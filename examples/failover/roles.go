package main

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/examples/internal/walk"
)

// pollInterval is the interval at which roles are polled.
const pollInterval = 100 * time.Millisecond

// member is a broker of the cluster.
type member struct {
	group string
	id    int64
}

func (m member) String() string { return fmt.Sprintf("%s/%d", m.group, m.id) }

// everyMember lists the members of all groups.
func everyMember() (list []member) {
	for _, group := range []string{groupA, groupB} {
		for id := range int64(members) {
			list = append(list, member{group, id})
		}
	}
	return list
}

// role is a member's replication role.
type role struct {
	does  string // "master", "former" (a master whose lease has expired), "slave", "none", "down"
	epoch int64
	cut   bool // it is partitioned from the others
}

// span is a role with its start and end.
type span struct {
	role
	from, till time.Duration
}

// roles tracks the role of each member. Safe for concurrent use.
type roles struct {
	clock   walk.Clock
	cluster *pocketmq.Cluster

	mu    sync.Mutex // guards the fields below
	down  map[member]bool
	cut   map[member]bool
	spans map[member][]span
	late  time.Duration // the longest delay of a poll
}

func newRoles(clock walk.Clock, cluster *pocketmq.Cluster) *roles {
	return &roles{clock: clock, cluster: cluster, down: make(map[member]bool), cut: make(map[member]bool), spans: make(map[member][]span)}
}

// watch polls all members until ctx ends.
func (r *roles) watch(ctx context.Context) {
	ticker := time.NewTicker(max(r.clock.Real(pollInterval), time.Microsecond))
	defer ticker.Stop()
	for {
		begin := r.clock.Now()
		r.poll()
		select {
		case <-ticker.C:
			r.mu.Lock()
			r.late = max(r.late, r.clock.Now()-begin-pollInterval)
			r.mu.Unlock()
		case <-ctx.Done():
			return
		}
	}
}

func (r *roles) poll() {
	now := r.clock.Now()
	for _, m := range everyMember() {
		is := r.of(m)
		r.mu.Lock()
		list := r.spans[m]
		if n := len(list); n > 0 {
			list[n-1].till = now
			if list[n-1].role == is {
				r.mu.Unlock()
				continue
			}
		}
		r.spans[m] = append(list, span{is, now, now})
		r.mu.Unlock()
	}
}

// of returns a member's current role.
func (r *roles) of(m member) role {
	r.mu.Lock()
	is := role{does: "down", cut: r.cut[m]}
	down := r.down[m]
	r.mu.Unlock()
	if down {
		return is
	}
	st := r.cluster.Broker(m.group, m.id).Status()
	is.epoch = st.Epoch
	switch {
	case st.Role == pocketmq.RoleMaster && st.Writable:
		is.does = "master"
	case st.Role == pocketmq.RoleMaster:
		is.does = "former"
	case st.Role == pocketmq.RoleSlave && st.Master.Connected:
		is.does = "slave"
	default:
		is.does = "none"
	}
	return is
}

// latest returns the longest delay of a poll.
func (r *roles) latest() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.late
}

// master returns the master of a broker group. Of two, it returns the one with the higher epoch.
func (r *roles) master(group string) (found member, ok bool) {
	var epoch int64
	for _, m := range everyMember() {
		if is := r.of(m); m.group == group && is.does == "master" && is.epoch > epoch {
			found = m
			epoch = is.epoch
			ok = true
		}
	}
	return found, ok
}

// mark records a fault of a member.
func (r *roles) mark(m member, down, cut bool) {
	r.mu.Lock()
	r.down[m], r.cut[m] = down, cut
	r.mu.Unlock()
	r.poll()
}

// history returns a member's roles over time.
func (r *roles) history(m member) []span {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.spans[m])
}

// print prints the current roles in some broker groups.
func (r *roles) print(s *walk.Story, groups ...string) {
	s.Line("")
	s.Line("%-12s %-8s %7s %9s %10s", "", "role", "epoch", "written", "in sync")
	for _, m := range everyMember() {
		if !slices.Contains(groups, m.group) {
			continue
		}
		is := r.of(m)
		if is.does == "down" {
			s.Line("%-12s %-8s", m, is.does)
			continue
		}
		st := r.cluster.Broker(m.group, m.id).Status()
		inSync := ""
		if is.does == "master" {
			inSync = fmt.Sprint(1 + len(followers(st)))
		}
		s.Line("%-12s %-8s %7d %9d %10s", m, is.does, is.epoch, st.WrittenPosition, inSync)
	}
	s.Line("")
}

// followers lists the slaves that are in sync, as their master sees it.
func followers(st pocketmq.BrokerStatus) (ids []int64) {
	for _, s := range st.Slaves {
		if s.InSync {
			ids = append(ids, s.ID)
		}
	}
	return ids
}
