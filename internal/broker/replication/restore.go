package replication

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/broker/snapshot"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// Without failover, broker 0 is the master however much it has lost. So before it begins an
// epoch it copies what it lacks from the slave with the latest log. If that is impossible,
// the slave keeps its confirmed records and refuses to follow.

// Whether such a master takes the whole log of a slave, and not only a lost tail.
const (
	noCopy   = iota
	mayCopy  // its directory is empty or a backup. It knows of no slave with a log, and takes writes
	mustCopy // it knows of one, and takes no writes until it has that log
)

func (r *Replica) awaitsLog() bool { return r.logCopy.Load() == mustCopy }

// restoreFromSlaves completes the log and the offsets. asked is false if too few slaves responded.
// It calls before ahead of each change of the log. Appends are then refused until an epoch begins.
func (r *Replica) restoreFromSlaves(ctx context.Context, before func()) (asked bool, _ error) {
	first, end := replicaLog{r}.Bounds()
	peers, absent := r.dialPeers(ctx, protocol.ReadReplicaRequest{From: end, Beginning: end < first})
	defer closePeers(peers)
	// Waiting is pointless if the transport cannot carry the request.
	asked = r.enoughSlaves(peers) || errors.Is(absent, protocol.ErrNotSupported)
	if !asked || len(peers) == 0 {
		return asked, nil
	}
	return true, r.restoreFrom(ctx, peers, end, before)
}

// restoreFrom copies what follows end, and any lost tables, from the first peer. It then takes the commits of all.
func (r *Replica) restoreFrom(ctx context.Context, peers []peer, end int64, before func()) error {
	p := peers[0]
	tables := r.state.saved.Load().LostTables
	whole := r.logCopy.Load() != noCopy
	if p.log.Promised == 0 {
		return nil // it has never followed a master
	}
	if whole && r.staticRun.Load() == runNotBegun { // a part of the log must not pass for the whole, at the next attempt or start
		r.logCopy.Store(mustCopy)
		if err := r.state.update(func(next *savedState) bool {
			next.Restoring = true
			return true
		}); err != nil {
			return err
		}
	}
	promises, latest := localEpochs{r.state}, slices.MaxFunc(peers, func(a, b peer) int { return cmp.Compare(a.log.Promised, b.log.Promised) })
	if err := promises.Promise(ctx, max(latest.log.Promised, promises.Highest())); err != nil { // the next epoch must exceed theirs
		return err
	}
	if r.storage.ReadOnly() && r.coversCorruption(ctx, peers, end) {
		before()
		if err := r.cutCorruption(ctx, end); err != nil {
			return fmt.Errorf("remove the corrupt end of the log: %w", err)
		}
	}
	r.state.fromBackup = r.state.fromBackup && p.log.End < end // a backup's tables stay only beside a shorter log
	// Asynchronous replication promises no more than the master had synced.
	needsTail := r.cfg.Sync || r.state.truncated || whole || p.log.Confirmed > end
	if p.log.End > end && !r.storage.ReadOnly() && needsTail {
		before()
		r.store().AwaitEpoch()
		r.store().AddPauses(p.log.Pauses)
		switch extended, err := r.copyLog(ctx, p, end); {
		case err != nil:
			return fmt.Errorf("restore the log from the slave at %s: %w", p.addr, err)
		case !extended && r.awaitsLog():
			return fmt.Errorf("%w; the log at %s does not continue its own: to keep that log, empty the master's directory", errAwaitsLog, p.addr)
		case !extended:
			return nil
		case r.state.tailLost && !whole: // the tables are intact, but the offsets were lowered
			tables |= metadata.OffsetTable &^ metadata.TableSet(p.log.LostTables)
		default:
			tables = metadata.AllTables
		}
		r.meta.ClampOffsets() // a corrupt log has kept those beyond its end
		r.env.Log.Warn("log restored from a slave", "addr", p.addr, "from", end, "to", r.storage.Written())
	} else if whole && !r.state.fromBackup {
		tables = metadata.AllTables
	}
	if tables != 0 || r.storage.Written() != end {
		if err := errors.Join(r.restoreTables(ctx, peers, tables, whole && !r.state.fromBackup), r.meta.InferTopicsAfter(end)); err != nil {
			return err
		}
	}
	r.takeCommits(ctx, peers)
	return nil
}

// takeCommits merges the offsets that slaves accepted while the master was down, so that it
// serves no older ones. A failure only delays that until the slave's next sync.
func (r *Replica) takeCommits(ctx context.Context, peers []peer) {
	if err := node.Each(peers, func(p peer) error {
		resp, err := snapshot.Fetch(ctx, p.conn, protocol.ReadSnapshotRequest{Own: true}, probeTimeout)
		if err != nil {
			return fmt.Errorf("slave at %s: %w", p.addr, err)
		}
		return r.meta.MergeOffsets(resp.Own, p.log.LastEpoch)
	}); err != nil && !r.stopping() {
		r.env.Log.Warn("commits at a slave not taken over until its next sync: their messages may be redelivered", "err", err)
	}
}

