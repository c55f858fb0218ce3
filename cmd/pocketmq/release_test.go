package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/cli"
	"github.com/pocketmq/pocketmq/internal/cli/command"
)

var (
	releaseProgram = flag.String("release.program", "", "a released pocketmq whose interface is recorded")
	releaseTree    = flag.String("release.tree", "../..", "the source tree of that program")
	releaseOut     = flag.String("release.out", "", "the file for that record")
)

// testdata/releases lists what scripts can rely on in each release: commands, flags, default
// settings, ready lines, exit codes, JSON fields, routes, metrics and span attributes. .ci/fixtures
// writes the lists, and TestEveryReleaseIsRecorded in ../../test requires one for each release.
func TestCommandKeepsTheInterfaceOfEveryRelease(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("needs signals")
	}
	t.Parallel()
	if *releaseProgram != "" {
		facts := slices.Sorted(maps.Keys(probeInterface(t, *releaseProgram)))
		require.NoError(t, os.WriteFile(*releaseOut, []byte(strings.Join(facts, "\n")+"\n"), 0o644))
		return
	}
	exe, err := os.Executable()
	require.NoError(t, err)
	facts := probeInterface(t, exe)
	assertProbed(t, facts, cli.Root(&command.Env{}))
	releases, err := filepath.Glob("testdata/releases/*.txt")
	require.NoError(t, err)
	require.NotEmpty(t, releases)
	for _, release := range releases {
		data, err := os.ReadFile(release)
		require.NoError(t, err)
		lost := slices.DeleteFunc(strings.Split(strings.TrimSpace(string(data)), "\n"), func(fact string) bool { return facts[fact] })
		assert.Empty(t, lost, "no longer true of %s", release)
	}
}

// assertProbed checks that the help shows the probe every command and flag.
func assertProbed(t *testing.T, facts map[string]bool, parent *cobra.Command) {
	for _, cmd := range parent.Commands() {
		name := strings.TrimPrefix(cmd.CommandPath(), "pocketmq ")
		assert.True(t, facts[name+": command"], name)
		for _, flags := range []*pflag.FlagSet{cmd.LocalFlags(), cmd.InheritedFlags()} {
			flags.VisitAll(func(f *pflag.Flag) {
				assert.True(t, facts[name+": flag -"+f.Name], "%s --%s", name, f.Name)
				assert.True(t, f.Shorthand == "" || facts[name+": flag -"+f.Shorthand], "%s -%s", name, f.Shorthand)
			})
		}
		assertProbed(t, facts, cmd)
	}
}

// probe records the interface of a program as a set of one-line facts.
type probe struct {
	t       *testing.T
	program string
	env     []string
	facts   map[string]bool
}

func probeInterface(t *testing.T, program string) map[string]bool {
	p := &probe{t: t, program: program, env: []string{asProgram + "=1", "GORACE=atexit_sleep_ms=0"}, facts: map[string]bool{}}
	p.help()
	p.telemetry(*releaseTree)
	for _, line := range []string{"version", "version a", "unknown", "serve -unknown", "serve -replication never", "inspect"} {
		p.run(line)
	}
	if p.facts["serve: flag -print-config"] {
		for line := range strings.Lines(p.run("serve -print-config")) {
			if key, _, ok := strings.Cut(line, "="); ok && !strings.HasPrefix(key, "#") {
				p.add("serve: default %s", strings.TrimSpace(line))
			}
		}
	}

	dir := t.TempDir()
	args := []string{"serve", "-dir", dir, "-namesrv", "127.0.0.1:0", "-group", "broker-a:1", "-replication", "sync", "-topic", "orders:1"}
	servers := 3
	if p.facts["serve: flag -http"] {
		args, servers = append(args, "-http", "127.0.0.1:0", "-http-write"), servers+1
	}
	server := startProgram(t, program, p.env, args...)
	addrs := p.readyLines(server, "serve", servers)
	p.env = append(p.env, "NAMESRV_ADDR="+addrs["namesrv"])
	id := deadLetterAt(t, addrs["namesrv"])
	if addrs["http"] != "" {
		p.routes("http://"+addrs["http"], id)
	}
	if p.facts["topic: command"] {
		p.operating(id)
	}
	if p.facts["migrate: command"] {
		p.moveData(addrs["namesrv"])
	}
	if p.facts["subscription: command"] {
		for _, line := range []string{
			"subscription create audit orders", "subscription list", "subscription delete audit orders",
			"topic create sessions --type lite", "group create agents --lite-parent sessions", "group lite-lag agents",
		} {
			p.run(line + " --json")
		}
	}
	p.add("serve: exit code %d after SIGINT", server.end(os.Interrupt))
	p.run("inspect --json DIR", "DIR", filepath.Join(dir, "broker-a-0"))
	p.run("inspect MISSING", "MISSING", filepath.Join(dir, "missing"))
	if p.facts["serve: flag -grpc"] { // the release that added the test API
		p.serveTests()
		p.demo()
	}
	return p.facts
}

