package ha

import (
	"errors"
	"fmt"
	"runtime/debug"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

// guardNames describes the guards that mutation tests disable; see docs/internals/failover-safety.md.
func guardNames() map[guard]string {
	return map[guard]string{
		guardAckBound: "an ack beyond what was sent is refused", guardAckEpoch: "an ack under another epoch is refused",
		guardDistinct: "two connections of a replica are one replica", guardUnion: "a leaving member counts until the smaller set is stored",
		guardUnknown: "a request with an unknown outcome counts", guardJoinOrder: "a joiner is required before its target position is read",
		guardSecondMin: "MinInSync is checked again before the response", guardFence: "a replica acknowledges under no epoch below its promise",
		guardPersist: "a promise is durable before it is given", guardReport: "the log is reported after the receiver has stopped",
		guardIncarnation: "messages from an earlier incarnation are ignored", guardClean: "an unclean replica cannot be elected",
		guardResume: "a restart ends mastership", guardMembers: "only members of the set can be elected",
		guardLongest: "the longest log is elected", guardPending: "the old set stays until the candidate confirms",
		guardStored: "the controller stores its state before it announces it", guardAlterEpoch: "a former master changes no set",
		guardSetEpoch: "a set change must name the stored version", guardLease: "the lease is checked just before each response",
		guardLeaseSent: "a lease counts from before its renewal is sent", guardLeaseWait: "no master is elected while a lease may be valid",
		guardRestartWait: "a restarted controller waits for leases", guardConfirmFirst: "a candidate serves only after its confirmation",
		guardRollCall: "a controller without state waits for all replicas to register", guardLife: "a registration counts only for the controller incarnation that requested it",
		guardBehind: "the first master has every record that the others have", guardAdopt: "epochs after a lost state are above all that was promised",
	}
}

// guardScripts test the guards that random runs rarely exercise, or whose absence loses no
// acknowledged record. Each script returns the violation that occurs without its guard.
func guardScripts() map[guard]func(guard) error {
	return map[guard]func(guard) error{
		guardAckEpoch: scriptAckEpoch, guardPersist: scriptPersist, guardReport: scriptReport, guardLongest: scriptLongest,
		guardPending: scriptPending, guardAlterEpoch: scriptAlterEpoch, guardLife: scriptLife,
	}
}

func scriptAckEpoch(g guard) error {
	s := NewInSync(start, InSyncConfig{ID: 1, Epoch: 7, End: 10, Controlled: true, Acks: AckAll, MinInSync: 2})
	s.guards = guardsWithout(g)
	conn, err := s.Connect(start, 2, 102, 10)
	if err != nil {
		return err
	}
	s.Appended(start, 20)
	s.Durable(start, 20)
	s.Sent(conn, 20)
	// An ack for another log, whose last record had the same position.
	if s.Ack(start, conn, 6, 20) == nil && s.Answer(20) == nil {
		return errors.New("an ack of another log counts")
	}
	return nil
}

func scriptPersist(g guard) error {
	stored := ReplicaState{Incarnation: 1, Clean: true}
	r := NewReplica(start, ReplicaConfig{ID: 1}, stored, 4, 9)
	r.guards = guardsWithout(g)
	if out := r.Step(start, Message{Kind: MessagePromise, From: NoReplica, To: 1, Incarnation: 1, Epoch: 5}); out.State != nil {
		stored = *out.State
	}
	r = NewReplica(start, ReplicaConfig{ID: 1}, NextLife(&stored, 2, true), 4, 9)
	r.Step(start, Message{Kind: MessageState, From: NoReplica, To: 1, Epoch: 4, Master: 0, MasterEpoch: 4})
	if role, epoch := r.Role(); role == RoleSlave {
		return fmt.Errorf("it follows a master of epoch %d after it has promised 5", epoch)
	}
	return nil
}

func scriptReport(g guard) error {
	r := NewReplica(start, ReplicaConfig{ID: 1}, ReplicaState{Incarnation: 1}, 4, 9)
	r.guards = guardsWithout(g)
	out := r.Step(start, Message{Kind: MessagePromise, From: NoReplica, To: 1, Incarnation: 1, Epoch: 5})
	if out.Do[0].Do != DoFence {
		return errors.New("it reports its log before it has stopped following")
	}
	return nil
}

// calmWorld returns a simulation with all replicas in sync and no faults.
func calmWorld(g guard) *sim {
	s := newSim(1, simConfig{
		replicas: 3, minInSync: 2, syncAcks: true, guard: g, calm: true, leaseless: true,
		lease: 5 * time.Second, renew: time.Second, maxLag: 15 * time.Second, maxGone: time.Minute,
	})
	s.until(time.Second, func() bool { return s.inSync(3) })
	return s
}

func scriptLongest(g guard) error {
	s := calmWorld(g)
	s.cut[[2]int64{0, 1}] = true
	for range 5 {
		s.write(s.nodes[0], true) // replica 2 has them, replica 1 does not
	}
	s.runFor(100 * time.Millisecond)
	s.kill(s.nodes[0])
	s.until(10*time.Second, func() bool { return s.master() != nil })
	if m := s.master(); m == nil || m.disk.end() != 5 {
		return errors.New("the elected replica does not have the longest log")
	}
	return s.violated
}

func scriptPending(g guard) error {
	s := calmWorld(g)
	s.kill(s.nodes[0])
	s.until(10*time.Second, func() bool { return s.ctl.stored.Pending != NoReplica })
	s.kill(s.nodes[s.ctl.stored.Pending])
	if !s.until(20*time.Second, func() bool { return s.master() != nil }) {
		return errors.New("the elected replica died and was not replaced")
	}
	return s.violated
}

func scriptAlterEpoch(g guard) error {
	s := calmWorld(g)
	// Neither the master nor replica 1 can reach the controller, which elects replica 2.
	s.cut[[2]int64{NoReplica, 0}], s.cut[[2]int64{NoReplica, 1}] = true, true
	s.ctl.output(s.ctl.c.Step(s.ctl.clock(), Message{Kind: MessageDesignate, From: NoReplica, To: NoReplica, ID: 2}))
	s.until(10*time.Second, func() bool { return s.ctl.stored.Pending == 2 })
	// The master is unaware of that, and tries to continue without the unresponsive replica 2.
	m := s.nodes[0]
	s.write(m, true)
	m.in.Stored(m.clock(), []Member{{0, 1}, {1, 2}, {2, 3}}, s.ctl.stored.SetEpoch)
	change := Change{s.ctl.stored.SetEpoch, []Member{{0, 1}, {1, 2}}}
	alter, ok := m.r.Alter(change)
	if !ok {
		return errors.New("the old master has learned of the election")
	}
	if out := s.ctl.c.Step(s.ctl.clock(), alter); out.Send[0].Refusal == "" {
		return errors.New("the former master drops the elected replica from the set, and can acknowledge without it")
	}
	return s.violated
}

func scriptLife(g guard) error {
	c, err := NewController(start, ControllerConfig{Members: []int64{0, 1}, Life: 2}, nil)
	if err != nil {
		return err
	}
	c.guards = guardsWithout(g)
	for id := range int64(2) {
		c.Step(start, Message{Kind: MessageRegister, From: id, To: NoReplica, Incarnation: 1 + id, Life: 1})
	}
	if c.State().Epoch > 0 {
		return errors.New("registrations for an earlier incarnation start an election, although later promises may exist")
	}
	return nil
}

func TestGuardScriptsPassWithAllGuards(t *testing.T) {
	if mutating {
		t.Skip("guards are disabled in this build")
	}
	for g, run := range guardScripts() {
		assert.NoError(t, run(g), guardNames()[g])
	}
}

// TestSimulatorDetectsEachDisabledGuard disables one guard at a time, and prints the table of
// docs/internals/failover-safety.md:
//
//	POCKETMQ_SEEDS=6000 go test -tags mutate ./ha -run TestSimulatorDetectsEachDisabledGuard -v
func TestSimulatorDetectsEachDisabledGuard(t *testing.T) {
	if !mutating {
		t.Skip("needs the build tag mutate")
	}
	defer debug.SetGCPercent(debug.SetGCPercent(1000))
	seeds := simSeeds()
	for g := guardNone + 1; g < guardCount; g++ {
		if *simGuard > 0 && g != guard(*simGuard) {
			continue
		}
		noticed, found := "", 0
		if run := guardScripts()[g]; run != nil { // the script replaces random runs
			if err := run(g); err != nil {
				noticed = "script: " + err.Error()
			}
		}
		for k := 1; k <= len(seeds) && noticed == ""; k++ {
			seed := seeds[k-1]
			run := runSeed
			if g >= guardRollCall { // guards for the first election and for lost state
				run = runUnled
			}
			if s := run(seed, simFor(seed, g)); s.violated != nil {
				found, noticed = k, s.violated.Error()
			}
		}
		if noticed == "" {
			t.Errorf("| %s | not detected in %d seeds |", guardNames()[g], len(seeds))
			continue
		}
		t.Logf("| %s | %d | %s |", guardNames()[g], found, noticed)
	}
}
