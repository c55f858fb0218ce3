package grpc

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var installed = flag.String("sdks", "", "the absolute `DIR` that .ci/sdks has filled; enables the tests that need it")

// needInstalled skips a test without -sdks.
func needInstalled(t *testing.T) {
	if *installed == "" {
		t.Skip("skipped: .ci/long grpc installs the SDKs and runs it")
	}
}

// fields is a request to a driver, its response or a message, each a line in URL query encoding.
//
// A request has an id, an op and the name of a client. Requests run concurrently. The response
// repeats the id, and has an error after a failure.
//
//	producer       endpoint, topic, [key, secret]
//	simple, push   the same, and group, [tags | sql]
//	lite-push      as push, without a filter; Java and Python also have lite-simple
//	subscribe      liteTopic, [from, at]: from is last, min, max, offset, tail or timestamp, in Java and Node.js
//	unsubscribe    liteTopic
//	send           topic, body, [tag, keys, n, messageGroup, liteTopic, due, priority, transaction] → messageId, recallHandle
//	recall         topic, recallHandle → messageId
//	commit         transaction
//	rollback       transaction
//	receive        max, seconds; the messages precede the response
//	ack            ref
//	change         ref, seconds
//	verdict        ref, ok: the result of a listener or transaction checker
//	close
//
// A message has no id. It has client, ref, messageId, body, tag, keys, messageGroup, liteTopic,
// attempt and the user property n.
type fields map[string]string

func (f fields) with(more fields) fields {
	all := maps.Clone(f)
	maps.Copy(all, more)
	return all
}

func (f fields) int(name string) int64 {
	n, _ := strconv.ParseInt(f[name], 10, 64) // 0 if absent
	return n
}

// driver runs the clients of one SDK. Safe for concurrent use.
type driver struct {
	sdk      string
	request  func(fields)
	ids      atomic.Int64
	handlers sync.Map // func(fields), by request id or client name
	ctx      context.Context
}

func (d *driver) newID() string { return fmt.Sprint(d.ids.Add(1)) }

func (d *driver) dispatch(f fields) {
	if handle, ok := d.handlers.Load(f["id"] + f["client"]); ok {
		handle.(func(fields))(f)
	}
}

func (d *driver) call(ctx context.Context, q fields) (fields, error) {
	id, response := d.newID(), make(chan fields, 1)
	d.handlers.Store(id, func(f fields) { response <- f })
	defer d.handlers.Delete(id)
	d.request(q.with(fields{"id": id}))
	select {
	case f := <-response:
		if text, failed := f["error"]; failed {
			return nil, fmt.Errorf("%s: %s", q["op"], text)
		}
		return f, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("%s: %w", q["op"], ctx.Err())
	case <-d.ctx.Done():
		return nil, errors.New("the driver has exited")
	}
}

// startDriver starts an SDK's driver, which exits with the test.
func startDriver(t *testing.T, sdk string) *driver {
	ctx, exited := context.WithCancel(context.Background())
	d := &driver{sdk: sdk, ctx: ctx}
	if sdk == "Go" {
		t.Cleanup(exited)
		d.request = (&goDriver{ctx: ctx, write: d.dispatch}).request
		return d
	}
	var stderr bytes.Buffer
	cmd := sdkProgram(t, sdk, "Driver")
	cmd.Stderr = &stderr
	in, err := cmd.StdinPipe()
	require.NoError(t, err)
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	d.request = func(q fields) {
		line := url.Values{}
		for name, value := range q {
			line.Set(name, value)
		}
		_, _ = io.WriteString(in, line.Encode()+"\n") // call notices an exit
	}
	go func() {
		defer exited()
		lines := bufio.NewScanner(out)
		lines.Buffer(nil, 16<<20)
		for lines.Scan() {
			line, _ := url.ParseQuery(lines.Text()) // an SDK's own output has no id or client
			f := fields{}
			for name := range line {
				f[name] = line.Get(name)
			}
			d.dispatch(f)
		}
	}()
	t.Cleanup(func() {
		_ = in.Close()
		<-ctx.Done()
		assert.NoError(t, cmd.Wait())
		if t.Failed() {
			t.Logf("output of the %s driver:\n%s", sdk, &stderr)
		}
	})
	return d
}

// sdkProgram returns the command for an SDK's Driver or Example.
func sdkProgram(t *testing.T, sdk, name string, args ...string) *exec.Cmd {
	dir, home, script := filepath.Join(*installed, strings.ToLower(sdk)), t.TempDir(), strings.ToLower(name)
	switch sdk {
	case "Java":
		return inHome(home, slices.Concat(java(t, dir, home), quickJVM, []string{"-Xmx512m", name}, args))
	case "Python":
		return inHome(home, append([]string{dir + "/venv/bin/python", dir + "/offline.py", dir + "/" + script + ".py"}, args...))
	}
	return inHome(home, append([]string{"node", dir + "/" + script + ".js"}, args...))
}

// inHome returns a command that logs to home and inherits no address of a server or proxy.
func inHome(home string, args []string) *exec.Cmd {
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir, cmd.Env = home, []string{"HOME=" + home, "PATH=" + os.Getenv("PATH")}
	return cmd
}

var quickJVM = []string{"-Xshare:auto", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"}

// java begins the command line of a JVM that has the classes of dir and resolves only this host.
func java(t *testing.T, dir, home string) []string {
	jars, err := os.ReadFile(filepath.Join(dir, "classpath"))
	require.NoError(t, err)
	host, err := os.Hostname()
	require.NoError(t, err)
	hosts := filepath.Join(home, "hosts")
	require.NoError(t, os.WriteFile(hosts, []byte("127.0.0.1 localhost "+host+"\n"), 0o600))
	return []string{"java", "-Duser.home=" + home, "-Djdk.net.hosts.file=" + hosts, "-cp", dir + string(filepath.ListSeparator) + string(jars)}
}