// serveTests probes a server as the test kits run it. It is a second one, because a reset deletes the data.
func (p *probe) serveTests() {
	server := startProgram(p.t, p.program, p.env, "serve", "-namesrv", "127.0.0.1:0", "-group", "broker-a", "-topic", "orders:1",
		"-grpc", "127.0.0.1:0", "-http", "127.0.0.1:0", "-http-write")
	addrs := p.readyLines(server, "serve -grpc", 4)
	p.testAPI("http://"+addrs["http"], deadLetterAt(p.t, addrs["namesrv"]))
	p.add("serve -grpc: exit code %d after SIGINT", server.end(os.Interrupt))
}

// readyLines records n lines of a server, and returns their addresses by first word.
func (p *probe) readyLines(server *process, name string, n int) map[string]string {
	addrs := map[string]string{}
	for i := range n {
		words := strings.Fields(server.line())
		addrs[words[0]], words[len(words)-2] = words[len(words)-2], "ADDR"
		p.add("%s: line %d is %s", name, i+1, strings.Join(words, " "))
	}
	return addrs
}

func (p *probe) add(format string, args ...any) { p.facts[fmt.Sprintf(format, args...)] = true }

func (p *probe) exec(args ...string) (out string, code int) {
	cmd := exec.CommandContext(p.t.Context(), p.program, args...)
	cmd.Env = append(os.Environ(), p.env...)
	data, err := cmd.Output()
	if exit := new(*exec.ExitError); !errors.As(err, exit) {
		require.NoError(p.t, err)
	}
	return string(data), cmd.ProcessState.ExitCode()
}

// help records the subcommands and flags that a command's help lists.
func (p *probe) help(command ...string) {
	text, _ := p.exec(append([]string{"help"}, command...)...)
	for _, m := range regexp.MustCompile(`(?m)^(?:  (-\w), -|      -|  -?)(-[a-z][\w-]*)`).FindAllStringSubmatch(text, -1) {
		for _, name := range m[1:] {
			if name != "" {
				p.add("%s: flag %s", strings.Join(command, " "), name)
			}
		}
	}
	for _, m := range regexp.MustCompile(`(?m)^  ([a-z][A-Za-z-]+)  +\w`).FindAllStringSubmatch(text, -1) {
		if len(command) == 0 || strings.Contains(text, "\nCommands:") {
			sub := append(slices.Clone(command), m[1])
			p.add("%s: command", strings.Join(sub, " "))
			p.help(sub...)
		}
	}
}

// run records a command line's exit code and JSON fields. values are pairs of a word and its replacement.
func (p *probe) run(line string, values ...string) string {
	args := strings.Fields(line)
	for i, arg := range args {
		if at := slices.Index(values, arg); at >= 0 {
			args[i] = values[at+1]
		}
	}
	out, code := p.exec(args...)
	p.add("%s: exit code %d", line, code)
	if strings.Contains(line, "--json") {
		p.jsonFields(line, out)
	}
	return out
}

