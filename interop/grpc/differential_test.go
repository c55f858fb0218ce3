package grpc

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"net"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/testutil/differential"
	"github.com/pocketmq/pocketmq/internal/testutil/differential/wire"
)

var (
	accept       = flag.Bool("accept", false, "replace the recordings of the differential suite instead of checking them")
	onlyScenario = flag.String("scenario", "", "record only the differential scenarios that match this `regexp`")
)

// record compares Apache's outcomes with the recorded ones, or replaces those.
func record(t *testing.T, p differential.Protocol, apache differential.Outcomes) {
	all, err := differential.Recorded(p)
	require.NoError(t, err)
	match := regexp.MustCompile(*onlyScenario)
	maps.DeleteFunc(all, func(name string, _ []string) bool { return match.MatchString(name) })
	maps.Copy(all, apache)
	if *accept {
		require.NoError(t, differential.Record(p, all))
	}
	if err := differential.CheckRecording(p, all); err != nil {
		t.Fatal(err)
	}
	fmt.Printf("interop: differential: %s: ok, %d scenarios\n", p, len(apache))
}

func TestDifferentialRemoting(t *testing.T) {
	needInstalled(t)
	outcomes := make(differential.Outcomes)
	run := func(name string, admin acl.Credentials, settings ...string) {
		require.True(t, t.Run(name, func(t *testing.T) {
			a := startApache(t, admin, append([]string{"-Xmx1g"}, quickJVM...), settings...)
			some, err := wire.Run(t.Context(), wire.Server{
				NameServer: a.nameServers[0], Asynchronous: true, Concurrency: 32, Admin: admin,
				Dial: func(ctx context.Context, addr string) (net.Conn, error) {
					return new(net.Dialer).DialContext(ctx, "tcp", addr)
				},
			}, regexp.MustCompile(*onlyScenario))
			require.NoError(t, err)
			maps.Copy(outcomes, some)
		}))
	}
	run("default", acl.Credentials{})
	run("accounts", acl.NewCredentials("root", secretKey), "authorizationEnabled=true",
		"authorizationMetadataProvider=org.apache.rocketmq.auth.authorization.provider.LocalAuthorizationMetadataProvider")
	record(t, differential.Remoting, outcomes)
}
