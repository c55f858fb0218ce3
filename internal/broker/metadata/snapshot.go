package metadata

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/pocketmq/pocketmq/internal/broker/snapshot"
	"github.com/pocketmq/pocketmq/internal/disk/statefile"
	"github.com/pocketmq/pocketmq/protocol"
)

// Snapshot returns the tables that q selects.
func (m *Metadata) Snapshot(ctx context.Context, q *protocol.ReadSnapshotRequest) (s snapshot.Snapshot, err error) {
	if q.Settings {
		err = m.BetweenDeletions(ctx, func() { s.Topics, s.Groups = m.Topics.Copy(), m.Groups.Copy() })
	}
	if q.Progress {
		s.Offsets, s.Omitted = m.Offsets.Copy(q.Digest)
		s.Delays = new(m.Delays.Snapshot())
	}
	if q.Own {
		s.Own = m.Offsets.Own()
	}
	s.TopicRevision, s.GroupRevision = m.Topics.Revision(), m.Groups.Revision()
	s.DurableUntil = m.Mark.until.Load()
	s.Position = m.storage.Written() // last, so that it covers the tables
	return s, err
}

// Revisions are the numbers of the tables' last changes. Their JSON encoding is part of the storage format.
type Revisions struct{ Topics, Groups, Offsets int64 }

func (m *Metadata) revisions() Revisions {
	return Revisions{m.Topics.Revision(), m.Groups.Revision(), m.Offsets.Moves()}
}

// Install gives the next master the snapshot of one that hands over. Promote must follow, to lower
// offsets beyond the log.
func (m *Metadata) Install(ctx context.Context, s snapshot.Snapshot) error {
	m.mergeMark(s.DurableUntil)
	return errors.Join(m.SaveMark(), m.installSettings(s, m.revisions()), m.installProgress(ctx, s, m.revisions()))
}

// installSettings replaces the topics and groups, if s has them, and saves them. Changes that were
// applied since the tables had the given revisions stay.
func (m *Metadata) installSettings(s snapshot.Snapshot, before Revisions) error {
	if s.Topics == nil || s.Groups == nil {
		return nil
	}
	topics, topicsErr := m.Topics.Replace(*s.Topics, before.Topics)
	if topicsErr == nil && m.Topics.Revision() == s.Topics.Revision {
		m.topicsAt.Raise(max(s.Position, 1))
	}
	groups, groupsErr := m.Groups.Replace(*s.Groups, before.Groups)
	m.notify(applied{topics: topics.All(), groups: groups.All()})
	return errors.Join(topicsErr, groupsErr, m.Topics.Persist(), m.Groups.Persist())
}

// installProgress is installSettings for the offsets and the delay progress.
func (m *Metadata) installProgress(ctx context.Context, s snapshot.Snapshot, before Revisions) error {
	if s.Offsets == nil {
		return nil
	}
	err := m.Offsets.Replace(*s.Offsets, s.Omitted, before.Offsets)
	m.notify(applied{moved: true})
	return errors.Join(err, m.InstallDelays(ctx, s))
}

// InstallDelays replaces the delay progress, unless its delivered copies are not durable in this log.
func (m *Metadata) InstallDelays(ctx context.Context, s snapshot.Snapshot) error {
	if s.Delays == nil {
		return nil
	}
	if end := m.storage.Written(); s.Position > end {
		return fmt.Errorf("delay offsets need the log up to position %d, but it ends at %d: the latest delayed messages may be redelivered", s.Position, end)
	}
	if err := m.storage.Store().Sync(ctx); err != nil {
		return fmt.Errorf("delay offsets: not copied, because the messages delivered before are not durable: %w", err)
	}
	return m.Delays.Replace(*s.Delays)
}

// A backup has the snapshot as state files, by name. Call ProgressFiles, take the snapshot of the log, and call
// ConfigFiles, all within BetweenDeletions.

// ProgressFiles returns the consumer offsets and the delay progress, which must not lead the log.
func (m *Metadata) ProgressFiles() map[string][]byte {
	return map[string][]byte{
		filepath.Base(m.cfg.file(OffsetTable)): statefile.Seal(m.Offsets.Encode()),
		delaysName:                             statefile.Seal(m.Delays.Encode()),
	}
}

// ConfigFiles returns the tables that must not lag a log that ends at a position of an epoch.
// Consumers that outlive a restore may have read beyond that end, so the copy has lost its tail.
func (m *Metadata) ConfigFiles(end, epoch int64) map[string][]byte {
	tail, _ := json.Marshal(m.nextLostTail(end+1, epoch).snapshot()) // strings and integers
	files := map[string][]byte{
		filepath.Base(m.cfg.file(TopicTable)): statefile.Seal(m.Topics.Encode()),
		filepath.Base(m.cfg.file(GroupTable)): statefile.Seal(m.Groups.Encode()),
		filepath.Base(m.lostTailFile.Path()):  statefile.Seal(tail),
	}
	if m.Mark.Any() {
		files[durableName] = statefile.Seal(encodeMark(m.Mark.until.Load()))
	}
	return files
}
