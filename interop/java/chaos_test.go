package java

import (
	"context"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/interop/internal/chaostest"
	"github.com/pocketmq/pocketmq/mqtest"
)

// TestJavaClientUnderChaos uses the client's default intervals, and the version of -rocketmq.
func TestJavaClientUnderChaos(t *testing.T) {
	j := startJVM(t, nil, "-cp", needKit(t).servers, "-Dinterop.applicationOnly=true",
		"-Drocketmq.client.rebalance.waitInterval=20000", "-Drocketmq.client.rebalance.minInterval=1000")
	summary(t, "chaos")
	for _, mode := range []string{"default", "strict"} {
		t.Run(mode, func(t *testing.T) {
			chaostest.Run(t, "java/"+mode, func(t *testing.T, app chaostest.Case) chaostest.App {
				c := mqtest.Run(t, pocketmq.ClusterConfig{Transport: pocketmq.TCP("127.0.0.1"), Strict: mode == "strict", Topics: map[string]int{"orders": 4}})
				addr := c.NameServerAddrs()[0]
				j.run(t, "app-start", addr, strconv.Itoa(app.Members), strconv.FormatBool(app.Ordered), strconv.FormatBool(app.Transaction))
				t.Cleanup(func() {
					_, err := j.try(context.Background(), "app-stop", addr)
					assert.NoError(t, err)
				})
				return chaostest.App{
					Cluster: c, Name: "orders",
					Received: func() []string { return strings.Fields(j.run(t, "app-received", addr)) },
					Send: func(body string) error {
						_, err := j.try(t.Context(), "app-send", addr, body)
						return err
					},
				}
			})
		})
	}
}
