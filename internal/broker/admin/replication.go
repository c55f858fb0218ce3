package admin

import (
	"bytes"
	"context"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/broker/snapshot"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

func (h *Handlers) handleReplication(mux node.Mux) {
	node.Handle(mux, h.readSnapshot, access.Admin, node.ExportsTables, node.NeedsSettings, node.NeedsOffsets)
	node.Handle(mux, h.getAllConsumerOffset, access.Admin, node.ExportsTables)
	node.Handle(mux, h.getAllDelayOffset, access.Admin)
	node.Handle(mux, h.notifyMinBrokerID, access.Admin, node.NoLease)
	node.Handle(mux, h.getHAStatus, access.Admin, node.NoLease)
	node.Handle(mux, h.getEpochCache, access.Admin, node.NoLease)
	node.Handle(mux, h.Replica.ReadReplica, access.Admin, node.NoLease)
}

func (h *Handlers) readSnapshot(ctx context.Context, s *node.Session, q *protocol.ReadSnapshotRequest) (page *protocol.ReadSnapshotResponse, err error) {
	page = new(protocol.ReadSnapshotResponse)
	if page.Data, page.Last, err = h.Snapshots.Read(s, "snapshot", q.Offset, func() (*node.Stream, error) {
		h.Replica.ReplicateCommit(ctx, false) // so that the log at the snapshot's position has its revisions
		taken, err := h.Meta.Snapshot(ctx, q)
		data := taken.Encode()
		page.Position = taken.Position
		return &node.Stream{Reader: bytes.NewReader(data), PageSize: min(len(data)+1, snapshot.PageSize)}, err
	}); err != nil {
		return nil, err
	}
	return page, nil
}

// getAllConsumerOffset merges the offsets committed at the calling slave and
// returns all offsets. The position is read after them, so that it covers them.
//
// Differs: RocketMQ's slaves overwrite their own commits with the master's.
func (h *Handlers) getAllConsumerOffset(
	ctx context.Context, _ *node.Session, q *protocol.GetAllConsumerOffsetRequest,
) (*protocol.GetAllConsumerOffsetResponse, error) {
	if err := h.Meta.AcceptOffsets(ctx, q.Own, q.Epoch); err != nil {
		return nil, err
	}
	if q.OnlyOwn {
		return &protocol.GetAllConsumerOffsetResponse{Own: h.Meta.Offsets.Own()}, nil
	}
	all := h.Meta.Offsets.Export()
	return &protocol.GetAllConsumerOffsetResponse{OffsetTable: all, Position: h.Storage.Written()}, nil
}

func (h *Handlers) getAllDelayOffset(_ context.Context, _ *node.Session, _ *protocol.GetAllDelayOffsetRequest) (*protocol.GetAllDelayOffsetResponse, error) {
	progress := h.Meta.Delays.Snapshot() // before the position that has to cover it
	return &protocol.GetAllDelayOffsetResponse{DelayProgress: progress, Position: h.Storage.Written()}, nil
}

// notifyMinBrokerID makes a slave reconnect as soon as its master is back.
//
// Differs: the notice is unauthenticated, so its addresses are ignored and the
// slave queries the name servers.
func (h *Handlers) notifyMinBrokerID(_ context.Context, _ *node.Session, q *protocol.NotifyMinBrokerIDRequest) (*protocol.NotifyMinBrokerIDResponse, error) {
	if q.BrokerName == h.Env.Name && q.MinBrokerID == protocol.MasterID {
		h.Replica.RedialMaster()
	}
	return &protocol.NotifyMinBrokerIDResponse{}, nil
}

func (h *Handlers) getHAStatus(_ context.Context, _ *node.Session, _ *protocol.GetHAStatusRequest) (*protocol.GetHAStatusResponse, error) {
	resp := &protocol.GetHAStatusResponse{Master: h.Replica.Role().Master, End: h.Storage.Written()}
	_, slaves := h.Replica.Slaves()
	for _, s := range slaves {
		if s.InSync && s.ID != h.Env.ID {
			resp.InSync++
		}
		if s.Connected {
			resp.Slaves = append(resp.Slaves, protocol.HASlave{
				Addr: s.Addr, Acked: s.Acked, Lag: s.LagRecords, InSync: s.InSync, BytesPerSecond: int64(s.BytesPerSecond), Sent: s.Sent,
			})
		}
	}
	if link, ok := h.Replica.MasterLink(); ok {
		resp.Client = protocol.HAClient{MasterAddr: link.Addr, BytesPerSecond: int64(link.BytesPerSecond),
			End: link.Position, MasterEnd: link.MasterEnd, Active: link.Connected}
		resp.Client.LastRead, resp.Client.LastWrite = link.LastRead, link.LastWrite
	}
	return resp, nil
}

func (h *Handlers) getEpochCache(_ context.Context, _ *node.Session, _ *protocol.GetEpochCacheRequest) (*protocol.GetEpochCacheResponse, error) {
	resp := &protocol.GetEpochCacheResponse{Cluster: h.Env.Cluster, BrokerName: h.Env.Name, BrokerID: h.Replica.Role().RouteID, End: h.Storage.Written()}
	epochs := h.Storage.Store().Epochs()
	for i, e := range epochs {
		entry := protocol.EpochEntry{Epoch: e.Number, First: e.First, End: max(resp.End, e.First-1)}
		if i+1 < len(epochs) {
			entry.End = epochs[i+1].First - 1
		}
		resp.Epochs = append(resp.Epochs, entry)
	}
	return resp, nil
}
