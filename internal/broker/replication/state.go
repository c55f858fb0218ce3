package replication

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/pocketmq/pocketmq/ha"
	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/concurrency/slowlock"
	"github.com/pocketmq/pocketmq/internal/disk/statefile"
	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

const stateName = "replication.json"

// State is the replication state that a broker keeps across restarts.
type State struct {
	file        *statefile.File
	log         *slog.Logger
	newLog      bool           // the directory held no log at this start
	fromBackup  bool           // it holds a backup on which no master has begun a run, and no slave's tables are newer
	tailLost    bool           // a master without failover may have lost acknowledged records before this start
	truncated   bool           // it has truncated a corrupt log, to restore the rest from a slave
	topicsLost  bool           // the topic table was missing or corrupt at this start
	confirmed   node.HighWater // current value of savedState.Confirmed
	preElection atomic.Int64   // current value of savedState.PreElection

	turn  slowlock.Mutex             // serialises saves; guards incarnationUnsaved, restorePending and stores to saved
	saved atomic.Pointer[savedState] // immutable
	// incarnationUnsaved means that a full disk has kept the current incarnation from being saved.
	incarnationUnsaved bool
	// restorePending means that tailLost has not been acted on, so its evidence must stay.
	restorePending bool
}

// savedState is the content of config/replication.json.
type savedState struct {
	// Epoch is the highest epoch seen without failover.
	Epoch int64 `json:"epoch,omitempty"`
	// Confirmed is a position below which the log must not be truncated.
	Confirmed int64 `json:"confirmed,omitempty"`
	// PreElection is where the log ended when failover was enabled, and 0 once an
	// elected master has confirmed the log. Records up to it may be truncated even
	// if they were dispatched.
	PreElection int64 `json:"unled,omitempty"`
	// DropsApplied is a position up to which the log's topic deletions had been applied to
	// the metadata when an earlier release stopped, or when failover was enabled.
	DropsApplied int64 `json:"dropsApplied,omitempty"`

	// Tables have had a file. LostTables have lost it, or their latest version, and have
	// not been restored from a replica. Loaded has the revisions that remained after the loss.
	Tables     metadata.TableSet  `json:"tables,omitempty"`
	LostTables metadata.TableSet  `json:"lostTables,omitempty"`
	Loaded     metadata.Revisions `json:"loadedRevisions,omitzero"`
	// Restoring says that a master without failover has found a slave's log to copy. It means mustCopy at the next start.
	Restoring bool `json:"restoring,omitempty"`

	Failover *ha.ReplicaState `json:"failover,omitempty"` // nil without failover
	// Boot is the machine's boot ID. After a reboot, unsynced writes may be lost.
	Boot   string `json:"boot,omitempty"`
	Closed bool   `json:"closed,omitempty"` // the last incarnation closed cleanly
	Synced bool   `json:"synced,omitempty"` // it synced before acknowledging
	// Static says that Boot, Closed and Synced describe a master without failover.
	Static bool `json:"static,omitempty"`
	// Consumed says that no unconsumed message was left. It holds only with Closed.
	Consumed bool `json:"consumed,omitempty"`
}

// logIntact reports whether the last run's log still has all that it acknowledged.
func (s *savedState) logIntact() bool { return s.Closed || s.Synced || s.Boot == bootID }

// tracksRuns reports whether the state records how each run ends.
func (s *savedState) tracksRuns() bool { return s.Failover != nil || s.Static }

// LoadState reads the state from a broker's data directory. Call it before the
// store is opened, which creates the log.
func LoadState(dir string, noSync bool, disk *vfs.FS, log *slog.Logger) (*State, error) {
	_, err := os.Stat(filepath.Join(dir, "commitlog"))
	path := filepath.Join(dir, "config", stateName)
	s := &State{file: statefile.Options{File: path, NoSync: noSync, Disk: disk}.Open(), log: log, newLog: os.IsNotExist(err), turn: slowlock.New()}
	saved, err := s.load()
	if err != nil {
		return nil, err
	}
	if err := s.file.Damaged(); err != nil {
		log.Warn("replication state restored from the backup", "err", err)
	}
	s.saved.Store(saved)
	s.tailLost = saved.Static && saved.Failover == nil && !saved.logIntact()
	s.restorePending = s.tailLost
	s.fromBackup = !saved.tracksRuns() && saved.Epoch == 0 && saved.Confirmed > 0 && !saved.Restoring // see BackupFiles
	s.confirmed.Store(saved.Confirmed)
	s.preElection.Store(saved.PreElection)
	return s, nil
}

