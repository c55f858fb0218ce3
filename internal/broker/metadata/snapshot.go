package metadata

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pocketmq/pocketmq/protocol"
)

// Snapshot is the final metadata of a master that hands over. A table that could
// not be fetched is nil.
type Snapshot struct {
	topics  *protocol.GetAllTopicConfigResponse
	groups  *protocol.GetAllGroupConfigResponse
	offsets *protocol.GetAllConsumerOffsetResponse
	delays  *protocol.GetAllDelayOffsetResponse
}

// FetchSnapshot returns the tables that it could fetch, even with an error.
func FetchSnapshot(ctx context.Context, master protocol.Handler) (s Snapshot, _ error) {
	var errs [4]error
	s.topics, errs[0] = protocol.Call(ctx, master, &protocol.GetAllTopicConfigRequest{WithIncarnations: true})
	s.groups, errs[1] = protocol.Call(ctx, master, &protocol.GetAllGroupConfigRequest{WithSubscribed: true})
	s.offsets, errs[2] = protocol.Call(ctx, master, &protocol.GetAllConsumerOffsetRequest{})
	s.delays, errs[3] = protocol.Call(ctx, master, &protocol.GetAllDelayOffsetRequest{})
	return s, errors.Join(errs[:]...)
}

// Import replaces the tables with a snapshot. Promote must follow, to lower offsets
// beyond the log. syncTimeout limits the log sync that delay progress needs.
func (m *Metadata) Import(s Snapshot, syncTimeout time.Duration) error {
	var errs [4]error
	if s.topics != nil {
		if _, _, errs[0] = m.Topics.Replace(s.topics.Topics, s.topics.Version); errs[0] == nil {
			m.topicsAt.Raise(m.storage.Written())
		}
	}
	if s.groups != nil {
		_, errs[1] = m.Groups.Replace(s.groups.Groups, s.groups.Version)
	}
	if s.offsets != nil {
		errs[2] = m.Offsets.Replace(s.offsets.OffsetTable)
	}
	if s.delays != nil {
		errs[3] = m.importDelays(s.delays, syncTimeout)
	}
	return errors.Join(errs[:]...)
}

// importDelays refuses progress whose delivered copies are not durable in this log.
func (m *Metadata) importDelays(p *protocol.GetAllDelayOffsetResponse, syncTimeout time.Duration) error {
	if end := m.storage.Written(); p.Position > end {
		return fmt.Errorf("delay offsets need the log up to position %d, but it ends at %d: the latest delayed messages may be redelivered", p.Position, end)
	}
	ctx, cancel := context.WithTimeout(m.env.Tasks.Context(), syncTimeout)
	defer cancel()
	if err := m.storage.Store().Sync(ctx); err != nil {
		return fmt.Errorf("delay offsets: not imported, because the messages delivered before are not durable: %w", err)
	}
	return m.Delays.Replace(p.DelayProgress)
}
