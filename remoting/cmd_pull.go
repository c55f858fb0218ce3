package remoting

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/protocol"
)

func pullCommands() []codec {
	return []codec{pullMessage()}
}

// codeLitePullMessage is sent by polling consumers. Java: LITE_PULL_MESSAGE.
const codeLitePullMessage = 361

// Bits of a pull's sysFlag. Java: PullSysFlag.
const (
	pullCommit       = 1
	pullSuspend      = 2
	pullSubscription = 4
)

// Java: PullMessageProcessor.
func pullMessage() *command[*protocol.PullMessageRequest, protocol.PullMessageResponse] {
	return &command[*protocol.PullMessageRequest, protocol.PullMessageResponse]{
		spec: spec{
			name:   "PullMessage",
			codes:  []protocol.Code{protocol.CodePullMessage, codeLitePullMessage},
			to:     toBroker,
			traits: held,
		},
		encodeRequest:  encodePull,
		decodeRequest:  decodePull,
		encodeResponse: encodePullResponse,
		decodeResponse: decodePullResponse,
		outcome: func(code protocol.Code) outcome {
			switch code {
			case protocol.Success, protocol.PullNotFound, protocol.PullRetryImmediately, protocol.PullOffsetMoved:
				return responded
			}
			return failed
		},
	}
}

func encodePull(q *protocol.PullMessageRequest, f *Frame) {
	flag := 0
	if q.Commit {
		flag |= pullCommit
	}
	if q.Suspend > 0 {
		flag |= pullSuspend
	}
	if q.HasExpression {
		flag |= pullSubscription
	}
	f.Ext = slices.Grow(f.Ext, 15)
	f.put("consumerGroup", q.Group)
	f.put("topic", q.Topic)
	f.putInt("queueId", q.QueueID)
	f.putLong("queueOffset", q.Offset)
	f.putInt("maxMsgNums", min(q.MaxMessages, math.MaxInt32))
	f.putInt("sysFlag", flag)
	f.putLong("commitOffset", q.CommitOffset)
	f.putLong("suspendTimeoutMillis", (q.Suspend + time.Millisecond - 1).Milliseconds())
	f.putIfAny("subscription", q.Expression)
	f.putLong("subVersion", q.SubVersion)
	f.putIfAny("expressionType", q.ExpressionType)
	f.putEpoch(q.Epoch)
	f.putIfAny(fieldIncarnation, q.Incarnation)
	if q.Resume {
		f.put("resume", "true")
	}
	if q.Peek {
		f.put("peek", "true")
	}
	if q.OmitOrigin {
		f.put("omitOrigin", "true")
	}
}

func decodePull(f *Frame) (*protocol.PullMessageRequest, error) {
	h := f.header()
	flag := h.int("sysFlag")
	q := &protocol.PullMessageRequest{
		Group:          h.must("consumerGroup"),
		Topic:          h.must("topic"),
		QueueID:        h.int("queueId"),
		Offset:         h.long("queueOffset"),
		MaxMessages:    h.int("maxMsgNums"),
		Commit:         flag&pullCommit != 0,
		CommitOffset:   h.longOr("commitOffset", 0),
		HasExpression:  flag&pullSubscription != 0,
		Expression:     h.text("subscription"),
		ExpressionType: h.text("expressionType"),
		SubVersion:     h.longOr("subVersion", 0),
		Epoch:          h.epoch(),
		Incarnation:    h.text(fieldIncarnation),
		Resume:         h.text("resume") == "true",
		Peek:           h.text("peek") == "true",
		OmitOrigin:     h.text("omitOrigin") == "true",
	}
	if wait := duration(h.longOr("suspendTimeoutMillis", 0)); flag&pullSuspend != 0 {
		q.Suspend = wait
	}
	return q, h.err
}

func encodePullResponse(_ site, _ *protocol.PullMessageRequest, r *protocol.PullMessageResponse, f *Frame) {
	f.Code = int32(r.Code)
	f.Ext = slices.Grow(f.Ext, 6)
	f.putLong("suggestWhichBrokerId", r.SuggestBrokerID)
	f.putLong("nextBeginOffset", r.NextBeginOffset)
	f.putLong("minOffset", r.MinOffset)
	f.putLong("maxOffset", r.MaxOffset)
	f.putEpoch(r.Epoch)
	f.putIfAny(fieldIncarnation, r.Incarnation)
	if len(r.Lost) > 0 {
		f.put("lost", strings.Trim(fmt.Sprint(r.Lost), "[]"))
	}
	f.putIfAny("cluster", r.Cluster)
	f.parts, f.release = r.Records, r.Release
}

// decodePullResponse requires all four numbers, as RocketMQ's clients do. An offset that
// defaulted to 0 would rewind the group.
func decodePullResponse(f *Frame) (*protocol.PullMessageResponse, error) {
	h := f.header()
	r := &protocol.PullMessageResponse{
		Code:            protocol.Code(f.Code),
		NextBeginOffset: h.long("nextBeginOffset"),
		MinOffset:       h.long("minOffset"),
		MaxOffset:       h.long("maxOffset"),
		SuggestBrokerID: h.long("suggestWhichBrokerId"),
		Epoch:           h.epoch(),
		Incarnation:     h.text(fieldIncarnation),
		Cluster:         h.text("cluster"),
	}
	for item := range strings.FieldsSeq(h.text("lost")) {
		offset, err := strconv.ParseInt(item, 10, 64)
		if err != nil {
			return nil, fmt.Errorf("header field lost: %.20q is not an offset", item)
		}
		r.Lost = append(r.Lost, offset)
	}
	var err error
	if b := f.buffer; b != nil {
		b.Records, err = appendRecords(b.Records, f.Body)
		r.Records, r.Release = b.Records, b.Release
	} else {
		r.Records, err = splitRecords(f.Body)
	}
	if h.err == nil {
		h.err = err
	}
	r.Private = len(r.Records) > 1 // a single one may be smaller than its frame's header
	return r, h.err
}

// splitRecords splits concatenated stored records into subslices of b.
func splitRecords(b []byte) ([][]byte, error) { return appendRecords(nil, b) }

// appendRecords is splitRecords into an empty slice.
func appendRecords(records [][]byte, b []byte) ([][]byte, error) {
	const word = 4
	n := 0
	for rest := b; len(rest) > 0; n++ {
		if len(rest) < word {
			return nil, fmt.Errorf("%w: %d trailing bytes after the last record", errBadHeader, len(rest))
		}
		size := binary.BigEndian.Uint32(rest)
		if size < word || uint64(size) > uint64(len(rest)) {
			return nil, fmt.Errorf("%w: a record declares %d bytes, but %d remain", errBadHeader, size, len(rest))
		}
		rest = rest[size:]
	}
	if n == 0 {
		return nil, nil
	}
	if cap(records) < n {
		records = make([][]byte, n)
	}
	records = records[:n]
	for i := range records {
		size := binary.BigEndian.Uint32(b)
		records[i], b = b[:size:size], b[size:]
	}
	return records, nil
}
