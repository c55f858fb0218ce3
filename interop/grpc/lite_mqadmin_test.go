package grpc

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// TestLiteMqadmin is in this module because it needs a lite consumer, and mqadmin 5.5.
func TestLiteMqadmin(t *testing.T) {
	needInstalled(t)
	var reference *apache
	if *onApache {
		reference = startLiteApache(t, append([]string{"-Xmx1g"}, quickJVM...))
	}
	r, home := newRun(t, startDriver(t, "Go"), sdkScenario{name: "lite-mqadmin"}, reference), t.TempDir()
	r.name = "chat"
	mqadmin := func(line string, patterns ...string) string {
		t.Helper()
		out, err := inHome(home, slices.Concat(java(t, filepath.Join(*installed, "apache"), home), quickJVM,
			[]string{"-Drocketmq.home.dir=" + home, "org.apache.rocketmq.tools.command.MQAdminStartup"}, strings.Fields(line), []string{"-n", r.nameServers[0]})).CombinedOutput()
		require.NoError(t, err, "%s", out)
		for _, pattern := range patterns {
			assert.Regexp(t, pattern, string(out), line)
		}
		return string(out)
	}
	mqadmin("updateTopic -c DefaultCluster -t chat -a +message.type=LITE,+lite.topic.expiration=60", `create topic to \S+ success`)
	mqadmin("updateSubGroup -c DefaultCluster -g chat --attributes +lite.bind.topic=chat,+lite.sub.model=Exclusive", `create subscription group to \S+ success`)
	p, c := r.producer(), r.litePush("a", "b")
	p.sendLite("a0", "b0")
	r.settled(2)
	c.do("unsubscribe", fields{"liteTopic": "b"})
	p.sendLite("b1", "b2")

	const date = `\d{4}-\d\d-\d\d \S+`
	mqadmin("getBrokerLiteInfo -c DefaultCluster -d", `127\.0\.0\.1:\d+ +\w+ +-?\d+ +2 +1 `, `Topic Meta: \{"chat":60\}`, `Group Meta: \{"chat":\["chat"\]\}`)
	mqadmin("getParentTopicInfo -p chat", `broker-a +60 +2 +2 +\[chat\]`)
	subscriber := regexp.MustCompile(`\[(\S+)@chat\]`).FindStringSubmatch(mqadmin("getLiteTopicInfo -p chat -l a -s", `broker-a +0 +1 +`+date+` +true +1 `))
	require.NotNil(t, subscriber)
	mqadmin("getLiteClientInfo -p chat -g chat -s -c "+subscriber[1], `broker-a +1 `, `Lite Topics: \[%LMQ%\$chat\$a\]`)
	mqadmin("getLiteGroupInfo -p chat -g chat", `Total Lag Count: 2\n`, `\n1 +b +2 `)
	mqadmin("getLiteGroupInfo -p chat -g chat -l b", `broker-a +3 +1 +2 +`+date)
	mqadmin("triggerLiteDispatch -p chat -g chat", `broker-a +dispatched`)
	mqadmin("triggerLiteDispatch -p chat -g unbound", `broker-a +error`)
}