func (s *State) load() (*savedState, error) {
	saved := new(savedState)
	if err := statefile.LoadJSON(s.file, saved, "restore it from a copy"); err != nil {
		return nil, fmt.Errorf("replication: %w", err)
	}
	return saved, nil
}

// CheckMode refuses to turn failover off after an election. Broker 0 would become
// master, and the others would truncate whatever it lacks.
func (s *State) CheckMode(failover bool) error {
	if f := s.saved.Load().Failover; !failover && f != nil && f.Seen > 0 {
		return fmt.Errorf("cannot start without Failover: its broker group has elected masters, up to epoch %d, "+
			"and broker 0 would become master even if it lacks acknowledged messages; "+
			"set BrokerConfig.Failover (pocketmq serve -failover) again, or start with a backup or an empty directory: %w", f.Seen, protocol.ErrNotMaster)
	}
	return nil
}

// MarkClosed records a clean shutdown, after the store has synced everything. An
// incarnation that was never saved leaves the previous one's record unchanged.
func (s *State) MarkClosed(consumed bool) error {
	return s.update(func(next *savedState) bool {
		next.Closed = true
		next.Consumed = consumed
		return next.tracksRuns() && !s.incarnationUnsaved && !s.restorePending
	})
}

// LeftConsumed reports whether the directories of a stopped broker group are known to hold no unconsumed
// message. A member with the longest log decides, unless one that could be master has crashed. It writes nothing.
func LeftConsumed(dirs []string) bool {
	longest, consumedTo := int64(0), int64(-1)
	for _, dir := range dirs {
		s := State{file: statefile.New(filepath.Join(dir, "config", stateName), true)}
		saved, err := s.load()
		unknown := err != nil || s.file.Damaged() != nil || saved.tracksRuns() && !saved.Closed
		if unknown {
			return false
		}
		if !saved.tracksRuns() { // a slave without failover only has copies
			continue
		}
		longest = max(longest, saved.Confirmed)
		if saved.Consumed {
			consumedTo = max(consumedTo, saved.Confirmed)
		}
	}
	return consumedTo == longest
}

// MarkPowerLost simulates a reboot by erasing the boot ID in the file. It saves nothing else that
// the stopped broker knew, and ignores disk faults.
func (s *State) MarkPowerLost() error {
	s.file.On(nil)
	saved, err := s.load()
	if err != nil || !saved.tracksRuns() {
		return err
	}
	saved.Boot = ""
	return s.update(func(next *savedState) bool {
		*next = *saved
		return true
	})
}

// NoteTables compares the files of the tables with those that there were. The next save
// records the result.
func (s *State) NoteTables(saved, damaged metadata.TableSet, loaded metadata.Revisions) {
	next, intact := *s.saved.Load(), saved&^damaged
	missing := next.Tables &^ intact &^ damaged
	if next == (savedState{}) && intact|damaged == 0 && !s.newLog { // this state was lost with them
		missing = metadata.AllTables
	}
	if missing != 0 {
		s.log.Warn("metadata files are missing: unless a slave has them, check the retention of topics, the consumer groups and their subscriptions",
			risk.Unprotected())
	}
	if next.LostTables != 0 { // the files have had guesses since
		loaded.Topics, loaded.Groups = min(loaded.Topics, next.Loaded.Topics), min(loaded.Groups, next.Loaded.Groups)
	}
	next.LostTables, next.Loaded = next.LostTables|missing|damaged, loaded
	s.topicsLost = intact&metadata.TopicTable == 0
	s.saved.Store(&next)
}

