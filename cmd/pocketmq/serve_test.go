package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/cli"
	"github.com/pocketmq/pocketmq/internal/cli/command"
	"github.com/pocketmq/pocketmq/internal/cli/conf"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// asProgram makes the test binary the program itself: "1", "few files" with a low
// limit of open files, or a program that does not end when it should, "hang".
const asProgram = "POCKETMQ_TEST_AS_PROGRAM"

func TestMain(m *testing.M) {
	switch os.Getenv(asProgram) {
	case "1":
		main()
	case "few files":
		if err := limitOpenFiles(); err != nil {
			panic(err)
		}
		main()
	case "hang":
		ctx, stop := untilSignal()
		defer stop()
		fmt.Println("ready")
		<-ctx.Done()
		fmt.Println("closing")
		select {}
	}
	testenv.Main(m)
}

// process is the program as a process of its own.
type process struct {
	t    *testing.T
	cmd  *exec.Cmd
	out  *bufio.Reader
	errs *strings.Builder
	in   io.Closer // set where closing it stands in for an interrupt
}

func start(t *testing.T, as string, args ...string) *process {
	t.Helper()
	exe, err := os.Executable()
	require.NoError(t, err)
	return startProgram(t, exe, []string{asProgram + "=" + as}, args...)
}

func startProgram(t *testing.T, program string, env []string, args ...string) *process {
	t.Helper()
	p := &process{t: t, cmd: exec.Command(program, args...), errs: new(strings.Builder)}
	p.cmd.Env = append(os.Environ(), env...)
	p.cmd.Stderr = p.errs
	if runtime.GOOS == "windows" && len(args) > 0 && args[0] == "serve" { // it cannot signal a process
		in, err := p.cmd.StdinPipe()
		require.NoError(t, err)
		p.cmd.Args, p.in = append(p.cmd.Args, "-exit-with-stdin"), in
	}
	out, err := p.cmd.StdoutPipe()
	require.NoError(t, err)
	p.out = bufio.NewReader(out)
	require.NoError(t, p.cmd.Start())
	t.Cleanup(func() {
		if p.cmd.ProcessState == nil {
			_ = p.cmd.Process.Kill()
			_ = p.cmd.Wait()
		}
	})
	return p
}

// line reads a line of standard output.
func (p *process) line() string {
	p.t.Helper()
	line, err := p.out.ReadString('\n')
	if err != nil {
		_ = p.cmd.Wait()
		require.NoError(p.t, err, "it ended: %v\n%s", p.cmd.ProcessState, p.errs)
	}
	return strings.TrimSuffix(line, "\n")
}

// ready reads a ready line and returns its address.
func (p *process) ready(what string) (addr string) {
	p.t.Helper()
	m := regexp.MustCompile(`^` + what + ` (\S+) ready$`).FindStringSubmatch(p.line())
	require.NotNil(p.t, m, "want a line of %s", what)
	return m[1]
}

// end sends a signal and returns the exit code, -1 when the signal ended it.
func (p *process) end(s os.Signal) int {
	p.t.Helper()
	if p.in != nil && s == os.Interrupt {
		require.NoError(p.t, p.in.Close())
	} else {
		require.NoError(p.t, p.cmd.Process.Signal(s))
	}
	code := p.wait()
	if runtime.GOOS == "windows" && s == os.Kill && code == 1 {
		return -1
	}
	return code
}

func needSignals(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows cannot send a signal to a process")
	}
}

func (p *process) wait() int {
	p.t.Helper()
	rest, err := p.out.ReadString(0)
	assert.Empty(p.t, rest, "nothing else on standard output")
	assert.Error(p.t, err)
	var exit *exec.ExitError
	if err := p.cmd.Wait(); !errors.As(err, &exit) {
		require.NoError(p.t, err)
	}
	return p.cmd.ProcessState.ExitCode()
}

// freePorts returns two ports that are free now.
var freePorts = []string{"-namesrv", "127.0.0.1:0", "-group", "broker-a@127.0.0.1:0"}

func producerAt(t *testing.T, nameServer string) *pocketmq.Producer {
	t.Helper()
	return producerOver(t, pocketmq.TCP("127.0.0.1"), nameServer)
}

