package main

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/cli"
	"github.com/pocketmq/pocketmq/internal/cli/command"
)

func TestABrokerWithAProxyReadsItsDefaultFile(t *testing.T) {
	t.Parallel()
	root := rocketMQHome(t, map[string]string{"conf/broker.conf": "brokerName=mounted\nnamesrvAddr=file:1"})
	for _, c := range []struct {
		variable string
		args     []string
		want     string
	}{
		{"", []string{"mqbroker"}, "brokerName=broker-a"},
		{"", []string{"mqbroker", "--enable-proxy"}, "brokerName=mounted"},
		{"", []string{"mqbroker", "--enable-proxy"}, "namesrvAddr=file:1"},
		{"variable:1", []string{"mqbroker", "--enable-proxy"}, "namesrvAddr=variable:1"},
		{"variable:1", []string{"mqbroker", "--enable-proxy", "-n", "flag:1"}, "namesrvAddr=flag:1"},
		{"variable:1", []string{"mqbroker", "-c", filepath.Join(root, "conf", "broker.conf")}, "namesrvAddr=file:1"},
	} {
		_, output := runScript(t, map[string]string{"ROCKETMQ_HOME": root, "NAMESRV_ADDR": c.variable}, append(c.args, "-p")...)
		assert.Contains(t, output, "\n"+c.want+"\n", c)
	}
}

func TestScriptsNameWhatTheyIgnore(t *testing.T) {
	t.Parallel()
	root := rocketMQHome(t, map[string]string{"bin/runbroker.sh": "", "conf/rmq.broker.logback.xml": "", "conf/acl/more.yml": ""})
	vars := tlsOptions(t, "tls.server.mode=permissive tls.client.keyPassword=hidden")
	vars["JAVA_OPT_EXT"] = "-Xmx1g -Dfile.encoding=UTF-8 -Duser.home=home -javaagent:a.jar=hidden"
	vars["JAVA_TOOL_OPTIONS"] = "-Drocketmq.home.dir=" + root + " -Drocketmq.namesrv.domain=x"
	vars["HEAP_OPTS"] = "-Xms1g"
	vars["ROCKETMQ_ZONE"] = "east"

	code, output := runScript(t, vars, "mqbroker", "-p")
	require.Equal(t, command.ExitClean, code, output)
	for _, want := range []string{
		"JAVA_OPT_EXT: ignoring -Xmx1g, -Dfile.encoding, -javaagent:a.jar\n", "JAVA_TOOL_OPTIONS: ignoring -Drocketmq.namesrv.domain\n",
		"tls.properties: ignoring tls.client.keyPassword\n", "HEAP_OPTS", "ROCKETMQ_ZONE", "runbroker.sh", "rmq.broker.logback.xml", "more.yml",
	} {
		assert.Contains(t, output, want)
	}
	assert.NotContains(t, output, "hidden")

	code, output = runScript(t, vars, "mqnamesrv", "-n", "127.0.0.1:9876", "-p")
	require.Equal(t, command.ExitClean, code, output)
	assert.Contains(t, output, "-n has no effect")
	assert.NotContains(t, output, "runbroker.sh")

	code, output = runScript(t, tlsOptions(t, "#nothing"), "mqnamesrv", "-p")
	require.Equal(t, command.ExitClean, code, output)
	assert.Contains(t, output, "tls.properties sets no key")

	_, output = runScript(t, map[string]string{"HOME": "home"}, "mqbroker", "-p")
	assert.NotContains(t, output, "ignoring")
}