func (p *probe) operating(id string) {
	for _, line := range []string{
		"topic create jobs --queues 2", "topic create jobs", "topic update jobs --queues 3", "topic list", "topic describe orders", "topic describe missing",
		"send orders --tag paid --key k hello", "consume orders", "consume orders --group audit --count 1",
		"query key orders k", "query time orders --from 1h", "query id ID",
		"group create shipping", "group update shipping --max-reconsume 3", "group list", "group describe billing", "group lag billing", "group members billing",
		"group dead-letters billing", "group reset audit orders --to first", "group resend billing --all", "group delete shipping",
		"broker list", "broker describe broker-a", "broker config broker-a", "broker stats", "broker disable-writes broker-a", "broker enable-writes broker-a",
		"topic delete jobs",
	} {
		p.run(line+" --json", "ID", id)
	}
}

// moveData runs the commands that copy data, and the queries that came with them.
func (p *probe) moveData(nameServer string) {
	dir := p.t.TempDir()
	for _, line := range []string{
		"topic create later", "send later --tag t --key k --delay 1h hello", "query scheduled later --json", // unlike a retry, it stays pending
		"query offset orders broker-a/0@0 --json", "query transactions --json", "group lag --all --json",
		"export orders -o FILE --json", "import FILE --into replay --json", "backup BACKUP --json",
		"migrate --from NAMESRV --to NAMESRV --to-namespace copy --topic replay --json",
	} {
		p.run(line, "FILE", filepath.Join(dir, "orders.jsonl"), "BACKUP", filepath.Join(dir, "backup"), "NAMESRV", nameServer)
	}
	p.jsonFields("export orders", p.run("export orders"))
}

// jsonFields records the path and type of each value in a stream of JSON documents.
func (p *probe) jsonFields(source, text string) {
	var walk func(path string, v any)
	walk = func(path string, v any) {
		switch v := v.(type) {
		case map[string]any:
			for key, field := range v {
				walk(path+"."+key, field)
			}
		case []any:
			for _, item := range v {
				walk(path+"[]", item)
			}
		case nil:
		default:
			p.add("%s: field %s is %T", source, path, v)
		}
	}
	for d := json.NewDecoder(strings.NewReader(text)); d.More(); {
		var v any
		require.NoError(p.t, d.Decode(&v), "output of %s", source)
		walk("", v)
	}
}

// deadLetterAt leaves a running member and a dead letter of the group billing, and returns the dead letter's ID.
func deadLetterAt(t *testing.T, nameServer string) string {
	_, err := producerAt(t, nameServer).Send(t.Context(), &pocketmq.Message{Topic: "orders", Tag: "new", Keys: []string{"k"}, Body: []byte("first")})
	require.NoError(t, err)
	require.NoError(t, adminAt(t, nameServer).CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "%DLQ%billing", ReadQueues: 1}))
	ids := make(chan string, 1)
	for _, cfg := range []pocketmq.ConsumerConfig{
		{Group: "billing", Subscriptions: map[string]pocketmq.Filter{"orders": {}}, Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error {
			if string(msgs[0].Body) == "first" && msgs[0].ReconsumeTimes == 0 {
				return pocketmq.DeadLetter(errors.New("refused"))
			}
			return nil
		}},
		{Group: "watch", Subscriptions: map[string]pocketmq.Filter{"%DLQ%billing": {}}, Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error {
			select {
			case ids <- msgs[0].OffsetMsgID:
			default:
			}
			return nil
		}},
	} {
		cfg.NameServers, cfg.Transport, cfg.From = []string{nameServer}, pocketmq.TCP("127.0.0.1"), pocketmq.FromFirstOffset
		co, err := pocketmq.NewConsumer(cfg)
		require.NoError(t, err)
		require.NoError(t, co.Start(t.Context()))
		t.Cleanup(func() { _ = co.Close() }) // the servers have exited by then
	}
	return <-ids
}