func producerOver(t *testing.T, over pocketmq.Transport, nameServer string) *pocketmq.Producer {
	t.Helper()
	p, err := pocketmq.NewProducer(pocketmq.ProducerConfig{NameServers: []string{nameServer}, Transport: over})
	require.NoError(t, err)
	require.NoError(t, p.Start(t.Context()))
	t.Cleanup(func() { assert.NoError(t, p.Close()) })
	return p
}

func adminAt(t *testing.T, nameServer string) *pocketmq.Admin {
	t.Helper()
	a, err := pocketmq.NewAdmin(pocketmq.AdminConfig{NameServers: []string{nameServer}, Transport: pocketmq.TCP("127.0.0.1")})
	require.NoError(t, err)
	require.NoError(t, a.Start(t.Context()))
	t.Cleanup(func() { assert.NoError(t, a.Close()) })
	return a
}

// stored counts the messages of a topic.
func stored(t *testing.T, nameServer, topic string) (n int64) {
	t.Helper()
	stats, err := adminAt(t, nameServer).TopicStats(t.Context(), topic)
	require.NoError(t, err)
	for _, s := range stats {
		n += s.MaxOffset
	}
	return n
}

func TestServePrintsReadyLinesAndExitsOnASignal(t *testing.T) {
	for _, end := range []os.Signal{os.Interrupt, syscall.SIGTERM, syscall.SIGHUP} {
		t.Run(end.String(), func(t *testing.T) {
			t.Parallel()
			if end != os.Interrupt {
				needSignals(t)
			}
			if signal.Ignored(end) {
				t.Skip("it is ignored here, as by nohup, and so it is by what this test starts")
			}
			p := start(t, "1", "serve", "-namesrv", "127.0.0.1:0", "-namesrv", "localhost:0",
				"-group", "broker-b@127.0.0.1:0", "-group", "broker-a:0", "-topic", "orders:3")
			first, second := p.ready("namesrv"), p.ready("namesrv")
			brokers := []string{p.ready("broker broker-b 0"), p.ready("broker broker-a 0")}
			assert.NotEqual(t, first, second)
			assert.NotEqual(t, brokers[0], brokers[1])

			for _, ns := range []string{first, second} {
				route, err := adminAt(t, ns).Route(t.Context(), "orders")
				require.NoError(t, err)
				require.Len(t, route.Queues, 2)
				for _, q := range route.Queues {
					assert.Equal(t, 3, q.WriteQueues)
				}
			}
			r, err := producerAt(t, first).Send(t.Context(), &pocketmq.Message{Topic: "orders", Body: []byte("one")})
			require.NoError(t, err)
			assert.NotEmpty(t, r.MsgID)

			assert.Equal(t, command.ExitClean, p.end(end))
			assert.Empty(t, p.errs.String())
		})
	}
}

// Slaves start, listen at their configured addresses, and have every acknowledged message.
func TestServeReplicates(t *testing.T) {
	for _, failover := range []bool{false, true} {
		t.Run(fmt.Sprint("failover ", failover), func(t *testing.T) {
			t.Parallel()
			dir, second := t.TempDir(), "127.0.0.2"
			if runtime.GOOS == "darwin" { // its loopback has one address
				second = "127.0.0.1"
			}
			args := []string{"serve", "-dir", dir, "-namesrv", "127.0.0.1:0", "-replication", "sync", "-topic", "orders:2",
				"-group", "broker-a:2@127.0.0.1:0," + second + ":0", "-group", "broker-b"}
			if failover {
				args = append(args, "-failover")
			}
			p := start(t, "1", args...)
			ns := p.ready("namesrv")
			p.ready("broker broker-a 0")
			assert.Contains(t, p.ready("broker broker-a 1"), second+":")
			assert.Contains(t, p.ready("broker broker-a 2"), "127.0.0.1:")
			p.ready("broker broker-b 0")

			route, err := adminAt(t, ns).Route(t.Context(), "orders")
			require.NoError(t, err)
			require.Len(t, route.Brokers, 2)
			assert.Len(t, route.Brokers[0].Addrs, 3)
			assert.Len(t, route.Brokers[1].Addrs, 1)
			producer := producerAt(t, ns)
			for _, group := range []string{"broker-a", "broker-b"} { // a master without slaves waits for none
				_, err := producer.SendTo(t.Context(), pocketmq.MessageQueue{Topic: "orders", BrokerName: group}, &pocketmq.Message{Topic: "orders", Body: []byte("one")})
				require.NoError(t, err, group)
			}
			assert.Equal(t, command.ExitClean, p.end(os.Interrupt))
			assert.NotContains(t, p.errs.String(), "ERROR")
			for id := range 3 {
				assert.DirExists(t, filepath.Join(dir, fmt.Sprintf("broker-a-%d", id)))
			}
		})
	}
}

