package migrate_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/migrate"
)

func TestSendsThatWaitForAStalledDiskAreNotRepeated(t *testing.T) {
	var lines strings.Builder
	for i := range 30 {
		fmt.Fprintf(&lines, `{"topic":"orders","id":"ID%d","body":"%[1]d"}`+"\n", i)
	}
	load := func(ctx context.Context, _, to cluster) error {
		_, err := migrate.Import(ctx, to.endpoint(), strings.NewReader(lines.String()), migrate.ImportOptions{})
		return err
	}
	for name, tc := range map[string]struct {
		copy        func(ctx context.Context, from, to cluster) error
		cancelAfter time.Duration
	}{
		"import":           {load, time.Hour},
		"cancelled import": {load, time.Second},
		"migrate": {func(ctx context.Context, from, to cluster) error {
			_, err := migrate.Run(ctx, from.endpoint(), to.endpoint(), migrate.Options{})
			return err
		}, time.Hour},
	} {
		for kind, group := range map[string]pocketmq.BrokerGroup{
			"single": {Name: "a"}, "slave": {Name: "a", Slaves: 1},
		} {
			t.Run(name+"/"+kind, func(t *testing.T) {
				bubble(t, func(t *testing.T) {
					cfg := orders(1)
					cfg.Dir, cfg.Groups, cfg.Transport = t.TempDir(), []pocketmq.BrokerGroup{group}, overFrames()
					from, to := start(t, orders(1)), start(t, cfg)
					from.send(0, 30)
					require.NoError(t, to.SlowDisk("a", 0, 20*time.Second))
					time.AfterFunc(21*time.Second, func() { assert.NoError(t, to.SlowDisk("a", 0, 0)) })
					ctx, cancel := context.WithTimeout(t.Context(), tc.cancelAfter)
					defer cancel()
					for runs, err := 1, tc.copy(ctx, from, to); err != nil; runs, err = runs+1, tc.copy(t.Context(), from, to) {
						require.Less(t, runs, 20, err)
					}
					time.Sleep(time.Minute)
					assert.Equal(t, numbers(0, 30), bodies(to.stored("orders")))
				})
			})
		}
	}
}
