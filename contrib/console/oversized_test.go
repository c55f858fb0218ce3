package console_test

import (
	"runtime"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/console"
)

func TestOversizedRequestsGetAShortRefusal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // not parallel: it measures allocations
		_, a := start(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}}, console.Config{AllowChanges: true})
		for _, size := range []int{40 << 10, 2 << 20} {
			for _, row := range [][3]string{
				{"POST", "topics/T/messages", `{"@": 1}`},
				{"POST", "topics/T/messages", `{"body": "x", "delay": "@"}`},
				{"POST", "topics/T/messages", `{"body": "x", "tag": "@"}`},
				{"POST", "topics/T/messages", `{"body": "x", "properties": {"@": 1}}`},
				{"POST", "topics/T/messages", `{"body": "x", "keys": [` + strings.Repeat(`"a",`, size/2) + `"a"]}`},
				{"POST", "groups/G/reset", `{"topic": "T", "to": "@"}`},
				{"POST", "groups/G/reset", `{"topic": "@", "to": "last"}`},
				{"POST", "fast-forward", `{"duration": "@"}`},
				{"POST", "brokers/@/0/kill", ""},
				{"GET", "messages/@", ""},
				{"GET", "topics/T/messages?@=1", ""},
				{"GET", "topics/T/messages?limit=@", ""},
				{"GET", "@", ""},
			} {
				long := strings.Repeat("x", size)
				path, body := strings.Replace(row[1], "@", long, 1), strings.Replace(row[2], "@", long, 1)
				var before, after runtime.MemStats
				runtime.ReadMemStats(&before)
				got := a.do(row[0], "/api/"+path, body)
				runtime.ReadMemStats(&after)
				assert.Equal(t, 4, got.Code/100, "%.70q", row)
				assert.Less(t, got.Body.Len(), 1200, "%.70q", row)
				if body != "" {
					assert.Less(t, int(after.TotalAlloc-before.TotalAlloc), 2<<20+2*len(body), "%.70q", row)
				}
			}
		}
		a.post("topics/T/messages", `{"tag": "\"", "Body" : "`+strings.Repeat(`x\"\\`, 200<<10)+`"}`)
	})
}
