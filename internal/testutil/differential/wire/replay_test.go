package wire_test

import (
	"flag"
	"maps"
	"regexp"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/testutil/differential"
	"github.com/pocketmq/pocketmq/internal/testutil/differential/wire"
	"github.com/pocketmq/pocketmq/internal/testutil/pipenet"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/remoting"
)

var (
	update = flag.Bool("update", false, "rewrite the list of differences and docs/compatibility.md")
	only   = flag.String("scenario", "", "run the scenarios that match this `regexp`, and log their outcomes instead of checking them")
)

func TestMain(m *testing.M) { testenv.Main(m) }

func TestOutcomesAreApachesOrListed(t *testing.T) {
	match, err := regexp.Compile(*only)
	require.NoError(t, err)
	ours := make(map[differential.Mode]differential.Outcomes)
	for _, mode := range differential.Modes() {
		ours[mode] = make(differential.Outcomes)
		for _, accounts := range []*acl.Config{nil, {Accounts: []acl.Account{{AccessKey: "root", SecretKey: acl.NewSecret("s"), Admin: true}}}} {
			synctest.Test(t, func(t *testing.T) {
				network := pipenet.New()
				c := mqtest.Run(t, pocketmq.ClusterConfig{Transport: remoting.NewTransport("127.0.0.1", network), Strict: mode == differential.Strict, ACL: accounts})
				outcomes, err := wire.Run(t.Context(), wire.Server{NameServer: c.NameServerAddrs()[0], Dial: network.Dial, Concurrency: -1, Admin: c.Credentials()}, match)
				require.NoError(t, err)
				maps.Copy(ours[mode], outcomes)
			})
		}
	}
	if *only != "" {
		recorded, err := differential.Recorded(differential.Remoting)
		require.NoError(t, err)
		for _, name := range slices.Sorted(maps.Keys(ours[differential.Default])) {
			for _, mode := range differential.Modes() {
				t.Logf("%s, %s mode (- Apache, + PocketMQ):\n%s", name, mode, differential.Diff(recorded[name], ours[mode][name]))
			}
		}
		return
	}
	if *update {
		require.NoError(t, differential.Update(differential.Remoting, ours))
	}
	if err := differential.Check(differential.Remoting, ours); err != nil {
		t.Error(err)
	}
}
