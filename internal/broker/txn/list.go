package txn

import (
	"context"
	"hash/crc32"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// A page of the list ends after reading this many records or bytes.
const (
	pageRecords = 1000
	pageBytes   = 4 << 20
)

// list returns a page of open transactions, oldest first. A page may be empty.
func (s *Service) list(ctx context.Context, _ *node.Session, q *protocol.ListTransactionsRequest) (*protocol.ListTransactionsResponse, error) {
	if err := s.Log.CatchUp(ctx); err != nil {
		return nil, err
	}
	resp := &protocol.ListTransactionsResponse{}
	hash := crc32.ChecksumIEEE([]byte(q.ProducerGroup))
	records := 0
	bytes := 0
	for e := range s.State.after(q.After) {
		if q.ProducerGroup != "" && e.Hash != hash {
			continue
		}
		v, err := s.read(e.Position)
		if err != nil {
			return nil, s.Log.Storage.ReadError(err)
		}
		if t := s.describe(v); (q.Topic == "" || q.Topic == t.Topic) && (q.ProducerGroup == "" || q.ProducerGroup == t.ProducerGroup) {
			if len(resp.Transactions) == 32 { // probably a full page
				resp.Transactions = slices.Grow(resp.Transactions, pageRecords-records)
			}
			resp.Transactions = append(resp.Transactions, t)
		}
		records, bytes = records+1, bytes+len(v)
		if records >= pageRecords || bytes >= pageBytes {
			resp.Next = e.Position
			break
		}
	}
	return resp, nil
}

// HasOpen reports whether the record of an open transaction matches.
func (s *Service) HasOpen(ctx context.Context, matches func(message.View) bool) (bool, error) {
	if err := s.Log.CatchUp(ctx); err != nil {
		return false, err
	}
	for e := range s.State.after(0) {
		if v, err := s.read(e.Position); err != nil || matches(v) {
			return err == nil, s.Log.Storage.ReadError(err)
		}
	}
	return false, nil
}

func (s *Service) describe(v message.View) protocol.OpenTransaction {
	return protocol.OpenTransaction{
		Topic: string(v.Topic()), QueueID: int(v.QueueID()),
		ProducerGroup: string(property(v, message.PropProducerGroup)), TransactionID: string(property(v, message.PropUniqKey)),
		OffsetMsgID: message.OffsetMsgID(v.StoreHost(), v.Position()), TableIndex: v.QueueOffset(), Position: v.Position(),
		StoreTime: time.UnixMilli(v.StoreTime()), Checks: s.checks.Load().of(v.Position()),
	}
}