// setLost durably adds tables to the lost ones, and removes others.
func (s *State) setLost(lost, restored metadata.TableSet) error {
	return s.update(func(next *savedState) bool {
		old := next.LostTables
		next.LostTables = (old | lost) &^ restored
		return next.LostTables != old
	})
}

// loseTail durably records that a master without failover is about to lose records.
func (s *State) loseTail() error {
	return s.update(func(next *savedState) bool {
		s.tailLost = true
		s.restorePending = true
		s.truncated = true
		next.Static = true
		next.Boot = ""
		next.Closed = false
		next.Synced = false
		return true
	})
}

// beginStaticRun records the start of a master without failover. It erases the evidence of a
// lost tail, so that must have been acted on.
func (s *State) beginStaticRun(syncs bool) error {
	return s.update(func(next *savedState) bool {
		s.restorePending, next.Restoring = false, false
		next.Static = true
		next.Boot = bootID
		next.Closed = false
		next.Synced = syncs
		return true
	})
}

// nextIncarnation begins an incarnation over a log that ends at end. syncs says
// whether it will sync before acknowledging. On a full disk it sets incarnationUnsaved and
// cannot take part in elections until saveElection succeeds.
func (s *State) nextIncarnation(syncs bool, end int64) (_ ha.ReplicaState, stored bool, _ error) {
	s.turn.Lock()
	defer s.turn.Unlock()
	s.restorePending = false
	next := *s.saved.Load()
	election := ha.NextLife(next.Failover, newIncarnation(), next.logIntact() && !s.newLog)
	if next.Failover == nil || next.Failover.Seen == 0 {
		next.PreElection, next.DropsApplied = end, end
	}
	next.Failover = &election
	next.Boot = bootID
	next.Closed = false
	next.Synced = syncs
	next.Confirmed = min(next.Confirmed, end)
	next.PreElection = min(next.PreElection, end)
	next.DropsApplied = min(next.DropsApplied, end)
	s.confirmed.Store(next.Confirmed)
	s.preElection.Store(next.PreElection)
	err := s.saveLocked(next)
	if store.IsDiskFull(err) && !s.newLog { // a new log must not pass for the old one at the next start
		s.saved.Store(&next)
		s.incarnationUnsaved = true
		return election, false, nil
	}
	return election, err == nil, err
}

func newIncarnation() int64 { return 1 + rand.Int64N(1<<62) }

func (s *State) incarnation() int64 { return s.saved.Load().Failover.Incarnation }

// markElected records that the log now belongs to an elected master.
func (s *State) markElected() { s.preElection.Store(0) }

func (s *State) saveElection(election ha.ReplicaState) error {
	return s.update(func(next *savedState) bool {
		next.Failover = &election
		return true
	})
}

// persist raises the confirmed position to dispatched and saves it. dispatched is
// read under the turn, so a stale value cannot undo lowerConfirmed.
func (s *State) persist(dispatched func() int64, tables metadata.TableSet) error {
	return s.update(func(next *savedState) bool {
		s.confirmed.Raise(dispatched())
		old := *next
		next.Confirmed, next.PreElection = s.confirmed.Load(), s.preElection.Load()
		next.Tables |= tables
		return *next != old
	})
}

// lowerConfirmed durably limits the saved positions, for a truncation.
func (s *State) lowerConfirmed(limit int64) error {
	return s.update(func(next *savedState) bool {
		old := *next
		next.Confirmed, next.DropsApplied = min(s.confirmed.Load(), limit), min(next.DropsApplied, limit)
		s.confirmed.Store(next.Confirmed)
		return *next != old
	})
}

// update passes change a copy of the state, and saves it if change returns true.
func (s *State) update(change func(next *savedState) bool) error {
	s.turn.Lock()
	defer s.turn.Unlock()
	if next := *s.saved.Load(); change(&next) {
		return s.saveLocked(next)
	}
	return nil
}

func (s *State) saveLocked(next savedState) error {
	data, err := json.Marshal(next)
	if err == nil {
		err = s.file.Save(data)
	}
	if err != nil {
		return fmt.Errorf("replication: %w", err)
	}
	s.saved.Store(&next)
	s.incarnationUnsaved = false
	return nil
}
