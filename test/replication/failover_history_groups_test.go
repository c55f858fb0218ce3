package replication_test

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/history"
)

// Faults of the other broker groups, which only the operator uses, and of the first name server.
const (
	faultStopOther    faultKind = "stop other group"
	faultStartOther   faultKind = "start other group"
	faultKillNames    faultKind = "kill name server"
	faultRestartNames faultKind = "restart name server"
)

var regrouping = []faultKind{
	faultStopOther, faultStopOther, faultStopOther, faultStopOther, faultStopOther, faultStartOther, faultStartOther, faultStartOther, faultStartOther,
	faultKillNames, faultKillNames, faultRestartNames, faultRestartNames, faultRestartNames, faultRestartNames,
}

// otherGroups are the broker groups of a history besides historyGroup.
type otherGroups struct {
	down map[string]bool // only the schedule uses it

	mu      sync.Mutex // guards the fields below
	names   []string
	outside map[string]*pocketmq.Broker // the latest instances of those outside the Cluster
}

// everyBroker returns the latest instances of all brokers.
func (r *historyRun) everyBroker() []*pocketmq.Broker {
	r.others.mu.Lock()
	defer r.others.mu.Unlock()
	all := slices.Collect(r.cluster.Brokers())
	for _, name := range slices.Sorted(maps.Keys(r.others.outside)) {
		all = append(all, r.others.outside[name])
	}
	return all
}

// brokers returns the members of historyGroup.
func (r *historyRun) brokers() []*pocketmq.Broker {
	return slices.DeleteFunc(slices.Collect(r.cluster.Brokers()), func(b *pocketmq.Broker) bool { return b.Name() != historyGroup })
}

// addOther adds a broker group to the Cluster, or starts one outside it.
func (r *historyRun) addOther(name string, outside bool) (err error) {
	if outside {
		err = r.startOutside(name, r.t.TempDir())
	} else {
		ctx, cancel := context.WithTimeout(r.t.Context(), time.Minute)
		defer cancel()
		err = r.cluster.AddGroup(ctx, pocketmq.BrokerGroup{Name: name, Slaves: int(r.seed % 2)})
	}
	r.others.mu.Lock()
	if err == nil {
		r.others.names = append(r.others.names, name)
	}
	r.others.mu.Unlock()
	return err
}

func (r *historyRun) startOutside(name, dir string) error {
	b, err := pocketmq.NewBroker(pocketmq.BrokerConfig{
		Name: name, Dir: dir, NameServers: r.cluster.NameServerAddrs(), Transport: r.cluster.Transport(), Timings: r.tm, Logger: r.rec.Logger(), MinFreeBytes: -1,
	})
	if err == nil {
		err = b.Start(r.t.Context())
	}
	r.others.mu.Lock()
	if err == nil {
		r.others.outside[name] = b
	}
	r.others.mu.Unlock()
	return err
}

// regroup carries out a step of regrouping, and describes it; "" when there was nothing to do.
func (r *historyRun) regroup(s scheduled) string {
	r.others.mu.Lock()
	name := r.others.names[int(s.duration.Milliseconds())%len(r.others.names)]
	outside, down := r.others.outside[name], r.others.down[name]
	r.others.mu.Unlock()
	var err error
	switch {
	case s.kind == faultKillNames && !r.namesKilled.Load():
		r.state.names, name = false, "0"
		for _, b := range r.everyBroker() {
			if b.Role() == pocketmq.RoleMaster && !r.isRouted(b) {
				r.unrouted.Store(b, time.Now())
			}
		}
		r.namesKilled.Store(true)
		err = r.cluster.KillNameServer(0)
	case s.kind == faultRestartNames && r.namesKilled.Load():
		name = "0"
		r.namesKilled.Store(false)
		err = r.cluster.RestartNameServer(r.t.Context(), 0)
	case s.kind == faultStopOther && !down && outside != nil:
		r.others.down[name], err = true, outside.Close()
	case s.kind == faultStopOther && !down:
		r.others.down[name], err = true, r.cluster.Kill(name, 0)
	case s.kind == faultStartOther && down:
		if err := r.restartOther(name); err != nil { // it reaches no name server
			return fmt.Sprintf("%s %s: %v", s.kind, name, err)
		}
	default:
		return ""
	}
	require.NoError(r.t, err, "%s: %s %s", r.what(), s.kind, name)
	return fmt.Sprintf("%s %s", s.kind, name)
}