// coversCorruption reports whether the first peer can replace all that follows end in a log that
// was opened read-only. It reads the whole copy, because the master is about to give up its own.
func (r *Replica) coversCorruption(ctx context.Context, peers []peer, end int64) bool {
	p := peers[0]
	var short interface{ FormerEnd() int64 }
	hasAcknowledged := r.cfg.Sync && r.cfg.InSyncReplicas > 1 && r.cfg.GroupSize > 0 && len(peers) > r.cfg.GroupSize-r.cfg.InSyncReplicas
	if !errors.As(r.store().Err(), &short) || p.log.End <= end || p.log.End < short.FormerEnd() && !hasAcknowledged {
		return false
	}
	if first, _ := (replicaLog{r}).Bounds(); end >= first && !r.endsLike(p, end) {
		return false
	}
	return r.hasIntact(ctx, p, end+1, p.log.End)
}

// hasIntact reports whether the peer can read all its records in a range of positions.
func (r *Replica) hasIntact(ctx context.Context, p peer, from, last int64) bool {
	for from <= last {
		got, err := r.readPeer(ctx, p, from)
		if err != nil || len(got.Records) == 0 || slices.ContainsFunc(got.Records[:min(int64(len(got.Records)), last-from+1)], store.IsLostEntry) {
			return false
		}
		from += int64(len(got.Records))
	}
	return true
}

// cutCorruption truncates a read-only log after end. It first records a lost tail, so that a
// crash before the copy is complete does not pass for a whole log.
func (r *Replica) cutCorruption(ctx context.Context, end int64) error {
	if err := r.state.loseTail(); err != nil {
		return err
	}
	return r.storage.Reopen(ctx, func(cfg *store.Config) error {
		_, err := store.CutEnd(*cfg, end)
		return err
	})
}

// endsLike reports whether the peer's response begins with this log's record at end.
func (r *Replica) endsLike(p peer, end int64) bool {
	own, err := replicaLog{r}.Read(end, 1)
	return err == nil && len(p.log.Records) > 0 && own.Epoch == p.log.Epoch && bytes.Equal(own.Records[0], p.log.Records[0])
}

func (r *Replica) readPeer(ctx context.Context, p peer, from int64) (*protocol.ReadReplicaResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, r.cfg.Housekeeping)
	defer cancel()
	return protocol.Call(ctx, p.conn, &protocol.ReadReplicaRequest{From: from})
}

// mustAsk reports whether slaves may hold acknowledged records that the master has lost.
func (r *Replica) mustAsk() bool { return r.state.tailLost && r.cfg.Sync && r.cfg.InSyncReplicas > 1 }

// enoughSlaves reports whether peers are sure to include one with what the master must restore.
func (r *Replica) enoughSlaves(peers []peer) bool {
	needed := 1
	if r.mustAsk() || r.awaitsLog() && r.cfg.Sync {
		needed = max(1, r.cfg.GroupSize-r.cfg.InSyncReplicas+1)
	}
	for _, p := range peers {
		if p.log.Promised > 0 || !r.awaitsLog() { // else its directory is new too
			needed--
		}
	}
	return needed <= 0 || r.allOthers(len(peers))
}

// copyLog appends the peer's records after end. It returns false if the logs diverge.
func (r *Replica) copyLog(ctx context.Context, p peer, end int64) (bool, error) {
	log := replicaLog{r}
	switch first, now := log.Bounds(); {
	case now != end:
		return false, nil // a send came first
	case end < first && (p.log.First != first || r.lastEpoch() > 0):
		if err := log.Begin(ctx, p.log.First, p.log.Beginning); err != nil {
			return false, err
		}
	case end >= first:
		if _, err := log.Read(end, 1); err != nil || !r.endsLike(p, end) {
			return false, err
		}
		if r.lastEpoch() > p.log.Epoch { // an earlier start began an epoch and wrote nothing
			if err := log.Cut(ctx, end); err != nil {
				return false, err
			}
		}
	}
	r.store().AwaitEpoch() // again, if the store was reopened
	for r.storage.Written() < p.log.End {
		from := r.storage.Written() + 1
		got, err := r.readPeer(ctx, p, from)
		if err == nil {
			err = r.store().Replicate(ctx, store.LogBatch{First: from, Epoch: got.Epoch, Records: got.Records})
		}
		if err != nil {
			return false, err
		}
	}
	return true, r.store().Sync(ctx)
}

