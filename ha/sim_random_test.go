package ha

import (
	flags "flag"
	"runtime/debug"
	"testing"
	"time"

	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
)

var simGuard = flags.Int("ha.guard", 0, "the only guard to disable, by number; 0: each")

func simSeeds() []uint64 { return testenv.Seeds(1, 200) }

// simulate fails the test on a violation. The simulator is deterministic, so it is traced only then.
func simulate(t *testing.T, run func(uint64, simConfig) *sim, seed uint64) *sim {
	cfg := simFor(seed, guardNone)
	s := run(seed, cfg)
	if s.violated != nil {
		cfg.trace = testenv.Record(t, seed).Op
		run(seed, cfg)
		t.Fatalf("seed %d: %v", seed, s.violated)
	}
	return s
}

// simFor is the configuration that a seed chooses.
func simFor(seed uint64, g guard) simConfig {
	return simConfig{
		replicas: 3 + int(seed%3), minInSync: 2, syncAcks: seed/3%2 == 0, leaseless: seed/6%2 == 0, guard: g,
		lease: time.Second, renew: 200 * time.Millisecond, maxLag: 600 * time.Millisecond, maxGone: 100 * time.Millisecond,
	}
}

// runSeed is one random run: some seconds of faults, then none. A master must then be elected, and
// all replicas must get in sync.
func runSeed(seed uint64, cfg simConfig) *sim {
	s := newSim(seed, cfg)
	s.at(0, nil, -1, s.senders)
	s.at(600*ms, nil, -1, s.trouble)
	s.runFor(time.Duration(4+s.rng.IntN(6)) * time.Second)
	if s.violated != nil {
		return s
	}
	s.calmDown()
	if s.violated != nil || !s.electable() {
		return s
	}
	// Liveness, once all links are healed and all nodes are up.
	within := cfg.lease + 2*cfg.renew
	if !s.until(within, func() bool { return s.master() != nil }) && s.electable() {
		s.fail("P: there is no master %v after the faults ended", within)
		return s
	}
	from := s.now
	settled := func() bool {
		m := s.master()
		if m == nil || s.lastOK <= from {
			return false
		}
		if set, _ := m.in.Set(); len(set) != len(s.nodes) {
			return false
		}
		return true
	}
	if !s.until(3*cfg.lease, settled) && s.electable() {
		s.fail("P: not all replicas are in sync %v after the faults ended", 3*cfg.lease)
	}
	return s
}

func (s *sim) calmDown() {
	s.trace("quiet")
	s.quiet = true
	clear(s.cut)
	s.ctl.failNext, s.ctl.crashes = false, false
	if !s.ctl.up {
		s.startController()
	}
	s.resume(s.ctl)
	for _, n := range s.nodes {
		n.slow = 0
		if !n.up {
			s.start(n)
		}
		s.resume(n)
	}
}

// senders write to every node that claims to be master.
func (s *sim) senders() {
	n := s.nodes[s.rng.IntN(len(s.nodes))]
	for k := 0; n.in == nil && k < len(s.nodes); k++ {
		n = s.nodes[(int(n.id)+1)%len(s.nodes)]
	}
	for range 1 + s.rng.IntN(3) {
		s.write(n, s.rng.IntN(5) > 0)
	}
	s.at(int64(5+s.rng.IntN(40))*ms, nil, -1, s.senders)
}

