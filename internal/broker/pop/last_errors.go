package pop

import (
	"github.com/pocketmq/pocketmq/internal/broker/replication"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store"
)

// errorAt returns the consumer's error in the change at a position, or "" if that is 0 or deleted.
func (s *Service) errorAt(failedAt int64) string {
	if failedAt == 0 {
		return ""
	}
	record, err := s.Log.Storage.Store().Record(failedAt)
	if err != nil {
		return ""
	}
	reason, _ := message.PropertyBytes(message.View(record).Properties(), message.PropLastError)
	return string(reason)
}

// errorRecords returns the records that store the errors of rewritten entries again, so that they outlast their
// files too. Call it before the entries are rewritten, which releases those files. No space was set aside for the
// errors, so they take at most half of the room for sends.
func (s *Service) errorRecords(rewritten []change) []message.Record {
	var failed []change
	for _, c := range rewritten {
		for i, e := range c.leased {
			if e.failedAt > 0 {
				failed = append(failed, change{Key: c.Key, next: c.next, attempt: c.attempt, leased: c.leased[i : i+1]})
			}
		}
	}
	if len(failed) == 0 {
		return nil
	}
	room := s.Log.Storage.Store().Usage().RoomBytes
	var records []message.Record
	var bytes int64
	for _, c := range failed {
		c.reason = s.errorAt(c.leased[0].failedAt)
		if c.reason == "" {
			continue
		}
		record := s.encode([]change{c})[0]
		bytes += int64(message.RecordSize(&record))
		if room >= 0 && bytes > room/2 {
			break
		}
		records = append(records, record)
	}
	return records
}

// keepErrors appends the result of errorRecords after the rewritten entries. Call it within lockedAll.
func (s *Service) keepErrors(rewritten []change, records []message.Record) {
	if len(records) == 0 {
		return
	}
	_ = s.Log.AppendWith(replication.Options{Purpose: store.ForOutcome}, records...) // a failure loses only the errors
	s.noteWritten(rewritten...)
}