// startProxy runs a script with a gRPC endpoint. It returns its two ports, and its proxy.log.
func startProxy(t *testing.T, javaOptions, jsonMembers string, args ...string) (ports []string, log string) {
	home := rocketMQHome(t, map[string]string{"logs/empty": ""})
	args = append(args, "-pc", configFile(t, `{"grpcServerPort":0,"remotingListenPort":0,`+jsonMembers+"}"))
	out, errs, exited := make(lineWriter, 1), new(lockedText), make(chan int, 1)
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		exited <- cli.Run(ctx, &command.Env{Out: out, Err: errs, Vars: map[string]string{"HOME": home, "JAVA_OPT": javaOptions}}, args)
		close(out)
	}()
	t.Cleanup(func() {
		cancel()
		assert.Equal(t, command.ExitClean, <-exited, errs.String())
	})
	ready := regexp.MustCompile(`rocketmq-proxy startup successfully, on port (\d+)\n$`).FindStringSubmatch(<-out)
	require.NotNil(t, ready, errs.String())
	second := regexp.MustCompile(`remotingListenPort (\d+) serves `).FindStringSubmatch(errs.String())
	require.NotNil(t, second, errs.String())
	content, err := os.ReadFile(filepath.Join(home, "logs", "rocketmqlogs", "proxy.log"))
	require.NoError(t, err)
	return []string{ready[1], second[1]}, string(content)
}

func TestEachProxyServesBothPortsAndWritesItsLog(t *testing.T) {
	t.Parallel()
	keys := configFile(t, "bindAddress=127.0.0.1 listenPort=0 brokerIP1=127.0.0.1 pocketmq.topics=orders:1")
	for name, c := range map[string]struct {
		args      []string
		hasBroker bool
	}{
		"in the broker": {[]string{"mqbroker", "--enable-proxy", "-c", keys}, true},
		"local":         {[]string{"mqproxy", "-pm", "local", "-bc", keys}, true},
		"cluster":       {[]string{"mqproxy", "--proxyMode", "CLUSTER"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			ns := startMQNameServer(t)
			want := `^The broker\[broker-a, .*\] boot success\. .*\nrocketmq-proxy startup successfully`
			if !c.hasBroker {
				startMQBroker(t, map[string]string{"HOME": t.TempDir()}, "pocketmq.topics=orders:1", "-n", ns)
				want = "^rocketmq-proxy startup successfully"
			}
			ports, log := startProxy(t, "", "", append(c.args, "-n", ns)...)
			assert.Regexp(t, want, log)
			for _, port := range ports {
				assert.Equal(t, pb.Code_OK, routeStatus(t, "127.0.0.1:"+port, "orders"))
			}
		})
	}
}

// At Apache the comment joins the value, which then fails to parse, so the key keeps its default.
func TestAScriptIgnoresAKeyWithACommentAndSaysSo(t *testing.T) {
	t.Parallel()
	root := rocketMQHome(t, map[string]string{"broker.conf": "brokerName = b\nlistenPort = 7000  # the port\n"})
	code, output := runScript(t, nil, "mqbroker", "-p", "-c", filepath.Join(root, "broker.conf"))
	require.Equal(t, command.ExitClean, code, output)
	assert.Contains(t, output, "broker.conf: ignoring listenPort: a comment needs a line of its own\n")
	assert.Contains(t, output, "\nlistenPort=10911\n")
}

func TestAScriptIgnoresTheKeysOfTheOtherServerAndSaysSo(t *testing.T) {
	t.Parallel()
	file := configFile(t, "brokerName=b deleteWhen=04 listenPort=7000 clusterTest=false")
	for name, want := range map[string]string{
		"mqnamesrv": "broker.conf: ignoring keys that are for mqbroker: brokerName, deleteWhen\n",
		"mqbroker":  "broker.conf: ignoring keys that are for mqnamesrv: clusterTest\n",
	} {
		code, output := runScript(t, nil, name, "-p", "-c", file)
		assert.Equal(t, command.ExitClean, code, output)
		assert.Contains(t, output, want)
		assert.Contains(t, output, "\nlistenPort=7000\n")
	}
}

func TestANameServerStartsWithApachesDefaults(t *testing.T) {
	t.Parallel()
	const defaults = "productEnvName=center clusterTest=false orderMessageEnable=false returnOrderTopicConfigToBroker=true " +
		"scanNotActiveBrokerInterval=5000 supportActingMaster=false enableAllTopicList=true enableTopicList=true " +
		"notifyMinBrokerIdChanged=false enableControllerInNamesrv=false needWaitForService=false serverWorkerThreads=8"
	ns := startScript(t, "mqnamesrv", map[string]string{"HOME": t.TempDir()}, defaults, `address (\S+)\n$`)
	assert.Contains(t, ns.stop(), "ignoring orderMessageEnable=false")
}
