package metadata

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/pocketmq/pocketmq/internal/broker/registrar"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

// Syncer copies a master's metadata to a slave over one connection. It is not safe
// for concurrent use. Java: SlaveSynchronize.
type Syncer struct {
	meta   *Metadata
	master protocol.Handler

	// Fetched tables that wait for the log; nil = none. Newer ones do not replace
	// them, or a slave that always lags slightly would never import any.
	offsets *protocol.GetAllConsumerOffsetResponse
	delays  *protocol.GetAllDelayOffsetResponse
}

// NewSyncer returns a Syncer that copies from master.
func (m *Metadata) NewSyncer(master protocol.Handler) *Syncer {
	return &Syncer{meta: m, master: master}
}

// Sync imports topics and groups, hands the slave's own commits to the master, and
// imports offsets and delay progress if the log has reached them. masterEnd is a
// position that the master's log had before the call. A failed table does not stop
// the others.
func (s *Syncer) Sync(ctx context.Context, masterEnd int64) error {
	return errors.Join(s.ApplyPending(ctx), s.SyncSettings(ctx, masterEnd), s.fetchOffsets(ctx), s.fetchDelays(ctx), s.ApplyPending(ctx))
}

// SyncSettings is the part of Sync that imports topics and groups.
func (s *Syncer) SyncSettings(ctx context.Context, masterEnd int64) error {
	return errors.Join(s.meta.ApplyUnsaved(), s.syncTopics(ctx, masterEnd), s.syncGroups(ctx))
}

// Pending reports whether a fetched table waits for the log.
func (s *Syncer) Pending() bool { return s.offsets != nil || s.delays != nil }

// ApplyPending imports the waiting tables whose position is dispatched.
func (s *Syncer) ApplyPending(ctx context.Context) (err error) {
	m := s.meta
	end := m.storage.Store().Positions().Dispatched
	if s.offsets != nil && s.offsets.Position <= end {
		err = m.Offsets.Replace(s.offsets.OffsetTable)
		s.offsets = nil
		m.env.Watch.Changed(node.Everything)
	}
	if s.delays != nil && s.delays.Position <= end {
		// The delivered copies must be durable before the progress is.
		if syncErr := m.storage.Store().Sync(ctx); syncErr != nil {
			return errors.Join(err, fmt.Errorf("delay offsets: not copied, because the messages delivered before are not durable: %w", syncErr))
		}
		err = errors.Join(err, m.Delays.Replace(s.delays.DelayProgress))
		s.delays = nil
	}
	return err
}

func (s *Syncer) syncTopics(ctx context.Context, masterEnd int64) error {
	m := s.meta
	applied := m.applied.Load()
	resp, err := protocol.Call(ctx, s.master, &protocol.GetAllTopicConfigRequest{WithIncarnations: true})
	if err != nil {
		return fmt.Errorf("topics of the master: %w", err)
	}
	var changed, deleted []protocol.TopicConfig
	if err := m.unlessApplied(applied, func() (err error) {
		if changed, deleted, err = m.Topics.Replace(resp.Topics, resp.Version); err == nil {
			m.topicsAt.Raise(masterEnd)
		}
		return err
	}); err != nil {
		return err
	}
	for _, topic := range slices.Concat(changed, deleted) {
		m.TopicChanged(topic.Name, topic.ReadQueues)
	}
	if len(changed)+len(deleted) > 0 {
		m.env.Log.Info("topics synced from the master", "changed", len(changed), "gone", len(deleted))
	}
	if m.unregistered.Swap(false) || len(changed)+len(deleted) > 0 {
		m.warnUnregistered(m.registrar.Register(ctx, registrar.Timeout))
	}
	return nil
}

func (s *Syncer) syncGroups(ctx context.Context) error {
	m := s.meta
	applied := m.applied.Load()
	resp, err := protocol.Call(ctx, s.master, &protocol.GetAllGroupConfigRequest{WithSubscribed: true})
	if err != nil {
		return fmt.Errorf("groups of the master: %w", err)
	}
	return m.unlessApplied(applied, func() error {
		changed, err := m.Groups.Replace(resp.Groups, resp.Version)
		for _, group := range changed {
			m.groupChanged(group)
		}
		return err
	})
}

func (s *Syncer) fetchOffsets(ctx context.Context) error {
	if s.offsets != nil {
		return nil
	}
	epoch := s.meta.storage.Store().LastEpoch() // read first: offsets are clamped before the epoch grows
	own := s.meta.Offsets.Own(protocol.MaxPage)
	resp, err := protocol.Call(ctx, s.master, &protocol.GetAllConsumerOffsetRequest{Own: own, Epoch: epoch})
	if err != nil {
		return fmt.Errorf("offsets of the master: %w", err)
	}
	s.meta.Offsets.Given(own)
	s.offsets = resp
	return nil
}

func (s *Syncer) fetchDelays(ctx context.Context) error {
	if s.delays != nil {
		return nil
	}
	resp, err := protocol.Call(ctx, s.master, &protocol.GetAllDelayOffsetRequest{})
	if err != nil {
		return fmt.Errorf("delay offsets of the master: %w", err)
	}
	s.delays = resp
	return nil
}