// Members of one process reach each other over loopback.
func TestSlavesFindTheirMasterWhateverHostIsAdvertised(t *testing.T) {
	s := resolved(t, "-namesrv", ":0", "-group", "broker-a:1@:0,:0", "-replication", "sync", "-advertise", "192.0.2.7")
	followed := make(chan pocketmq.MasterFollowed, 1)
	cfg := s.ClusterConfig("", pocketmq.TCPWith(s.TCP))
	cfg.OnEvent = func(e pocketmq.Event) {
		if e, ok := e.(pocketmq.MasterFollowed); ok {
			select {
			case followed <- e:
			default:
			}
		}
	}
	c, err := pocketmq.StartCluster(t.Context(), cfg)
	require.NoError(t, err)
	defer func() { assert.NoError(t, c.Close()) }()
	select {
	case e := <-followed:
		assert.Contains(t, e.Addr, "127.0.0.1:")
	case <-time.After(20 * time.Second):
		assert.Fail(t, "the slave does not follow", "%+v", c.Broker("broker-a", 1).Status().Master)
	}
}

func TestASecondSignalEndsTheProcessUnlessItEchoesTheFirst(t *testing.T) {
	needSignals(t)
	p := start(t, "hang")
	require.Equal(t, "ready", p.line())
	first := time.Now()
	require.NoError(t, p.cmd.Process.Signal(syscall.SIGTERM))
	require.Equal(t, "closing", p.line())
	go func() {
		for p.cmd.Process.Signal(syscall.SIGTERM) == nil {
			<-time.After(signalEcho / 10)
		}
	}()
	assert.Equal(t, -1, p.end(syscall.SIGTERM))
	assert.GreaterOrEqual(t, time.Since(first), signalEcho)
}

func TestMembersReachEachOtherWhateverIsAdvertised(t *testing.T) {
	c, err := pocketmq.StartCluster(t.Context(), pocketmq.ClusterConfig{
		Transport: pocketmq.TCP("127.0.0.1"), Topics: map[string]int{"T": 1},
		Groups: []pocketmq.BrokerGroup{{Name: "a", Slaves: 1, Addrs: []string{"0.0.0.0:0", "0.0.0.0:0"}, Config: pocketmq.BrokerConfig{AdvertiseAddr: "203.0.113.7"}}},
	})
	require.NoError(t, err)
	defer c.Close()
	slave, err := c.Transport().DialBroker(t.Context(), protocol.Dial{Addr: c.Broker("a", 1).Addr()})
	require.NoError(t, err)
	defer slave.Close()
	_, err = slave.GetTopicConfig(t.Context(), &protocol.GetTopicConfigRequest{Topic: "T"})
	assert.NoError(t, err, "it has copied the topics of its master")
}

// Acknowledged messages and settings changed over the wire survive.
func TestServeWithADirKeepsMessagesAfterAKill(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	args := append([]string{"serve", "-dir", dir}, freePorts...)
	p := start(t, "1", args...)
	ns := p.ready("namesrv")
	p.ready("broker broker-a 0")
	require.NoError(t, adminAt(t, ns).CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "orders", ReadQueues: 2, WriteQueues: 2}))
	producer := producerAt(t, ns)
	const total = 20
	for i := range total {
		_, err := producer.Send(t.Context(), &pocketmq.Message{Topic: "orders", Body: fmt.Append(nil, i)})
		require.NoError(t, err)
	}
	assert.Equal(t, -1, p.end(os.Kill))

	p = start(t, "1", args...)
	ns = p.ready("namesrv")
	p.ready("broker broker-a 0")
	assert.EqualValues(t, total, stored(t, ns, "orders"))
	assert.Equal(t, command.ExitClean, p.end(os.Interrupt))
}

