package java

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/interop/internal/oneport"
)

// TestOnePort runs each client through a forwarded port, which changes at a restart. 4.9.3 names no
// broker in its requests.
func TestOnePort(t *testing.T) {
	const separator = string(filepath.ListSeparator)
	k, program := needKit(t), oneport.Build(t)
	classes, _, _ := strings.Cut(k.classpath, separator)
	old, err := maven(t.Context(), "mvn", t.TempDir(), "-Drocketmq.version=4.9.3")
	require.NoError(t, err)
	for name, options := range map[string][]string{"4.9.3": {"-cp", classes + separator + old}, "5.3.3": nil, "5.3.3-tls": {"-Dtls.enable=true"}} {
		t.Run(name, func(t *testing.T) {
			summary(t, "one port/"+name)
			j := startJVM(t, nil, append(options, "-Dinterop.applicationOnly=true", "-Drocketmq.client.rebalance.waitInterval=3600000")...)
			sees := func(want ...string) {
				t.Helper()
				require.EventuallyWithT(t, func(c *assert.CollectT) { assert.Subset(c, strings.Fields(j.run(t, "port-seen")), want) }, runTimeout, 100*time.Millisecond)
			}
			dir := t.TempDir()
			addr, stop := oneport.Serve(t, program, "-dir", dir, "-topic", "T:4")
			j.run(t, "port-producer", addr)
			oldKey := strings.Fields(j.run(t, "port-send", "old"))[1] // its first delivery fails
			j.run(t, "port-prepare", "pending")
			stop()

			addr, _ = oneport.Serve(t, program, "-dir", dir, "-tx-timeout", "1s", "-tx-interval", "2s", "-levels", "1s 1s 1s")
			j.run(t, "port-producer", addr) // the address in the route, so one connection carries both kinds of request
			id := strings.Fields(j.run(t, "port-send", "new"))[0]
			j.run(t, "port-prepare", "checked")
			j.run(t, "port-consumer", addr, "first")
			sees("new", "pending", "checked")
			assert.Equal(t, "pong", j.run(t, "port-request"))
			j.run(t, "port-consumer", strings.Replace(addr, "127.0.0.1", "localhost", 1), "second")
			sees("first-of-2", "old") // only a notice makes the first one rebalance

			tools := startJVM(t, nil) // queryMsgByUniqueKey works only once in a JVM
			mqadmin := func(line string) string { return tools.run(t, "mqadmin", strings.Fields(line+" -n "+addr)...) }
			assert.Regexp(t, `broker-a +0 +`+addr+` +V5`, mqadmin("clusterList"))
			assert.Regexp(t, `(?s)OffsetID: +`+id+`.*Store Host: +`+addr, mqadmin("queryMsgById -t T -i "+id))
			assert.Contains(t, mqadmin("queryMsgByUniqueKey -t T -i "+oldKey), "UNIQ_KEY="+oldKey)
			assert.Contains(t, mqadmin("consumerConnection -g G"), "V"+strings.ReplaceAll(name[:5], ".", "_"))
		})
	}
}
