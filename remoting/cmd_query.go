package remoting

import (
	"errors"
	"math"
	"time"

	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/protocol"
)

func queryCommands() []codec {
	return []codec{
		// Java: QueryMessageProcessor.
		define(spec{to: toBroker}, queryRequest, queryResponse),

		// Java: ViewMessageRequestHeader.
		define(spec{to: toBroker},
			func(b *binder, q *protocol.ViewMessageRequest) { b.long("offset", &q.Position) },
			func(b *binder, r *protocol.ViewMessageResponse) { b.bytes(&r.Record) }),
	}
}

// Our extensions to a query. RocketMQ ignores them.
const (
	fieldBelow = "maxPosition" // QueryMessageRequest.Below
	fieldMore  = "more"        // QueryMessageResponse.More
)

// fieldUnique marks a query by unique key. Java: MixAll.UNIQUE_MSG_QUERY_FLAG.
const fieldUnique = "_UNIQUE_KEY_QUERY"

func queryRequest(b *binder, q *protocol.QueryMessageRequest) {
	b.text("topic", &q.Topic)
	b.text("key", &q.Key)
	b.int("maxNum", &q.MaxMessages)
	b.time("beginTimestamp", &q.From, toMillis, fromMillis)
	end := int64(math.MaxInt64) // no upper limit
	if !q.To.IsZero() {
		end = q.To.UnixMilli()
	}
	b.long("endTimestamp", &end)
	if end != math.MaxInt64 {
		decoded(b, &q.To, time.UnixMilli(end))
	}
	b.bool(fieldUnique, &q.Unique, omitZero)
	if b.decoding || q.Below > 0 {
		b.long(fieldBelow, &q.Below, optional)
	}
	if b.decoding {
		b.check(decodeIndexType(&b.h, q))
	}
}

// decodeIndexType reads the fields that newer RocketMQ clients add to a query.
func decodeIndexType(h *header, q *protocol.QueryMessageRequest) error {
	switch kind := h.text("indexType"); kind {
	case "", "K":
	case "U":
		q.Unique = true
	default:
		return protocol.Errorf(protocol.RequestCodeNotSupported, "indexType %q is not supported; query by key (K) or unique key (U)",
			truncate.To(kind, maxQuoted))
	}
	if h.text("lastKey") != "" {
		return protocol.Errorf(protocol.RequestCodeNotSupported, "lastKey is not supported; continue a query with an earlier endTimestamp")
	}
	return nil
}

func queryResponse(b *binder, r *protocol.QueryMessageResponse) {
	b.time("indexLastUpdateTimestamp", &r.IndexTime, toMillis, fromMillis, optional)
	b.long("indexLastUpdatePhyoffset", &r.IndexPosition, optional)
	b.bool(fieldMore, &r.More, omitZero)
	if !b.decoding {
		b.f.parts = r.Records
		return
	}
	var err error
	r.Records, err = splitRecords(b.f.Body)
	b.h.err = errors.Join(b.h.err, err)
}
