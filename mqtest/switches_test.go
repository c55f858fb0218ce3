package mqtest_test

import (
	"os"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
)

// stopping is a recorder whose Fatalf ends only the calling goroutine.
type stopping struct{ testing.TB }

func (s stopping) Fatalf(format string, args ...any) {
	s.Errorf(format, args...)
	runtime.Goexit()
}

func TestSwitchesMeanTheSameAsInTheKits(t *testing.T) {
	table, err := os.ReadFile("../testkit/switches.txt")
	require.NoError(t, err)
	for line := range strings.Lines(string(table)) {
		row := strings.Fields(line)
		if row[0] == "#" || row[2] != "-" {
			continue
		}
		name, variable, own, want := row[0], row[1], row[3], strings.Join(row[4:], " ")
		t.Run(strings.Join(row[:4], " "), func(t *testing.T) {
			t.Setenv("POCKETMQ_"+strings.ToUpper(name), strings.TrimPrefix(variable, "-"))
			cfg := pocketmq.ClusterConfig{Strict: own == "true"}
			if own == "dir" {
				cfg.Dir = t.TempDir()
			}
			var got string
			r := record(t, func(t testing.TB) {
				done := make(chan struct{})
				go func() {
					defer close(done)
					c := mqtest.Run(stopping{t}, cfg)
					if name == "strict" {
						got = strconv.FormatBool(c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", MessageType: pocketmq.MessageTypeMixed}) != nil)
						return
					}
					if own != "-" && own != "dir" {
						mqtest.Chaos(stopping{t}, c, own)
					}
					got = c.Chaos().Setting
				}()
				<-done
			})
			if failure, fails := strings.CutPrefix(want, "fails:"); fails {
				assert.Regexp(t, failure, strings.Join(r.errors, "\n"))
			} else {
				assert.Empty(t, r.errors)
				assert.Regexp(t, "^"+want+"$", got)
			}
		})
	}
}
