package message

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/concurrency/bufpool"
)

func TestExtBufferDecodesLikeDecodeExt(t *testing.T) {
	c := NewCodec()
	var records [][]byte
	for i, m := range []Message{
		{Tag: "a", Keys: []string{"k"}, Properties: map[string]string{"p": "1", "q": "2"}, Body: []byte("one")},
		{},
		{Keys: []string{"k1", "k2"}, Properties: map[string]string{"r": string(bytes.Repeat([]byte("x"), 2*textChunk))}, Body: make([]byte, 9000)},
		{Body: []byte("compressed")},
		{ShardingKey: "s", Tombstone: true, Body: []byte("five")},
	} {
		r := sampleRecord()
		r.Properties, r.Body = string(m.AppendProperties(nil, "")), m.Body
		if i == 3 {
			r.Body, r.SysFlag, _ = c.Compress(nil, m.Body, Zlib)
		}
		rec, err := AppendRecord(nil, r)
		require.NoError(t, err)
		records = append(records, rec)
	}
	var b ExtBuffer
	var gotIDs, wantIDs []string
	foreign := map[string]string{"of": "the user"}
	for range 2 * len(records) {
		want, err := c.AppendExts(nil, records, "broker-a", "orders")
		require.NoError(t, err)
		var got []*Ext
		for _, rec := range records {
			m, err := b.Decode(c, rec, "broker-a", "orders")
			require.NoError(t, err)
			require.Equal(t, len(m.Body) > 0, m.Body != nil)
			_ = append(m.Body, "must not reach the next body"...)
			got = append(got, m)
		}
		require.Equal(t, want, got)
		_, err = b.Decode(c, records[0][:50], "broker-a", "orders")
		require.ErrorIs(t, err, ErrBadRecord)

		gotIDs, wantIDs = append(gotIDs, got[0].MsgID), append(wantIDs, want[0].MsgID)
		body := got[0].Body
		got[0].Properties, got[0].Body = foreign, []byte("replaced")
		b.Reset()
		assert.Zero(t, *got[0])
		if bufpool.Poisons {
			assert.Equal(t, len(body), bytes.Count(body, []byte{0xDB}))
		}
		records = append(records[1:], records[0])
	}
	assert.Equal(t, wantIDs, gotIDs, "strings stay valid")
	assert.Len(t, foreign, 1)
}

func TestCloneSharesNoMemory(t *testing.T) {
	r := sampleRecord()
	m := Message{Tag: "tag", Keys: []string{"k1", "k2"}, ShardingKey: "shard", LiteTopic: "name", Properties: map[string]string{"name": "value"}}
	r.Properties = string(m.AppendProperties(nil, "0A01"))
	e := decode(t, r, "orders")
	e.LightQueues, e.TransactionID, e.Message.LiteTopic = []string{"light"}, "0A01", "name"
	c := e.Clone()
	require.Equal(t, e, c)

	var compare func(name string, a, b reflect.Value)
	compare = func(name string, a, b reflect.Value) {
		switch a.Kind() {
		case reflect.Struct:
			for i := range a.NumField() {
				if a.Type().PkgPath() == reflect.TypeFor[Ext]().PkgPath() {
					compare(a.Type().Field(i).Name, a.Field(i), b.Field(i))
				}
			}
		case reflect.String, reflect.Slice, reflect.Map, reflect.Pointer:
			require.False(t, a.IsZero(), "the test must set %s", name)
			assert.NotEqual(t, a.Pointer(), b.Pointer(), name)
			if a.Kind() == reflect.Slice {
				compare(name, a.Index(0), b.Index(0))
			} else if a.Kind() == reflect.Map {
				compare(name, a.MapKeys()[0], b.MapKeys()[0])
				compare(name, a.MapIndex(a.MapKeys()[0]), b.MapIndex(a.MapKeys()[0]))
			}
		}
	}
	compare("", reflect.ValueOf(*e), reflect.ValueOf(*c))
	assert.Equal(t, new(Ext), new(Ext).Clone())
}
