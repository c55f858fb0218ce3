package admin

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// Limits of one query by key. Java: maxMsgsNumBatch, defaultQueryMaxNum.
//
// Differs: RocketMQ limits only the count, and its client disconnects on an oversized
// frame. Here a response ends with the record that reaches maxQueryBytes.
const (
	MaxQueryMessages    = 64
	uniqueQueryMessages = 32
	maxQueryBytes       = 8 << 20
	maxResponseBytes    = 15 << 20 // including that record; a frame holds 16 MiB
)

func (h *Handlers) handleQueries(mux node.Mux) {
	node.Handle(mux, h.getMaxOffset, access.DescribeTopic)
	node.Handle(mux, h.getMinOffset, access.DescribeTopic)
	node.Handle(mux, h.searchOffset, access.DescribeTopic)
	node.Handle(mux, h.getEarliestStoreTime, access.DescribeTopic)
	node.Handle(mux, h.queryMessage, access.Read)
	node.Handle(mux, h.viewMessage, access.Typed(h.mayView))
}

func (h *Handlers) getMaxOffset(_ context.Context, session *node.Session, q *protocol.GetMaxOffsetRequest) (*protocol.GetMaxOffsetResponse, error) {
	h.Meta.Positioned(session.ID, q.Topic, q.QueueID)
	return &protocol.GetMaxOffsetResponse{Offset: h.Storage.Store().MaxOffset(q.Topic, q.QueueID)}, nil
}

func (h *Handlers) getMinOffset(_ context.Context, _ *node.Session, q *protocol.GetMinOffsetRequest) (*protocol.GetMinOffsetResponse, error) {
	return &protocol.GetMinOffsetResponse{Offset: h.Storage.Store().MinOffset(q.Topic, q.QueueID)}, nil
}

func (h *Handlers) searchOffset(_ context.Context, session *node.Session, q *protocol.SearchOffsetRequest) (*protocol.SearchOffsetResponse, error) {
	h.Meta.Positioned(session.ID, q.Topic, q.QueueID)
	boundary := store.LowerBoundary
	if q.Boundary == protocol.BoundaryUpper {
		boundary = store.UpperBoundary
	}
	offset, err := h.Storage.Store().OffsetByTime(q.Topic, q.QueueID, wholeMillis(q.Time), boundary)
	if err != nil {
		return nil, h.Storage.ReadError(err)
	}
	return &protocol.SearchOffsetResponse{Offset: offset}, nil
}

func (h *Handlers) getEarliestStoreTime(
	_ context.Context, _ *node.Session, q *protocol.GetEarliestStoreTimeRequest,
) (*protocol.GetEarliestStoreTimeResponse, error) {
	stored, err := h.Storage.Store().EarliestStoreTime(q.Topic, q.QueueID)
	if err != nil && !errors.Is(err, store.ErrNoRecord) {
		return nil, h.Storage.ReadError(err)
	}
	return &protocol.GetEarliestStoreTimeResponse{Time: stored}, nil
}

func (h *Handlers) queryMessage(ctx context.Context, _ *node.Session, q *protocol.QueryMessageRequest) (*protocol.QueryMessageResponse, error) {
	resp := &protocol.QueryMessageResponse{IndexPosition: h.Storage.Store().Positions().Dispatched}
	var err error
	if resp.Records, resp.More, err = h.recordsByKey(ctx, q); err != nil {
		return nil, err
	}
	if len(resp.Records) == 0 {
		return nil, protocol.Errorf(protocol.QueryNotFound, "can not find message, maybe time range not correct")
	}
	if rec, err := h.Storage.Store().Record(resp.IndexPosition); err == nil { // retention may have deleted it
		if v, err := message.ParseView(rec); err == nil {
			resp.IndexTime = time.UnixMilli(v.StoreTime())
		}
	}
	return resp, nil
}

// recordsByKey returns the newest matching records, in log order as RocketMQ does.
func (h *Handlers) recordsByKey(ctx context.Context, q *protocol.QueryMessageRequest) (records [][]byte, more bool, err error) {
	limit := min(q.MaxMessages, MaxQueryMessages)
	if q.Unique {
		limit = uniqueQueryMessages
	}
	if limit <= 0 {
		return nil, false, nil
	}
	if err := protocol.ReserveAnswer(ctx, maxQueryBytes+2*h.Storage.MaxRecord()); err != nil {
		return nil, false, err
	}
	query := store.KeyQuery{Topic: q.Topic, Key: q.Key, From: wholeMillis(q.From), To: wholeMillis(q.To), Below: q.Below, Max: limit, MaxBytes: maxQueryBytes}
	size := 0
	for more = true; more && len(records) == 0; { // a page may have only deleted dead letters
		records, err = h.Storage.Store().QueryKey(ctx, query)
		if err != nil && len(records) == 0 { // a corrupt record among good ones is reported as an event
			return nil, false, h.Storage.ReadError(err)
		}
		size = 0
		for _, rec := range records {
			size, query.Below = size+len(rec), message.View(rec).Position()
		}
		more = len(records) == limit || size >= maxQueryBytes
		records = slices.DeleteFunc(records, h.IsDeleted)
	}
	if size > maxResponseBytes && len(records) > 1 {
		records = records[:len(records)-1]
	}
	slices.Reverse(records)
	return records, more, nil
}

// mayView needs the permission to read the message at the requested position.
func (h *Handlers) mayView(c *access.Caller, q *protocol.ViewMessageRequest) error {
	return c.RecordAt(q.Position, "", h.Storage.Record)
}

func (h *Handlers) viewMessage(ctx context.Context, _ *node.Session, q *protocol.ViewMessageRequest) (*protocol.ViewMessageResponse, error) {
	if err := protocol.ReserveAnswer(ctx, h.Storage.MaxRecord()); err != nil {
		return nil, err
	}
	rec, err := h.Storage.Record(q.Position)
	if err != nil {
		return nil, err
	}
	if h.IsDeleted(rec) {
		return nil, protocol.Errorf(protocol.QueryNotFound, "the dead letter at position %d was deleted", q.Position)
	}
	return &protocol.ViewMessageResponse{Record: rec}, nil
}

// wholeMillis truncates t to the precision of the wire and of store times.
func wholeMillis(t time.Time) time.Time { return t.Truncate(time.Millisecond) }
