package store

import (
	"cmp"
	"errors"

	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
)

// getCompacted is Get for a compacted or carried queue. Copies are returned as log entries.
func (rd *reader) getCompacted(q *consumequeue.Queue, r GetRequest) (GetResult, error) {
	for {
		window := max(1, r.MaxMessages)
		if r.Match != nil {
			window = max(window, minScan/consumequeue.UnitSize)
		}
		part, bounds := q.SparseFrom(r.Offset, window)
		partial := part.Partial && r.Offset < part.End
		if !part.Keyed {
			if r.Offset < bounds.Min {
				return GetResult{Status: GetTooSmall, Next: bounds.Min, Min: bounds.Min, Max: bounds.Max}, nil
			}
			part.List = consecutive(part.List)
			partial = r.Offset < part.Min()
		}
		if len(part.List) == 0 {
			dense := r
			dense.Offset = max(r.Offset, part.End)
			res, err := rd.getDense(q, dense)
			switch {
			case err != nil || res.Status == GetNoQueue:
				return res, err
			case res.Status == GetTooSmall: // compacted and deleted meanwhile
				continue
			case res.Status == GetOverflowOne && r.Offset < dense.Offset:
				res.Status = GetNoMatch
			}
			res.Min, res.Partial = bounds.Min, partial
			return res, nil
		}

		res := GetResult{Status: GetNoMatch, Min: bounds.Min, Max: bounds.Max, Partial: partial}
		var units []consumequeue.Unit
		if units, res.Next = chooseSurvivors(part.List, r); len(units) == 0 {
			return res, nil
		}
		var err error
		if res.Records, err = rd.log.ReadUnordered(units); err == nil {
			res.Status = GetFound
			return res, nil
		}
		if rd.queues.Get(q.Key) != q {
			return GetResult{Status: GetNoQueue}, nil
		}
		switch now, _ := q.SparseFrom(part.List[0].Offset, 1); {
		case len(now.List) == 0 || now.List[0] != part.List[0]: // moved meanwhile
		case len(units) > 1 && !errors.Is(err, ErrClosed):
			r.MaxMessages = len(units) / 2 // the records before the failed one are served
		case units[0].Position != part.List[0].Position:
			res.Next = part.List[0].Offset + 1 // it is the first record of a later Get
			return res, nil
		default:
			return GetResult{}, rd.readError(r, err)
		}
	}
}

// consecutive returns the survivors before the first gap.
func consecutive(list []consumequeue.Survivor) []consumequeue.Survivor {
	for i := range list {
		if list[i].Offset != list[0].Offset+int64(i) {
			return list[:i]
		}
	}
	return list
}

// chooseSurvivors is reader.choose for survivors.
func chooseSurvivors(list []consumequeue.Survivor, r GetRequest) (units []consumequeue.Unit, next int64) {
	bytes := 0
	for _, e := range list {
		if r.Match == nil || r.Match(int64(e.Tags)) {
			bytes += int(e.Size)
			if len(units) > 0 && r.MaxBytes > 0 && bytes > r.MaxBytes {
				break
			}
			units = append(units, e.Unit())
		}
		next = e.Offset + 1
		if len(units) == max(1, r.MaxMessages) {
			break
		}
	}
	return units, next
}

// CompactionPin returns the lowest position that compacted queues need, or 0. Errors: those of
// [Store.Get].
func (s *Store) CompactionPin() (pin int64, _ error) { return s.reader.compactionPin() }

func (rd *reader) compactionPin() (pin int64, _ error) {
	for _, q := range rd.dispatcher.compactedQueues() {
		at, err := q.Pin(rd.extents)
		if err != nil {
			return 0, rd.readError(GetRequest{Topic: q.Key.Topic, QueueID: q.Key.ID}, err)
		}
		if at > 0 {
			pin = min(cmp.Or(pin, at), at)
		}
	}
	return pin, nil
}

// CompactedBytes returns the size of the records that earlier compactions have kept.
func (s *Store) CompactedBytes() (bytes int64) { return s.reader.compactedBytes() }

func (rd *reader) compactedBytes() (bytes int64) {
	for _, q := range rd.dispatcher.compactedQueues() {
		bytes += q.SurvivorBytes()
	}
	return bytes
}

// UncompactedBytes returns the size of the records of compacted queues, up to position upTo,
// that no compaction has covered. It stops counting at limit. Errors: those of [Store.Get].
func (s *Store) UncompactedBytes(upTo, limit int64) (bytes int64, _ error) {
	for _, q := range s.dispatcher.compactedQueues() {
		part, _ := q.SparseFrom(0, 0)
		v := q.View()
		for offset := max(part.End, v.Min); offset < v.Max() && bytes < limit; {
			units, err := v.Units(&s.extents, offset)
			if err != nil {
				return 0, s.reader.readError(GetRequest{Topic: q.Key.Topic, QueueID: q.Key.ID, Offset: offset}, err)
			}
			n := consumequeue.UnitsUpTo(units, upTo)
			for i := range n {
				bytes += int64(consumequeue.UnitAt(units, i).Size)
			}
			offset += int64(n)
			if n < len(units)/consumequeue.UnitSize {
				break
			}
		}
	}
	return bytes, nil
}
