package metadata

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/registrar"
	"github.com/pocketmq/pocketmq/internal/broker/snapshot"
	"github.com/pocketmq/pocketmq/protocol"
)

// Syncer exchanges commits between a slave and its master over one connection, and gives the slave
// the settings that its log does not. It is not safe for concurrent use. Java: SlaveSynchronize.
type Syncer struct {
	meta        *Metadata
	master      protocol.Handler
	timeout     time.Duration // of each request
	copied      func() error  // called when all tables have been replaced
	hasSettings bool          // the topics and groups were copied over this connection

	// pending waits for the log. A newer snapshot does not replace it, or a slave that always lags
	// slightly would never install one.
	pending *snapshot.Snapshot
	before  Revisions // from before pending was requested
}

// NewSyncer returns a Syncer for a new connection. The master may have changed its settings at its start.
func (m *Metadata) NewSyncer(master protocol.Handler, timeout time.Duration, copied func() error) *Syncer {
	m.Follow()
	return &Syncer{meta: m, master: master, timeout: timeout, copied: copied}
}

// Sync passes the slave's own commits to the master, and reads a snapshot. masterEnd is a position that the
// master's log had before the call. With first the offsets do not wait for the log, and Rewind must follow.
func (s *Syncer) Sync(ctx context.Context, masterEnd int64, first bool) error {
	earlier := errors.Join(s.InstallPending(ctx), s.passCommits(ctx))
	m, stalled := s.meta, s.pending != nil // a log that stalls on a full disk does not bring the settings that would free it
	q := protocol.ReadSnapshotRequest{Settings: stalled || m.Topics.NeedsCopy() || m.Groups.NeedsCopy(), Progress: !stalled}
	before := m.revisions()
	if q.Progress {
		q.Digest = m.Offsets.Digest()
	}
	got, err := snapshot.Fetch(ctx, s.master, q, s.timeout)
	earlier = errors.Join(earlier, m.followMark(got.DurableUntil))
	if got.Offsets != nil && first {
		err = errors.Join(err, m.Offsets.Replace(*got.Offsets, got.Omitted, before.Offsets))
	} else if got.Offsets != nil {
		s.pending, s.before = &got, before
	}
	err = errors.Join(err, m.installSettings(snapshot.Snapshot{Topics: got.Topics, Groups: got.Groups, Position: masterEnd}, before))
	s.hasSettings = s.hasSettings || err == nil
	if m.unregistered.Swap(false) {
		m.warnUnregistered(m.registrar.Register(ctx, registrar.Timeout))
	}
	return errors.Join(earlier, err, s.InstallPending(ctx))
}

// Pending reports whether a snapshot waits for the log.
func (s *Syncer) Pending() bool { return s.pending != nil }

// InstallPending installs the progress of that snapshot if its position is dispatched.
func (s *Syncer) InstallPending(ctx context.Context) error {
	m := s.meta
	got := s.pending
	log := s.meta.storage.Store().Positions()
	if got == nil || got.Position > log.Dispatched {
		return nil
	}
	s.pending = nil
	if got.Position < log.Min-1 { // the log has restarted, and skipped later changes
		return nil
	}
	if now := m.revisions(); now.Topics < got.TopicRevision || now.Groups < got.GroupRevision { // the log lacks a change
		s.hasSettings = false
		m.Follow()
	}
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	if err := m.installProgress(ctx, *got, s.before); err != nil || !s.hasSettings {
		return err
	}
	return s.copied()
}

// passCommits ends after the commits that the slave has now, because consumers may add more.
func (s *Syncer) passCommits(ctx context.Context) error {
	epoch := s.meta.storage.Store().LastEpoch() // read first: offsets are clamped before the epoch grows
	for own := range slices.Chunk(s.meta.Offsets.Own(), protocol.MaxPage) {
		ctx, cancel := context.WithTimeout(ctx, s.timeout)
		_, err := protocol.Call(ctx, s.master, &protocol.GetAllConsumerOffsetRequest{Own: own, Epoch: epoch, OnlyOwn: true})
		cancel()
		if err != nil {
			return fmt.Errorf("pass commits to the master: %w", err)
		}
		s.meta.Offsets.Given(own)
	}
	return nil
}