func TestServeReportsAGroupThatIsNoLongerNamed(t *testing.T) {
	dir := t.TempDir()
	c, err := pocketmq.StartCluster(t.Context(), pocketmq.ClusterConfig{Dir: dir, Groups: []pocketmq.BrokerGroup{{Name: "old"}, {Name: "empty"}}})
	require.NoError(t, err)
	require.NoError(t, c.Kill("old", 0)) // so it may hold messages
	require.NoError(t, c.Close())
	for _, level := range []string{"warn", "error"} {
		p := start(t, "1", append([]string{"serve", "-dir", dir, "-log", level}, freePorts...)...)
		p.ready("namesrv")
		p.ready("broker broker-a 0")
		assert.Equal(t, command.ExitClean, p.end(os.Interrupt))
		assert.Equal(t, 1, strings.Count(p.errs.String(), "old-0"), p.errs.String())
		assert.Contains(t, p.errs.String(), "not served")
		assert.NotContains(t, p.errs.String(), "empty-0")
	}
}

func TestServeRefusesADirectoryInUse(t *testing.T) {
	dir := t.TempDir()
	p := start(t, "1", append([]string{"serve", "-dir", dir}, freePorts...)...)
	p.ready("namesrv")
	p.ready("broker broker-a 0")
	got := call(t, "", append([]string{"serve", "-dir", dir}, freePorts...)...)
	assert.Equal(t, command.ExitFailure, got.code)
	assert.Empty(t, got.out)
	assert.Regexp(t, `^pocketmq serve: -dir `+regexp.QuoteMeta(dir)+`: .*`+regexp.QuoteMeta(filepath.Join(dir, "broker-a-0"))+` is in use .*choose another directory.*\n$`, got.err)
	assert.Equal(t, command.ExitClean, p.end(os.Interrupt))
}

func TestServeRefusesADirThatIsAFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	got := call(t, "", append([]string{"serve", "-dir", file}, freePorts...)...)
	assert.Equal(t, command.ExitUsage, got.code)
	assert.Regexp(t, `^pocketmq serve: -dir `+regexp.QuoteMeta(file)+`: want a directory, found a file .*\n$`, got.err)
	got = call(t, "", append([]string{"serve", "-dir", filepath.Join(file, "data")}, freePorts...)...)
	assert.Equal(t, command.ExitFailure, got.code)
	assert.Regexp(t, `^pocketmq serve: -dir `+regexp.QuoteMeta(filepath.Join(file, "data"))+`: .*`+regexp.QuoteMeta(syscall.ENOTDIR.Error())+`; choose a writable directory\n$`, got.err)
}

func TestServeNamesTheFlagWhosePortIsTaken(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer taken.Close()
	addr := taken.Addr().String()
	for flag, args := range map[string][]string{
		"-namesrv " + addr:        {"-namesrv", addr, "-group", "broker-a@127.0.0.1:0"},
		"-group broker-a@" + addr: {"-namesrv", "127.0.0.1:0", "-group", "broker-a@" + addr},
	} {
		got := call(t, "", append([]string{"serve"}, args...)...)
		assert.Equal(t, command.ExitFailure, got.code)
		assert.Empty(t, got.out)
		assert.Regexp(t, `^pocketmq serve: `+regexp.QuoteMeta(flag)+`: .*bind: .*; stop the process that uses it, or choose another address or port 0\n$`, got.err)
	}
}

