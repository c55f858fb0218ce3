package lastrun

import (
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"
)

// Network holds the runs on one transport. The zero value is that of an in-memory one. Safe for concurrent use.
type Network struct {
	mu      sync.Mutex // guards the rest, and the runs
	exposed bool
	runs    map[string]*Run // the latest of each directory
}

// Exposed returns the Network of a transport that other processes can reach.
func Exposed() *Network { return &Network{exposed: true} }

// Begin begins the run of a cluster that has locked its directory.
func (n *Network) Begin(dir string) *Run {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.runs == nil {
		n.runs = make(map[string]*Run)
	}
	r := &Run{network: n, began: time.Now().UnixMilli(), survivors: n.runs[dir] != nil}
	r.members, r.groups = make(map[string]member), make(map[string]*claims)
	n.runs[dir] = r
	return r
}

// Expose records that other processes can reach the network. Call it before their first request.
func (n *Network) Expose() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.exposed {
		return
	}
	n.exposed = true
	for _, r := range n.runs {
		for _, m := range r.members {
			m.mark.remove()
		}
	}
}

// Run is one run of a cluster. With a nil Run, any client may outlive its broker.
type Run struct {
	network   *Network
	began     int64
	survivors bool               // an earlier run had the same network, so its clients may still run
	members   map[string]member  // by directory
	groups    map[string]*claims // by broker group
}

type member struct {
	mark  mark
	since int64 // as the run has found it
}

type claims struct{ deliveries, transactions atomic.Bool }

// Join updates the mark in a broker's config directory, and returns what earlier runs have left there.
// Call it at each start of the broker, before it serves.
func (r *Run) Join(group, dir string, log *slog.Logger) (deliveries, transactions Orphans) {
	file := mark{filepath.Join(dir, markName), log}
	if r == nil {
		file.remove()
		return Orphans{}, Orphans{}
	}
	r.network.mu.Lock()
	defer r.network.mu.Unlock()
	since := file.read()
	switch {
	case r.network.exposed:
		file.remove()
	case since == 0, since > r.began: // or the clock was set back
		file.write(r.began)
	}
	m, restarted := r.members[dir]
	if !restarted {
		m = member{file, since}
		r.members[dir] = m
	}
	if r.survivors {
		return Orphans{}, Orphans{}
	}
	if r.groups[group] == nil {
		r.groups[group] = new(claims)
	}
	claimed := r.groups[group]
	return Orphans{m.since, r.began, &claimed.deliveries}, Orphans{m.since, r.began, &claimed.transactions}
}

// End gives up the directories. No broker may join afterwards.
func (r *Run) End() {
	if r == nil {
		return
	}
	r.network.mu.Lock()
	defer r.network.mu.Unlock()
	clear(r.members)
}

// Orphans describes the deliveries or transactions whose clients have ended with an earlier run. The zero
// value has none. Only the first master of a broker group may claim them: a later one also has those of this run.
type Orphans struct {
	since, until int64
	claimed      *atomic.Bool
}

// Unclaimed reports whether Claim has yet to be called in this run and broker group.
func (o Orphans) Unclaimed() bool { return o.claimed != nil && !o.claimed.Load() }

// Claim reports whether this is its first call, and there may be orphans.
func (o Orphans) Claim() bool { return o.claimed != nil && !o.claimed.Swap(true) && o.since != 0 }

// Since returns the time from which all clients have lived in the process, in Unix milliseconds.
func (o Orphans) Since() int64 { return o.since }

// Until returns the start of this run, in Unix milliseconds.
func (o Orphans) Until() int64 { return o.until }