// trouble injects one fault and schedules the next.
func (s *sim) trouble() {
	if s.quiet {
		return
	}
	n := s.nodes[s.rng.IntN(len(s.nodes))]
	if m := s.master(); m != nil && s.rng.IntN(3) == 0 {
		n = m
	}
	later := func(limit int, do func()) { s.at(int64(s.rng.IntN(limit))*ms, nil, -1, do) }
	restart := func(limit int) {
		later(limit, func() {
			if !n.up {
				s.start(n)
			}
		})
	}
	kind := s.rng.IntN(27)
	if kind == 7 && s.cfg.unled && len(s.served) == 0 {
		kind = 0 // a record with one copy is lost with its disk, with or without elections
	}
	switch kind {
	case 0, 1, 2:
		s.kill(n)
		restart(1500)
	case 3, 4:
		s.powerOff(n)
		restart(1500)
	case 5:
		s.kill(n)
		restart(20)
	case 6:
		s.powerOff(n)
		restart(20)
	case 7:
		s.wipe(n)
		restart(500)
	case 8, 9:
		s.pause(n)
		later(2500, func() { s.resume(n) })
	case 10, 11, 12, 13:
		s.cutRandomly(n, later)
	case 14:
		s.kill(s.ctl)
		later(800, func() {
			if !s.ctl.up {
				s.startController()
			}
		})
	case 15:
		s.kill(s.ctl)
		s.startController()
	case 16:
		s.ctl.failNext = true
	case 17:
		s.ctl.crashes = true
		later(1500, func() {
			if !s.ctl.up {
				s.startController()
			}
		})
	case 18:
		n.slow = int64(s.rng.IntN(400)) * ms
		later(2000, func() { n.slow = 0 })
	case 19:
		s.pause(s.ctl)
		later(1500, func() { s.resume(s.ctl) })
	case 20:
		s.designate(n.id, false)
	case 25, 26:
		// An unclean election cannot stop acknowledgements that ignore the lease.
		if !s.cfg.leaseless {
			if epoch := s.designate(n.id, true); epoch > 0 && s.rng.IntN(2) == 0 {
				later(600, func() { s.withdraw(n.id, epoch) })
			}
		}
	case 22, 23:
		// The master cannot reach the controller, and an operator requests another master.
		if m := s.master(); m != nil {
			s.cut[[2]int64{NoReplica, m.id}] = true
			s.trace("cut %v", [2]int64{NoReplica, m.id})
			later(2500, func() { delete(s.cut, [2]int64{NoReplica, m.id}) })
			later(300, func() {
				s.designate(n.id, false)
			})
		}
	case 24:
		// A slave that sends a false ack.
		if m := s.master(); m != nil && m.out[n.id] != nil {
			lie := m.disk.end() + int64(s.rng.IntN(40)) - 5
			s.trace("node %d claims to have %d of %d", n.id, lie, m.disk.end())
			if lie > m.disk.end() {
				m.acked(n.id, m.out[n.id].conn, m.epoch, lie)
			}
		}
	case 21:
		if n.up && !n.paused {
			s.trace("node %d resigns", n.id)
			n.ready(n.r.Resign(n.clock()))
		}
	}
	s.at(int64(20+s.rng.IntN(700))*ms, nil, -1, s.trouble)
}

// cutRandomly partitions a node for a while, in one direction or both.
func (s *sim) cutRandomly(n *simNode, later func(int, func())) {
	kind := s.rng.IntN(4)
	var gone [][2]int64
	cut := func(from, to int64) {
		if from != to {
			gone = append(gone, [2]int64{from, to})
			s.cut[[2]int64{from, to}] = true
		}
	}
	other := s.nodes[s.rng.IntN(len(s.nodes))].id
	switch kind {
	case 0:
		cut(n.id, other)
	case 1:
		cut(n.id, NoReplica)
		cut(NoReplica, n.id)
	case 2:
		if s.rng.IntN(2) == 0 {
			cut(n.id, NoReplica)
		} else {
			cut(NoReplica, n.id)
		}
	case 3:
		for _, m := range s.nodes {
			cut(n.id, m.id)
			cut(m.id, n.id)
		}
	}
	s.trace("cut %v", gone)
	later(3000, func() {
		for _, l := range gone {
			delete(s.cut, l)
		}
		s.trace("healed %v", gone)
	})
}

func TestSimulatorFindsNoViolation(t *testing.T) {
	if mutating {
		t.Skip("guards are disabled in this build")
	}
	defer debug.SetGCPercent(debug.SetGCPercent(1000)) // simulations are small and short-lived
	var oks, alone, unknown, elections, unclean, stuck int
	seeds := simSeeds()
	for _, seed := range seeds {
		s := simulate(t, runSeed, seed)
		oks, alone, unknown, elections = oks+s.oks, alone+s.oksAsync, unknown+s.unknown, elections+s.elections
		unclean += len(s.lossEpochs)
		if !s.electable() {
			stuck++
		}
	}
	t.Logf("%d seeds: %d acknowledged, %d alone, %d unknown, %d elections, %d of them unclean; %d ended with no clean replica in the set", len(seeds), oks, alone, unknown, elections, unclean, stuck)
}