// Each error is one line that names the flag, with exit code 2.
func TestServeRefusesInvalidFlags(t *testing.T) {
	var all strings.Builder
	for _, args := range [][]string{
		{"-colour"},
		{"now"},
		{"-namesrv", "9876"},
		{"-namesrv", "127.0.0.1:none"},
		{"-namesrv", "127.0.0.1:70000"},
		{"-namesrv", "no-such-host.invalid:9876"},
		{"-namesrv", ":9876"},
		{"-namesrv", "127.0.0.1:9876", "-namesrv", "127.0.0.1:9876"},
		{"-namesrv", "127.0.0.1:10911"},
		{"-group", ""},
		{"-group", "broker a"},
		{"-group", "broker-a@"},
		{"-group", "broker-a:16"},
		{"-group", "broker-a:two"},
		{"-group", "broker-a@127.0.0.1:1,127.0.0.1:2"},
		{"-group", "broker-a:1@127.0.0.1:1,127.0.0.1:2,127.0.0.1:3"},
		{"-group", "broker-a:1@127.0.0.1:1,"},
		{"-group", "broker-a:1@127.0.0.1:1,127.0.0.1:1"},
		{"-namesrv", ":0", "-group", "broker-a:1@:0", "-advertise", "192.0.2.7"},
		{"-replication", "both"},
		{"-replication", "sync"},
		{"-failover"},
		{"-group", "broker-a:0", "-failover"},
		{"-group", "broker-a", "-group", "broker-a"},
		{"-group", "a@127.0.0.1:7000", "-group", "b@127.0.0.1:7000"},
		{"-group", "a@127.0.0.1:9876"},
		{"-group", "a@0.0.0.0:7000"},
		{"-group", "a@[::]:0"},
		{"-topic", "orders:none"},
		{"-topic", "orders:0"},
		{"-topic", "orders:1000000"},
		{"-topic", "or ders:1"},
		{"-topic", "TBW102:1"},
		{"-topic", "broker-a:1"},
		{"-topic", "orders:1", "-topic", "orders:2"},
		{"-levels", "soon"},
		{"-levels", "1s 5"},
		{"-levels", "10us"},
		{"-levels", "0s"},
		{"-levels", ""},
		{"-advertise", "0.0.0.0"},
		{"-advertise", "192.0.2.7"},
		{"-namesrv", ":0", "-group", "broker-a", "-advertise", "192.0.2.7"},
		{"-log", "loud"},
		{"-dir"},
		{"-dir", ""},
		{"-elect-unclean"},
		{"-failover=maybe"},
		{"-flush", "often"},
		{"-retention", "0"},
		{"-retention-size", "1.5G"},
		{"-min-free", "9999999999T"},
		{"-tls", "on"},
		{"-tls-cert", "a.pem"},
		{"-tls-cert", "none.pem", "-tls-key", "none.key"},
		{"-tls-ca", "ca.pem"},
		{"-tls-client-auth", "require"},
		{"-n", "9876"},
		{"-n", "127.0.0.1:1", "-group", "a:1", "-failover"},
		{"-c", "none.conf"},
		{"-print-config", "-updatable-keys", "brokerName"},
		{"-print-config", "-http-write"},
		{"-print-config", "-http", ":0"},
		{"-print-config", "-http", "127.0.0.1:0", "-n", "127.0.0.1:1"},
	} {
		got := call(t, "", append([]string{"serve"}, args...)...)
		assert.Equal(t, command.ExitUsage, got.code, args)
		assert.Empty(t, got.out, args)
		assert.Equal(t, 1, strings.Count(got.err, "\n"), "%q: one line, not\n%s", args, got.err)
		fmt.Fprintf(&all, "serve %s\n", strings.Join(args, " "))
		all.WriteString(got.err)
	}
	// The resolver's error for an unknown name depends on the machine.
	text := regexp.MustCompile(`lookup no-such-host.invalid[^;]*;`).ReplaceAllString(all.String(), "lookup no-such-host.invalid: no such host;")
	golden(t, "serve-refuses", "", runResult{out: text, code: command.ExitUsage})
}

// Brokers that listen on every interface register the advertised host.
func TestServeRegistersTheAdvertisedHost(t *testing.T) {
	p := start(t, "1", "serve", "-namesrv", ":0", "-group", "broker-a@0.0.0.0:0", "-advertise", "localhost")
	ns, broker := p.ready("namesrv"), p.ready("broker broker-a 0")
	assert.Regexp(t, `^127\.0\.0\.1:\d+$`, ns)
	assert.Regexp(t, `^127\.0\.0\.1:\d+$`, broker)
	_, err := producerAt(t, ns).Send(t.Context(), &pocketmq.Message{Topic: "orders", Body: []byte("one")})
	require.NoError(t, err)
	route, err := adminAt(t, ns).Route(t.Context(), "orders")
	require.NoError(t, err)
	require.Len(t, route.Brokers, 1)
	assert.Equal(t, broker, route.Brokers[0].Addrs[0])
	assert.Equal(t, command.ExitClean, p.end(os.Interrupt))
}

