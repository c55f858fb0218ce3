package chaostest

import (
	"flag"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
)

var (
	selected = flag.String("chaos.cases", "three", "`REGEXP` of the cases: three, twelve, members, ordered, transaction")
	settings = flag.String("chaos.settings", "1 2 3", "chaos settings, separated by spaces")
	parallel = flag.Int("chaos.parallel", 8, "concurrent runs of a case; use 1 to measure")
)

// Case describes an application with one producer and one group of push consumers.
type Case struct {
	Name              string
	Messages, Members int
	Ordered           bool // all messages have one sharding key, and the consumers keep their order
	Transaction       bool // local transactions and checks commit
}

var cases = []Case{
	{Name: "three", Messages: 3, Members: 1},
	{Name: "twelve", Messages: 12, Members: 1},
	{Name: "members", Messages: 3, Members: 2},
	{Name: "ordered", Messages: 12, Members: 1, Ordered: true},
	{Name: "transaction", Messages: 3, Members: 1, Transaction: true},
}

// App is a started Case with a cluster of its own.
type App struct {
	Cluster  *pocketmq.Cluster
	Name     string                  // of the topic and the consumer group
	Send     func(body string) error // synchronous
	Received func() []string         // the bodies of all deliveries, in order
}

// Run runs the selected cases without chaos and with each setting. client names the printed lines.
func Run(t *testing.T, client string, start func(*testing.T, Case) App) {
	pattern, err := regexp.Compile(*selected)
	require.NoError(t, err)
	require.Positive(t, *parallel, "-chaos.parallel")
	for _, c := range cases {
		if !pattern.MatchString(c.Name) {
			continue
		}
		measure := func(settings ...string) []time.Duration {
			var runs errgroup.Group
			runs.SetLimit(*parallel)
			times := make([]time.Duration, len(settings))
			for i, setting := range settings {
				runs.Go(func() error {
					t.Run(c.Name+"/"+setting, func(t *testing.T) { times[i] = start(t, c).run(t, c, setting) })
					return nil
				})
			}
			_ = runs.Wait() // always nil
			slices.Sort(times)
			return slices.DeleteFunc(times, func(d time.Duration) bool { return d == 0 }) // failed or not selected
		}
		// The first run may be cold.
		if off, on := measure("off", "off", "off"), measure(strings.Fields(*settings)...); len(off) > 0 && len(on) > 0 {
			base := off[len(off)/2]
			fmt.Printf("interop: %s: chaos/%s: %.2f s without chaos; %d settings add %.2f s (median), %.2f s (worst)\n",
				client, c.Name, base.Seconds(), len(on), (on[len(on)/2] - base).Seconds(), (on[len(on)-1] - base).Seconds())
		}
	}
}

// run returns the time from the first send to the end of WaitConsumed.
func (a App) run(t *testing.T, c Case, setting string) time.Duration {
	require.NoError(t, a.Cluster.SetChaos(t.Context(), setting))
	var sent, listed []string
	begin := time.Now()
	for i := range c.Messages {
		sent = append(sent, fmt.Sprintf("m%02d", i+1))
		for attempt := 1; ; attempt++ {
			err := a.Send(sent[i])
			if err == nil {
				break
			}
			require.NotEqual(t, "off", setting, err)
			require.True(t, c.Ordered || strings.Contains(setting, ":"), "by default only Java's send with a selector fails: %v", err)
			t.Logf("the application repeats %s after: %.200q", sent[i], err)
			require.Less(t, attempt, 3, "a named restart may fail a second attempt, but no third")
		}
	}
	sending := time.Since(begin)
	mqtest.WaitConsumed(t, a.Cluster, a.Name)
	took, got := time.Since(begin), a.Received()
	var faults []string
	for _, f := range a.Cluster.Chaos().Faults {
		faults = append(faults, fmt.Sprint(f.Kind, "@", f.Number))
	}
	t.Logf("%s: sent in %.2f s, consumed in %.2f s: %v, faults %v", t.Name(), sending.Seconds(), took.Seconds(), got, faults)

	var firsts []string // a consumer that resumes at its committed offset repeats messages
	for _, body := range got {
		if !slices.Contains(firsts, body) {
			firsts = append(firsts, body)
		}
	}
	require.ElementsMatch(t, sent, firsts)
	if c.Ordered {
		assert.Equal(t, sent, firsts)
	}
	if seed, err := strconv.Atoi(a.Cluster.Chaos().Setting); err == nil && seed%5 != 0 {
		assert.Contains(t, got[slices.Index(got, sent[0])+1:], sent[0], "the first message arrives twice")
	}
	for _, m := range mqtest.Messages(t, a.Cluster, a.Name) {
		listed = append(listed, string(m.Body))
	}
	assert.ElementsMatch(t, sent, listed)
	return took
}
