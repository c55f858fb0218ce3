package protocol

import "time"

// Request codes for message lookup.
const (
	CodeQueryMessage Code = 12
	CodeViewMessage  Code = 33
)

// QueryMessageRequest requests messages by a key: one of KEYS, or the unique
// key. Java: QueryMessageRequestHeader.
type QueryMessageRequest struct {
	Topic       string
	Key         string
	MaxMessages int       // at most 64 are served
	From, To    time.Time // store time range, inclusive; zero = no limit
	Unique      bool      // Key is a unique key, and MaxMessages is taken as 32 (_UNIQUE_KEY_QUERY)

	// Below limits the result to lower log positions; 0 = no limit. It lets a query resume
	// after a previous result, even within one millisecond. RocketMQ's brokers ignore it.
	Below int64
}

func (*QueryMessageRequest) response(*QueryMessageResponse) {}
func (q *QueryMessageRequest) Info() Info                   { return Info{Code: CodeQueryMessage, Topic: q.Topic} }

// QueryMessageResponse holds the newest matching messages, oldest first. No match is an
// *Error of code QueryNotFound. As in RocketMQ, a record may match by hash only, so the
// caller must compare the keys.
type QueryMessageResponse struct {
	Records [][]byte // stored records, read-only
	More    bool     // older matches may remain: query again with Below

	// IndexTime and IndexPosition are the end of the broker's key index
	// (indexLastUpdateTimestamp, indexLastUpdatePhyoffset).
	IndexTime     time.Time
	IndexPosition int64
}

// ViewMessageRequest requests the record at a commit log position, even if consumers
// cannot see it. Java: ViewMessageRequestHeader.
type ViewMessageRequest struct{ Position int64 }

func (*ViewMessageRequest) response(*ViewMessageResponse) {}
func (*ViewMessageRequest) Info() Info                    { return Info{Code: CodeViewMessage} }

// ViewMessageResponse carries one stored record, read-only. A missing record is an *Error
// of code SystemError with RemarkNoMessage.
type ViewMessageResponse struct{ Record []byte }