// The certificate is self-signed.
func TestServeAcceptsTLSOnTheSamePort(t *testing.T) {
	p := start(t, "1", append([]string{"serve"}, freePorts...)...)
	ns := p.ready("namesrv")
	p.ready("broker broker-a 0")
	secure := pocketmq.TCPWith(pocketmq.TCPConfig{Host: "127.0.0.1", DialTLS: &tls.Config{InsecureSkipVerify: true}})
	for _, producer := range []*pocketmq.Producer{producerAt(t, ns), producerOver(t, secure, ns)} {
		_, err := producer.Send(t.Context(), &pocketmq.Message{Topic: "orders", Body: []byte("one")})
		require.NoError(t, err)
	}
	assert.EqualValues(t, 2, stored(t, ns, "orders"))
	assert.Equal(t, command.ExitClean, p.end(os.Interrupt))
}

func TestServeDelaysByItsLevels(t *testing.T) {
	p := start(t, "1", append([]string{"serve", "-topic", "orders:1", "-levels", "500s 1s"}, freePorts...)...)
	ns := p.ready("namesrv")
	p.ready("broker broker-a 0")
	begin := time.Now()
	_, err := producerAt(t, ns).Send(t.Context(), &pocketmq.Message{Topic: "orders", DelayLevel: 2, Body: []byte("later")})
	require.NoError(t, err)
	got := make(chan time.Time, 1)
	co, err := pocketmq.NewConsumer(pocketmq.ConsumerConfig{
		Group: "g", NameServers: []string{ns}, Transport: pocketmq.TCP("127.0.0.1"), From: pocketmq.FromFirstOffset,
		Subscriptions: map[string]pocketmq.Filter{"orders": {}},
		Handler: func(context.Context, []*pocketmq.MessageExt) error {
			got <- time.Now()
			return nil
		},
	})
	require.NoError(t, err)
	require.NoError(t, co.Start(t.Context()))
	assert.GreaterOrEqual(t, (<-got).Sub(begin), time.Second)
	require.NoError(t, co.Close())
	assert.Equal(t, command.ExitClean, p.end(os.Interrupt))
}

func TestServeLogsToStandardError(t *testing.T) {
	p := start(t, "1", append([]string{"serve", "-log", "info"}, freePorts...)...)
	p.ready("namesrv")
	p.ready("broker broker-a 0")
	assert.Equal(t, command.ExitClean, p.end(os.Interrupt))
	assert.Contains(t, p.errs.String(), `msg="broker started"`)
}

func TestServeInterruptedDuringStartLeavesNothing(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	var out, errs strings.Builder
	code := cli.Run(ctx, &command.Env{Out: &out, Err: &errs}, append([]string{"serve", "-dir", dir}, freePorts...))
	assert.Equal(t, command.ExitClean, code)
	assert.Empty(t, out.String()+errs.String())
	assert.NoDirExists(t, filepath.Join(dir, "broker-a-0"))
}

func TestServeFailsIfReadyLinesCannotBeWritten(t *testing.T) {
	var errs strings.Builder
	assert.Equal(t, command.ExitFailure, cli.Run(t.Context(), &command.Env{Out: full{}, Err: &errs}, append([]string{"serve"}, freePorts...)))
	assert.Contains(t, errs.String(), "no space left")
}

// helpExamples returns the examples of all help texts, without the program's name.
func helpExamples(t *testing.T) (examples []string) {
	var visit func(cmd *cobra.Command)
	visit = func(cmd *cobra.Command) {
		assert.Contains(t, cmd.Example, "  "+cmd.CommandPath(), "%s has examples", cmd.CommandPath())
		for line := range strings.Lines(cmd.Example) {
			if words, ok := strings.CutPrefix(strings.TrimSpace(line), "pocketmq "); ok && !slices.Contains(examples, words) {
				examples = append(examples, words)
			}
		}
		for _, c := range command.Visible(cmd) {
			if cmd.Name() != "completion" {
				visit(c)
			}
		}
	}
	visit(cli.Root(new(command.Env)))
	return examples
}

