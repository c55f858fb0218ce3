package message

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestARecordIsDecodedAsPartOfTheLightQueueThatWasRead(t *testing.T) {
	m := Message{Topic: "T", Tombstone: true, LightQueues: []string{LightQueue("a"), LightQueue("b")}}
	props := m.AppendProperties(nil, "")
	assert.Len(t, props, m.fieldsSize())
	rec, err := AppendRecord(nil, &Record{Topic: "T", QueueID: 3, QueueOffset: 40, Properties: string(AppendProperty(props, PropInnerMultiQueueOffset, "7,9"))})
	require.NoError(t, err)
	for topic, want := range map[string][]any{
		"T":             {Queue{"T", "b", 3}, int64(40)},
		LightQueue("b"): {Queue{LightQueue("b"), "b", 0}, int64(9)},
		LightQueue("c"): {Queue{"T", "b", 3}, int64(40)},
	} {
		e, err := new(Codec).DecodeExt(rec, "b", topic)
		require.NoError(t, err)
		assert.Equal(t, want, []any{e.Queue, e.QueueOffset}, topic)
		assert.Equal(t, Message{Topic: "T", Tombstone: true}, e.Message, "forwarding it must not fill the light queues again")
	}
}
