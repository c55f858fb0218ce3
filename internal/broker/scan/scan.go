package scan

import (
	"cmp"
	"log/slog"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/pocketmq/pocketmq/filter"
	"github.com/pocketmq/pocketmq/internal/rocketmq/originprops"
	"github.com/pocketmq/pocketmq/internal/rocketmq/sql92"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

const (
	// MaxBytes limits the records of one response, except the first. Java:
	// maxTransferBytesOnMessageInMemory.
	MaxBytes = 256 << 10
	// maxScan limits the messages that an SQL filter examines for one response, as the
	// store does for tags. MaxBytes limits their size.
	maxScan = 800
)

// Filter selects messages. The zero value matches everything.
type Filter struct {
	Tags func(tagsCode int64) bool
	// SQL is source text, so that waiting requests hold no compiled expressions beyond
	// the cache's limit.
	SQL string
}

// Cursor is the progress of an SQL filter through a queue.
type Cursor struct {
	Next  int64 // the first offset not examined
	stop  int64
	bytes int // left to examine
}

// CursorAt returns a cursor that has examined nothing.
func CursorAt(offset int64) Cursor {
	return Cursor{Next: offset, stop: offset + maxScan, bytes: MaxBytes}
}

func (c *Cursor) exhausted() bool { return c.Next >= c.stop || c.bytes <= 0 }

// Scanner applies filters. It is safe for concurrent use.
type Scanner struct {
	sql    *sqlCache
	get    GetFunc
	origin originprops.Origin

	onlyCodes bool // see apache.Policy
}

// GetFunc reads as Store.Get does.
type GetFunc func(*store.Store, store.GetRequest) (store.GetResult, error)

// New returns a Scanner with an empty cache of expressions.
func New(log *slog.Logger, get GetFunc, of originprops.Origin, onlyCodes bool) *Scanner {
	return &Scanner{newSQLCache(log), get, of, onlyCodes}
}

// Filter validates the filter of a subscription. Its errors are wire errors.
func (s *Scanner) Filter(sub protocol.Subscription) (Filter, error) {
	switch {
	case sub.ExpressionType == sql92.Type:
		if _, err := s.sql.compile(sub.Expression); err != nil {
			return Filter{}, parseFailed(err)
		}
		return Filter{SQL: sub.Expression}, nil
	case !filter.IsTagType(sub.ExpressionType):
		return Filter{}, Unsupported(sub.ExpressionType)
	case sub.Expression == "*":
		return Filter{}, nil
	}
	codes := sub.Codes
	if !s.onlyCodes {
		if codes = completeCodes(sub); len(codes) == 0 {
			return Filter{}, nil
		}
	}
	return Filter{Tags: func(code int64) bool { return slices.Contains(codes, int32(code)) }}, nil
}

// completeCodes adds the hashes if a client has sent none, and those of non-ASCII tags: the
// official Go client hashes their bytes, where Java hashes characters.
func completeCodes(sub protocol.Subscription) []int32 {
	codes := slices.Clip(sub.Codes)
	for _, tag := range sub.Tags {
		if len(sub.Codes) == 0 || utf8.RuneCountInString(tag) != len(tag) {
			codes = append(codes, message.TagHash(tag))
		}
	}
	return codes
}

// LacksHashes reports whether a broker that trusts only the hashes of a subscription would skip
// messages that its expression selects. It examines the first maxCheckedTags tags, because each pull calls it.
func LacksHashes(sub protocol.Subscription) bool {
	const maxCheckedTags = 64
	if sub.Expression == "*" || !filter.IsTagType(sub.ExpressionType) {
		return false
	}
	checked := 0
	for part := range strings.SplitSeq(sub.Expression, "||") {
		if tag := strings.TrimFunc(part, func(r rune) bool { return r <= ' ' }); tag != "" && !slices.Contains(sub.Codes, message.TagHash(tag)) {
			return true
		}
		checked++
		if checked == maxCheckedTags {
			break
		}
	}
	return len(sub.Codes) == 0
}

// Parse is Filter for the expression of a request. It also returns the exact tags, if any.
func (s *Scanner) Parse(expression, kind string) (f Filter, tags filter.Tags, err error) {
	sub := protocol.Subscription{Expression: expression, ExpressionType: kind}
	if filter.IsTagType(kind) {
		if tags, err = filter.ParseTags(expression); err != nil {
			return f, tags, parseFailed(err)
		}
		sub.Expression, sub.Codes = cmp.Or(expression, "*"), tags.Codes()
	}
	f, err = s.Filter(sub)
	return f, tags, err
}

// Unsupported is the wire error for a type of expression. It begins like RocketMQ's.
func Unsupported(kind string) error {
	return protocol.Errorf(protocol.SystemError, "The broker does not support consumer to filter message by %s", truncate.Name(kind))
}

func parseFailed(err error) error {
	return protocol.Errorf(protocol.SubscriptionParseFailed, "parse the consumer's subscription failed: %v", err)
}

// Get is Store.Get with a filter in place of r.Match.
func (s *Scanner) Get(st *store.Store, r store.GetRequest, f Filter) (store.GetResult, error) {
	if f.SQL != "" {
		c := CursorAt(r.Offset)
		c.bytes = r.MaxBytes
		return s.scan(st, r.Topic, r.QueueID, f.SQL, &c, r.MaxMessages)
	}
	r.Match = f.Tags
	return s.get(st, r)
}

// MatchSQL reports whether a record passes the SQL condition of f, if it has one.
func (s *Scanner) MatchSQL(f Filter, v message.View) bool {
	if f.SQL == "" {
		return true
	}
	expr, err := s.sql.compile(f.SQL)
	return err == nil && expr.Match(s.origin.ForSQL(v.Properties(), f.SQL))
}

// SkipUnmatched advances a long poll's cursor over new messages, and reports whether the
// poll should keep waiting. Otherwise the caller reads again, which also reports any error.
func (s *Scanner) SkipUnmatched(st *store.Store, topic string, queueID int, sql string, c *Cursor) bool {
	got, err := s.scan(st, topic, queueID, sql, c, 1)
	return err == nil && got.Status == store.GetNoMatch && !c.exhausted()
}

// scan is Store.Get with an SQL filter. It advances c until want records match, the queue
// ends or c is exhausted. It never reads ahead, so successive pulls read the log in
// sequence. Java: ExpressionMessageFilter.isMatchedByCommitLog.
func (s *Scanner) scan(st *store.Store, topic string, queueID int, sql string, c *Cursor, want int) (store.GetResult, error) {
	expr, err := s.sql.compile(sql)
	if err != nil {
		return store.GetResult{}, err
	}
	res := store.GetResult{Status: store.GetNoMatch}
	for first := true; ; first = false {
		got, err := s.get(st, store.GetRequest{
			Topic: topic, QueueID: queueID, Offset: c.Next,
			MaxMessages: min(want-len(res.Records), int(c.stop-c.Next)), MaxBytes: c.bytes,
		})
		if err != nil || got.Status != store.GetFound && got.Status != store.GetNoMatch {
			if first {
				return got, err
			}
			return res, nil // the next read starts here and reports it
		}
		if first {
			res.Records = got.Records[:0]
		}
		for _, record := range got.Records {
			c.bytes -= len(record)
			if expr.Match(s.origin.ForSQL(message.View(record).Properties(), sql)) {
				res.Status, res.Records = store.GetFound, append(res.Records, record)
			}
		}
		c.Next = got.Next
		res.Next = got.Next
		res.Min, res.Max = got.Min, got.Max
		res.Lost = append(res.Lost, got.Lost...)
		if len(res.Records) == want || got.Next == got.Max || c.exhausted() {
			return res, nil
		}
	}
}

// Truncate removes the records from offset end on from a result.
func Truncate(got *store.GetResult, end int64) {
	got.Next = min(got.Next, end)
	for n := len(got.Records); n > 0 && message.View(got.Records[n-1]).QueueOffset() >= end; n-- {
		got.Records = got.Records[:n-1]
		if n == 1 {
			got.Status = store.GetNoMatch
		}
	}
}