func isAccountExample(line string) bool { return split(line)[0] == "account" }

func isClientExample(line string) bool {
	return slices.Contains([]string{"topic", "group", "subscription", "broker", "send", "consume", "query", "backup", "mqadmin"}, split(line)[0])
}

// TestExamplesOfHelpTextsWork runs the examples that need no cluster. Their ports become
// free ones, and their directories those of the test.
func TestExamplesOfHelpTextsWork(t *testing.T) {
	dir := t.TempDir()
	data := storeDir(t, func(s *store.Store) error { return s.Close() })
	port := regexp.MustCompile(`:\d{4,5}\b`)
	n := 0
	for _, words := range slices.DeleteFunc(helpExamples(t), func(line string) bool { return isClientExample(line) || isMoveExample(line) || isAccountExample(line) }) {
		n++
		t.Run(words, func(t *testing.T) {
			words := strings.ReplaceAll(port.ReplaceAllString(words, ":0"), "./data/broker-a-0", data)
			words = strings.ReplaceAll(words, "./data", filepath.Join(dir, fmt.Sprint(n)))
			words = strings.Replace(words, "-advertise 127.0.0.1:0", "-advertise 127.0.0.1", 1) // nothing is forwarded
			if strings.HasPrefix(words, "demo") {                                               // its default port may be taken; see TestDemoServesItsConsoleAndClients
				words += " -h"
			}
			args := split(strings.ReplaceAll(words, "examples/", "../../examples/"))
			if args[0] != "serve" || slices.Contains(args, "-print-config") {
				got := call(t, "", args...)
				assert.Equal(t, command.ExitClean, got.code, got.err)
				return
			}
			for flag := range slices.Chunk(freePorts, 2) { // the defaults are ports that may be taken
				if !slices.Contains(args, flag[0]) && !slices.Contains(args, "-listen") {
					args = append(args, flag...)
				}
			}
			p := start(t, "1", args...)
			p.ready("namesrv")
			p.ready(`broker broker-\w 0`)
			if slices.Contains(args, "-listen") {
				p.ready("grpc")
			}
			if strings.Contains(words, "broker-a:2") {
				p.ready("broker broker-a 1")
				p.ready("broker broker-a 2")
			}
			if strings.Contains(words, "broker-b") {
				p.ready("broker broker-b 0")
			}
			assert.Equal(t, command.ExitClean, p.end(os.Interrupt))
			if strings.Contains(words, "-failover") { // slaves may connect before their master is ready for them
				assert.NotContains(t, p.errs.String(), "ERROR")
				return
			}
			assert.Empty(t, p.errs.String())
		})
	}
	assert.GreaterOrEqual(t, n, 10)
}

// split returns the words of a command line. A quoted string is one word.
func split(line string) (words []string) {
	for i, part := range strings.Split(line, `"`) {
		if i%2 == 1 {
			words = append(words, part)
		} else {
			words = append(words, strings.Fields(part)...)
		}
	}
	return words
}

// TestDefaultsAreThoseOfRocketMQ: 9876 for the name server and 10911 for the
// broker, which may be taken on this machine.
func TestDefaultsAreThoseOfRocketMQ(t *testing.T) {
	s := resolved(t)
	assert.True(t, s.CanBeEphemeral())
	assert.Equal(t, pocketmq.ClusterConfig{
		Name: "DefaultCluster", NameServerAddrs: []string{"127.0.0.1:9876"},
		Groups: []pocketmq.BrokerGroup{{Name: "broker-a", Addrs: []string{"127.0.0.1:10911"}, Config: pocketmq.BrokerConfig{MinFreeBytes: -1}}},
	}, s.ClusterConfig("", nil))
}

// resolved returns the settings of a command line of serve.
func resolved(t *testing.T, args ...string) *conf.Settings {
	t.Helper()
	var f conf.Flags
	cmd := new(cobra.Command)
	cmd.SetContext(t.Context())
	f.Define(cmd)
	require.NoError(t, cmd.ParseFlags(cli.NormalizeFlags(cmd, args)))
	s, err := f.Resolve(t.Context())
	require.NoError(t, err)
	return s
}