func (r *historyRun) restartOther(name string) (err error) {
	r.others.mu.Lock()
	outside := r.others.outside[name]
	r.others.mu.Unlock()
	if outside != nil {
		err = r.startOutside(name, outside.Dir())
	} else {
		err = r.cluster.Restart(r.t.Context(), name, 0)
	}
	r.others.down[name] = err != nil
	return err
}

// mendOthers starts what regroup has stopped.
func (r *historyRun) mendOthers() {
	if r.namesKilled.Swap(false) {
		require.NoError(r.t, r.cluster.RestartNameServer(r.t.Context(), 0), r.what())
	}
	for name, down := range r.others.down {
		if down {
			require.NoError(r.t, r.restartOther(name), r.what())
		}
	}
}

func (r *historyRun) closeOutside() {
	for _, b := range r.others.outside {
		assert.NoError(r.t, b.Close(), r.what())
	}
}

// isRouted reports whether every running name server routes clients to a broker. One that has lost its
// name servers cannot know what it has missed.
func (r *historyRun) isRouted(b *pocketmq.Broker) (routed bool) {
	for i := range r.cluster.NameServerAddrs() {
		if i == 0 && r.namesKilled.Load() {
			continue
		}
		if routed = slices.ContainsFunc(r.cluster.NameServer(i).Status().Brokers, func(l pocketmq.BrokerLive) bool { return l.Addr == b.Addr() && l.ID == 0 }); !routed {
			break
		}
	}
	return routed
}

// mayBeUninformed reports whether a master counted as stopped at a name server that was then killed, and
// has not had to register since.
func (r *historyRun) mayBeUninformed(b *pocketmq.Broker) bool {
	at, ok := r.unrouted.Load(b)
	return ok && time.Since(at.(time.Time)) <= r.tm.BrokerRegister
}

func (r *historyRun) hasRoutes(group string) bool {
	return slices.ContainsFunc(r.everyBroker(), func(b *pocketmq.Broker) bool { return b.Name() == group && r.isRouted(b) })
}

// addGroup adds a broker group, which takes the settings of the consumer groups from the others.
func (o *operator) addGroup() {
	name, outside := fmt.Sprint("broker-", len(o.possible)), o.rnd.IntN(2) == 0
	if len(o.possible) == 5 || !slices.ContainsFunc(o.everyBroker(), func(b *pocketmq.Broker) bool { return b.Name() != historyGroup && o.isRouted(b) }) {
		return
	}
	err := o.addOther(name, outside)
	o.note("add %s, outside: %v: %v", name, outside, err)
	for limit := time.Now().Add(5 * time.Minute); err == nil && !o.hasRoutes(name) && time.Now().Before(limit); { // until then it is not in the cluster
		time.Sleep(100 * time.Millisecond)
	}
	inherited := make(possibleFacts)
	for _, possible := range o.possible {
		for fact := range possible {
			_, kind, _ := strings.Cut(fact, " ")
			if kind, _, _ = strings.Cut(kind, " "); kind == "declares" { // it copies subscriptions in time
				inherited[fact] = append(inherited[fact], noValue)
			}
			if slices.Contains([]string{"retries", "wildcard", "pops", "declares"}, kind) {
				for _, source := range o.possible {
					inherited[fact] = slices.Compact(slices.Sorted(slices.Values(slices.Concat(inherited[fact], source.of(fact)))))
				}
			}
		}
	}
	if err == nil {
		o.possible[name] = inherited
	}
}

// BackUp requires a backup to be complete, or to fail.
func (o *operator) backUp() {
	dir := o.t.TempDir()
	groups, _, err := o.admin.Backup(o.t.Context(), dir, pocketmq.BackupOptions{})
	o.note("back up %v: %v", groups, err)
	if err == nil {
		assert.Subset(o.t, groups, slices.Collect(maps.Keys(o.possible)), "%s: the backup at %v", o.what(), o.now())
	}
	assert.NoError(o.t, os.RemoveAll(dir))
}

func (o *operator) note(format string, args ...any) {
	text := "operator: " + fmt.Sprintf(format, args...)
	o.add(history.Entry{Kind: history.Change, At: o.now(), Text: text})
	o.rec.Op("%s", text)
}
