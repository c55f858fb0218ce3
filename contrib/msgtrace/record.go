package msgtrace

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq"
)

// Kind is the type of event that a Record describes.
type Kind string

// Values of Kind, as they are stored.
const (
	Sent             Kind = "Pub"
	HandlerStarted   Kind = "SubBefore"
	HandlerEnded     Kind = "SubAfter"
	TransactionEnded Kind = "EndTransaction"
)

// Record is one traced event of a message. Its Kind determines which fields are set.
type Record struct {
	Kind  Kind
	Time  time.Time // when the step began; zero in HandlerEnded of older clients
	Group string
	MsgID string
	Keys  string // separated by spaces

	Region string // except in HandlerEnded

	Topic, Tag, StoreHost string // Sent, TransactionEnded
	Type                  int    // Sent, TransactionEnded: 0 normal, 1 prepared, 2 committed, 3 delayed
	OffsetMsgID           string // Sent
	BodySize              int    // Sent

	Took    time.Duration // Sent, HandlerEnded; in whole milliseconds
	Success bool          // Sent, HandlerEnded

	CallID     string // equal in the records of one handler call
	Retries    int    // HandlerStarted
	ResultCode int    // HandlerEnded: 0 success, 1 timeout, 2 panic, 3 no result, 4 failure

	TransactionID string // TransactionEnded, like the next two
	Decision      string // COMMIT_MESSAGE, ROLLBACK_MESSAGE or UNKNOW
	FromCheck     bool
}

// Separators of the stored text, which has no escaping. Java: TraceDataEncoder.
const (
	fieldEnd  = "\x01"
	recordEnd = "\x02"
)

// field converts one field of a Record from and to text.
type field struct {
	get func() string
	set func(string)
}

func text(p *string) field { return field{func() string { return *p }, func(s string) { *p = s }} }

// nullable writes "" as "null", like Java's encoder. Its decoder fails on an empty last field.
func nullable(p *string) field {
	const null = "null"
	return field{
		func() string { return cmp.Or(*p, null) },
		func(s string) {
			*p = s
			if s == null {
				*p = ""
			}
		},
	}
}

func number[N ~int | ~int64](p *N, unit N) field {
	return field{
		func() string { return strconv.FormatInt(int64(*p/unit), 10) },
		func(s string) {
			n, _ := strconv.ParseInt(s, 10, 64)
			*p = N(n) * unit
		}, // unreadable = 0
	}
}

func flag(p *bool) field {
	return field{func() string { return strconv.FormatBool(*p) }, func(s string) { *p = s == "true" }}
}

// fields lists what follows the kind, in stored order. It is nil for an unknown kind.
func (r *Record) fields() []field {
	at := field{
		func() string { return strconv.FormatInt(r.Time.UnixMilli(), 10) },
		func(s string) {
			n, _ := strconv.ParseInt(s, 10, 64)
			r.Time = time.UnixMilli(n)
		},
	}
	region := text(&r.Region)
	group := text(&r.Group)
	id := text(&r.MsgID)
	keys := nullable(&r.Keys)
	took := number(&r.Took, time.Millisecond)
	stored := []field{at, region, group, text(&r.Topic), id, nullable(&r.Tag), keys, text(&r.StoreHost)}
	switch r.Kind {
	case Sent:
		return append(stored, number(&r.BodySize, 1), took, number(&r.Type, 1), text(&r.OffsetMsgID), flag(&r.Success))
	case TransactionEnded:
		return append(stored, number(&r.Type, 1), text(&r.TransactionID), text(&r.Decision), flag(&r.FromCheck))
	case HandlerStarted:
		return []field{at, region, group, text(&r.CallID), id, number(&r.Retries, 1), keys}
	case HandlerEnded:
		return []field{text(&r.CallID), id, took, flag(&r.Success), keys, number(&r.ResultCode, 1), at, group}
	}
	return nil
}

func (r *Record) appendTo(dst []byte) []byte {
	dst = append(dst, r.Kind...)
	for _, f := range r.fields() {
		dst = append(append(dst, fieldEnd...), f.get()...)
	}
	return append(dst, recordEnd...)
}

// Parse returns the records in the body of a trace message. It skips unknown kinds.
func Parse(body []byte) []Record {
	var records []Record
	for line := range strings.SplitSeq(string(body), recordEnd) {
		values := strings.Split(line, fieldEnd)
		r := Record{Kind: Kind(values[0])}
		fields := r.fields()
		for i := range min(len(fields), len(values)-1) {
			fields[i].set(values[i+1])
		}
		if fields != nil {
			records = append(records, r)
		}
	}
	return records
}

// Query returns the records of a message, sorted by time. topic is the trace topic; ""
// means DefaultTopic. Errors are those of Admin.MessagesByKey, and may come with records.
func Query(ctx context.Context, admin *pocketmq.Admin, topic, msgID string) ([]Record, error) {
	msgs, err := admin.MessagesByKey(ctx, cmp.Or(topic, DefaultTopic), msgID, time.Time{}, time.Time{}, -1)
	var records []Record
	for _, m := range slices.Backward(msgs) {
		records = append(records, slices.DeleteFunc(Parse(m.Body), func(r Record) bool { return r.MsgID != msgID })...)
	}
	slices.SortStableFunc(records, func(a, b Record) int { return a.Time.Compare(b.Time) })
	return records, err
}
