package migrate

import (
	"encoding/json"
	"fmt"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/message"
)

// FuzzParseLine checks that an accepted line becomes a message with exactly its properties, and
// survives being written again.
func FuzzParseLine(f *testing.F) {
	f.Add([]byte(`{"topic":"t","id":"A","tag":"a","keys":["k"],"properties":{"p":"v"},"reserved":{"RETRY_TOPIC":"o"},"lastError":"e","born":"2026-01-31T12:00:00Z","body":"x"}`))
	f.Add([]byte("\uFEFF" + `{"topic":"t","queue":1,"slot":1,"slots":2,"bodyBase64":"/wA=","deliverAt":"2026-01-31T12:00:00+01:00"}` + "\r"))
	f.Add([]byte(`{"tombstone":true,"compacted":true}`))
	to := queue{broker: &broker{cluster: &cluster{codec: message.NewCodec()}}, topic: "t"}
	f.Fuzz(func(t *testing.T, text []byte) {
		l, err := parseLine(text)
		if err != nil || l == nil {
			return
		}
		out, err := l.outgoing(to)
		require.NoError(t, err)
		for name, value := range message.Properties(string(out.properties)) {
			require.False(t, isControl(name), name)
			require.True(t, message.IsReserved(name) || l.Properties[name] == value, name)
		}
		written, err := json.Marshal(l)
		if err != nil { // a year beyond 9999
			return
		}
		again, err := parseLine(written)
		require.NoError(t, err)
		require.Equal(t, string(l.body()), string(again.body()))
	})
}

func FuzzOrigin(f *testing.F) {
	f.Add("token:1:2:3:4,5:broker:a")
	f.Add("00112233445566778899aabbccddeeff")
	f.Add("00112233445566778899aabbccddeeff#2")
	f.Add("import#1")
	f.Fuzz(func(t *testing.T, text string) {
		read := func(properties []byte) origin {
			raw, err := message.AppendRecord(nil, &message.Record{Topic: "t", Body: []byte("x"), Properties: string(properties)})
			if err != nil {
				t.Skip(err)
			}
			return newRecord(raw, "t").origin()
		}
		check := originCheck("t", 0, 0)
		if o := read(message.AppendProperty(nil, message.PropMigratedFrom, strconv.FormatUint(check, 36)+":"+text)); o.token != "" || o.imported || o.timer != (timerID{}) {
			require.Equal(t, o, read(o.appendProperty(nil, check)))
			require.Zero(t, read(o.appendProperty(nil, originCheck("t", 0, 1))), "a retry is not a copy")
		}
	})
}

func TestABadLineTakesMemoryInProportionToItsSize(t *testing.T) {
	var names strings.Builder
	for i := range 300_000 {
		fmt.Fprintf(&names, `"%x":"",`, i)
	}
	for name, fields := range map[string]string{
		"keys":             `"keys":[` + strings.Repeat(`"",`, 300_000) + `""]`,
		"keys, few enough": `"keys":[` + strings.Repeat(`"",`, 15_000) + `""],"lastError":"` + strings.Repeat("x", 100_000) + `"`,
		"properties":       `"properties":{` + names.String() + `"x":""}`,
		"reserved":         `"reserved":{` + names.String() + `"x":""}`,
	} {
		text := []byte(`{"topic":"t","body":"x",` + fields + `}`)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := parseLine(text)
		runtime.ReadMemStats(&after)
		require.Error(t, err, name)
		require.Less(t, after.TotalAlloc-before.TotalAlloc, 16*uint64(len(text)), name)
	}
}
