package consume

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/filter"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// batchWorld has one inner batch at offsets 0 to 2: m0 and m2 tagged x, m1 tagged y.
// edit may change the record.
func batchWorld(t *testing.T, edit func(*message.Record)) *world {
	w := newWorld(t, "a")
	w.topic(testTopic, "a", 1)
	rec := message.Record{Topic: testTopic, SysFlag: message.FlagInnerBatch | message.FlagNeedUnwrap, Properties: "UNIQ_KEY\x01batch\x02INNER_NUM\x013\x02"}
	for i, body := range numbered(0, 3) {
		m := message.Message{Tag: []string{"x", "y", "x"}[i]}
		rec.Body = message.AppendBatch(rec.Body, int32(i), []byte(body), m.AppendProperties(nil, "id-"+body))
	}
	if edit != nil {
		edit(&rec)
	}
	data, err := message.AppendRecord(nil, &rec)
	require.NoError(t, err)
	w.brokers["a"].queues[queueOf("a", 0)].records = [][]byte{data}
	w.brokers["a"].answer = func(q *protocol.PullMessageRequest) (*protocol.PullMessageResponse, error) {
		if q.Topic != testTopic || q.Offset >= 3 {
			if q.Commit {
				w.change(func() { w.brokers["a"].commits[message.Queue{Topic: q.Topic, BrokerName: "a"}] = q.CommitOffset })
			}
			return &protocol.PullMessageResponse{Code: protocol.PullNotFound, NextBeginOffset: q.Offset}, nil
		}
		return &protocol.PullMessageResponse{Records: [][]byte{data}, NextBeginOffset: 3, MaxOffset: 3}, nil
	}
	return w
}

func taggedX(c *Config) {
	tags, _ := filter.ParseTags("x")
	c.Subscriptions = map[string]Filter{testTopic: {Tags: tags}}
}

func TestInnerBatchIsSplitBeforeTheTagFilter(t *testing.T) {
	for name, edit := range map[string]func(*message.Record){
		"plain": nil,
		"compressed": func(rec *message.Record) {
			body, flag, _ := new(message.Codec).Compress(nil, rec.Body, message.Zlib)
			rec.Body, rec.SysFlag = body, rec.SysFlag|flag
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, in := batchWorld(t, edit), new(inbox)
				e, _ := w.member("c1", in, taggedX)
				start(t, e)
				time.Sleep(6 * time.Second)
				assert.Equal(t, []string{"m0", "m2"}, in.bodies())
				assert.Equal(t, int64(3), w.committed(queueOf("a", 0)))
			})
		})
	}
}

func TestReadsBeginAndEndInsideAnInnerBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, q := batchWorld(t, nil), queueOf("a", 0)
		w.brokers["a"].commits[q] = 1
		e, _ := w.poller("c1", nil)
		start(t, e)
		assert.Equal(t, []int64{1, 2}, pollAll(t, e, 10))
		read, err := e.Pull(t.Context(), q, 1, 1)
		require.NoError(t, err)
		require.Len(t, read.Messages, 1)
		m := read.Messages[0]
		assert.Equal(t, []any{"m1", "y", "id-m1", int32(1), int64(2)}, []any{string(m.Body), m.Tag, m.MsgID, m.Flag, read.Next})
	})
}

func TestOnlyTheFailedMessageOfAnInnerBatchIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := batchWorld(t, nil)
		e, _ := w.member("c1", &inbox{fail: func(m *message.Ext) error {
			if m.QueueOffset == 1 {
				return errors.New("no")
			}
			return nil
		}}, nil)
		start(t, e)
		time.Sleep(time.Minute)
		assert.Empty(t, w.backs("a"))
		sends := w.sends("a")
		require.Len(t, sends, 1)
		assert.Equal(t, []any{"m1", int32(0)}, []any{string(sends[0].req.Body), sends[0].req.SysFlag})
	})
}

func TestMalformedInnerBatchBecomesADeadLetter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, in := batchWorld(t, func(rec *message.Record) { rec.Body = rec.Body[:len(rec.Body)-1] }), new(inbox)
		e, _ := w.member("c1", in, taggedX)
		start(t, e)
		time.Sleep(6 * time.Second)
		assert.Empty(t, in.all())
		backs := w.backs("a")
		require.Len(t, backs, 1)
		assert.Equal(t, -1, backs[0].req.DelayLevel)
		assert.Equal(t, int64(3), w.committed(queueOf("a", 0)))
	})
}