// AwaitsTables returns a wire error while the broker has lost one of the tables, and another replica may have it.
func (r *Replica) AwaitsTables(tables metadata.TableSet) error {
	if r.state.saved.Load().LostTables&tables == 0 || r.Standalone() || r.noTableSource.Load() {
		return nil
	}
	return protocol.Errorf(protocol.ServiceNotAvailable,
		"%s has lost metadata, which another replica must supply: start them all, each with an empty directory if its own is lost", r.env.Node())
}

// RestoreTables fetches the tables that a master has lost. It precedes each export of a table, with which a
// slave would replace its intact copy. If the slaves are stopped, it fails only for the needed ones.
func (r *Replica) RestoreTables(ctx context.Context, needed metadata.TableSet) error {
	if r.state.saved.Load().LostTables == 0 || !r.Role().Master || r.Standalone() {
		return nil
	}
	if err := r.restoring.LockContext(ctx); err != nil {
		return err
	}
	defer r.restoring.Unlock()
	peers, absent := r.dialPeers(ctx, protocol.ReadReplicaRequest{})
	defer closePeers(peers)
	switch lost := r.state.saved.Load().LostTables; {
	case lost != 0 && len(peers) > 0:
		return cmp.Or(r.restoreTables(ctx, peers, lost, false), r.AwaitsTables(needed))
	case errors.Is(absent, protocol.ErrNotSupported):
		r.noTableSource.Store(true)
	case lost != 0 && absent != nil:
		return protocol.Errorf(protocol.ServiceNotAvailable, "%s has lost metadata and cannot fetch it from a slave: %v", r.env.Node(), absent)
	}
	return r.AwaitsTables(needed)
}

// awaitTables gives the slaves of a newly elected master LeaseRenew to register, so that
// clients do not see the master without the tables that it has lost.
func (r *Replica) awaitTables(ctx context.Context) {
	for end := time.Now().Add(r.cfg.LeaseRenew); r.Role().Master; {
		_ = r.RestoreTables(ctx, 0) // a slave's sync repeats it and reports the error
		if r.state.saved.Load().LostTables == 0 || !time.Now().Before(end) || node.Sleep(ctx, firstRetry) != nil {
			return
		}
	}
}

// restoreTables takes each table from the first peer that has it, and the offsets last, because they need their topics.
// A master that has waited for a log has no changes of its own, and takes all tables unmerged if it can.
// A table that no peer has stays lost until all replicas have responded, and then gets what the first has left.
func (r *Replica) restoreTables(ctx context.Context, peers []peer, lost metadata.TableSet, delays bool) error {
	r.noTableSource.Store(false)
	err := r.state.setLost(lost, 0)
	if p := peers[0]; err == nil && r.awaitsLog() && p.log.LostTables == 0 && p.log.End >= r.storage.Written() {
		if err = r.copyTable(ctx, p, metadata.AllTables, false); errors.Is(err, protocol.ErrStaleVersion) { // not synced in the last epoch
			err = nil
		}
	}
	for table := metadata.TopicTable; table <= metadata.OffsetTable && err == nil; table <<= 1 {
		source := slices.IndexFunc(peers, func(p peer) bool { return metadata.TableSet(p.log.LostTables)&table == 0 })
		switch {
		case r.state.saved.Load().LostTables&table == 0:
			continue
		case source < 0 && !r.allOthers(len(peers)):
			return nil
		case source < 0:
			r.env.Log.Warn("no replica has the lost metadata: check the retention of topics, the consumer groups, their subscriptions and offsets",
				risk.Unprotected())
		}
		err = r.copyTable(ctx, peers[max(source, 0)], table, delays)
	}
	return err
}

func (r *Replica) copyTable(ctx context.Context, p peer, lost metadata.TableSet, delays bool) error {
	q := protocol.ReadSnapshotRequest{Settings: lost&metadata.SettingTables != 0, Progress: lost&metadata.OffsetTable != 0}
	tables, err := snapshot.Fetch(ctx, p.conn, q, r.cfg.Housekeeping)
	ctx, cancel := context.WithTimeout(ctx, r.cfg.FlushTimeout)
	defer cancel()
	if err == nil && lost == metadata.AllTables {
		err = r.meta.Adopt(ctx, tables)
	} else if err == nil {
		err = r.meta.Restore(lost, r.state.saved.Load().Loaded, tables, p.log)
	}
	if err == nil && delays {
		err = r.meta.InstallDelays(ctx, tables)
	}
	if err != nil {
		return fmt.Errorf("restore metadata from the slave at %s: %w", p.addr, err)
	}
	r.env.Log.Info("metadata restored from a slave", "addr", p.addr)
	if lost&metadata.TopicTable != 0 && r.Role().Master {
		r.registrar.ResetVersions(r.env.Tasks.Context())
		r.meta.RegisterTopics()
		r.hooks.Recheck()
	}
	return r.state.setLost(0, lost)
}
