//go:build unix

package main

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var long = os.Getenv("POCKETMQ_LONG") != ""

func build(t *testing.T, source string) string {
	binary := filepath.Join(t.TempDir(), "program")
	out, err := exec.Command("go", "build", "-buildvcs=false", "-o", binary, source).CombinedOutput()
	require.NoError(t, err, "%s", out)
	return binary
}

// process is a program whose log the test reads.
type process struct {
	*exec.Cmd
	began time.Time
	lines *bufio.Scanner
	log   []string // the lines read so far
}

// start kills the process after 50 s, which is before any invisible time ends.
func start(t *testing.T, dir, binary string, args ...string) *process {
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Second)
	p := &process{Cmd: exec.CommandContext(ctx, binary, args...), began: time.Now()}
	p.Dir = dir
	stderr, err := p.StderrPipe()
	require.NoError(t, err)
	p.lines = bufio.NewScanner(stderr)
	require.NoError(t, p.Start())
	t.Cleanup(func() {
		cancel()
		_ = p.Wait() // it is killed, or has been waited for
	})
	return p
}

func (p *process) next() bool {
	more := p.lines.Scan()
	p.log = append(p.log, p.lines.Text())
	return more
}

// await returns what follows text in the first line that has it.
func (p *process) await(t *testing.T, text string) string {
	for i := 0; i < len(p.log) || p.next(); i++ {
		_, rest, found := strings.Cut(p.log[i], text)
		if found {
			return rest
		}
	}
	t.Fatalf("no %q in:\n%s", text, strings.Join(p.log, "\n"))
	return ""
}

const listening = "msg=listening addr="

// post returns the status code, or 0 without a response.
func post(addr, id, email string, express bool) int {
	resp, err := http.PostForm("http://"+addr+"/orders/"+id, url.Values{"email": {email}, "express": {fmt.Sprint(express)}})
	if err != nil {
		return 0
	}
	defer resp.Body.Close()
	return resp.StatusCode
}

func TestBinary(t *testing.T) {
	binary := build(t, ".")
	t.Run("deploy", func(t *testing.T) { testDeploy(t, binary) })
	t.Run("kills", func(t *testing.T) { testKills(t, binary) })
}

func testDeploy(t *testing.T, binary string) {
	t.Parallel()
	dir := t.TempDir()
	old := start(t, dir, binary, "-listen=127.0.0.1:0")
	require.Equal(t, http.StatusOK, post(old.await(t, listening), "1", "ann@example.com", false))
	old.await(t, `started" job=transcode`)
	next := start(t, dir, binary, "-listen=127.0.0.1:0", "-transcode=1ms")
	next.await(t, "opening the queue")
	require.NoError(t, old.Process.Signal(syscall.SIGTERM))
	next.await(t, `finished" job=transcode`)
	assert.NoError(t, old.Wait())
}

var jobLine = regexp.MustCompile(`^time=(\S+) .*"job (started|finished)" (job=\w+ order=\S+)`)

// history is what the runs on one directory have shown.
type history struct {
	orders       int
	acknowledged []string
	started      map[string]bool // by job and order
	running      map[string]bool
	interrupted  map[string]bool // running at a kill, and not started since
	resumed      []time.Duration // from the start of the process
	firstServed  time.Time
	toCancel     map[string]bool // orders, from before the request
	cancelled    map[string]bool // orders, once the shop has logged it
	ranEarly     int
}

// order places orders until the process is gone. Every fourth rolls back. It cancels some of the
// others, and runs the jobs of some early.
func (h *history) order(addr string) {
	for range time.Tick(30 * time.Millisecond) {
		h.orders++
		id := fmt.Sprint(h.orders)
		email := "ann@example.com"
		if h.orders%4 == 0 {
			email = "none"
		}
		switch post(addr, id, email, h.orders%5 == 0) {
		case 0:
			return
		case http.StatusOK:
			h.acknowledged = append(h.acknowledged, id)
			h.manage(addr, id)
		}
	}
}

func (h *history) manage(addr, id string) {
	switch h.orders % 6 {
	case 1:
		h.toCancel[id] = true
		for range time.Tick(10 * time.Millisecond) {
			isRunning := post(addr, id+"/cancel", "", false) == http.StatusConflict
			if !isRunning {
				return
			}
		}
	case 3:
		if post(addr, id+"/run", "", false) == http.StatusOK {
			h.ranEarly++
		}
	}
}

// kept returns the jobs whose orders the test has not tried to cancel.
func (h *history) kept(jobs []string) []string {
	return slices.DeleteFunc(slices.Clone(jobs), func(job string) bool { return h.toCancel[orderOf(job)] })
}

func orderOf(job string) string {
	_, id, _ := strings.Cut(job, "order=")
	return id
}

// follow reads a run to its end. It calls client with the address, and resumed once no job is interrupted.
func (h *history) follow(t *testing.T, p *process, client func(addr string), resumed func()) {
	var clients sync.WaitGroup
	resumed = sync.OnceFunc(resumed)
	serving := false
	for p.next() {
		h.note(t, p)
		_, addr, found := strings.Cut(p.lines.Text(), listening)
		if found {
			serving = true
			h.firstServed = cmp.Or(h.firstServed, time.Now())
			clients.Go(func() { client(addr) })
		}
		if serving && len(h.interrupted) == 0 {
			resumed()
		}
	}
	clients.Wait()
	require.EqualError(t, p.Wait(), "signal: killed", "%s", strings.Join(p.log, "\n"))
}

func (h *history) note(t *testing.T, p *process) {
	if strings.Contains(p.lines.Text(), "jobs cancelled") {
		h.cancelled[orderOf(p.lines.Text())] = true
	}
	m := jobLine.FindStringSubmatch(p.lines.Text())
	if m == nil {
		return
	}
	job := m[3]
	if m[2] == "finished" {
		delete(h.running, job)
		return
	}
	assert.False(t, h.cancelled[orderOf(job)], "%s starts after its cancellation", job)
	h.started[job] = true
	h.running[job] = true
	if h.interrupted[job] {
		at, err := time.Parse(time.RFC3339, m[1])
		require.NoError(t, err)
		h.resumed = append(h.resumed, at.Sub(p.began))
		delete(h.interrupted, job)
	}
}

func isIdle(addr string) (bool, error) {
	resp, err := http.Get("http://" + addr + "/status")
	if err != nil {
		return false, err
	}
	defer resp.Body.Close()
	page, err := io.ReadAll(resp.Body)
	const none = "{Waiting:0 Running:0 Retrying:0 Scheduled:0 Dead:0}\n"
	return strings.HasPrefix(string(page), "outbox: 0 \nmail: "+none+"video: "+none+"reports: "), err
}

// Half of the kills may hit the start. The others wait until all interrupted jobs have resumed.
func testKills(t *testing.T, binary string) {
	t.Parallel()
	kills := 4
	if long {
		kills = 200
	}
	dir := t.TempDir()
	const period = 250 * time.Millisecond
	args := []string{"-listen=127.0.0.1:0", "-transcode=80ms", "-remind-after=300ms", "-mail-every=5ms", "-report-every=" + period.String()}
	h := history{started: map[string]bool{}, running: map[string]bool{}, interrupted: map[string]bool{}}
	h.toCancel, h.cancelled = map[string]bool{}, map[string]bool{}
	for i := range kills {
		p := start(t, dir, binary, args...)
		killSoon := func() { time.AfterFunc(rand.N(600*time.Millisecond), func() { _ = p.Process.Kill() }) }
		if i%2 == 0 {
			killSoon()
			h.follow(t, p, h.order, func() {})
		} else {
			h.follow(t, p, h.order, killSoon)
			require.Empty(t, h.interrupted, "run %d", i)
		}
		h.interrupted = maps.Clone(h.running)
	}

	db := testDB(t, filepath.Join(dir, "data", "shop.db"))
	var want []string
	committed := column(t, db, `SELECT id FROM orders`)
	for _, id := range committed {
		want = append(want, "job=confirm order="+id, "job=remind order="+id, "job=transcode order="+id)
	}
	slices.Sort(want)
	needed := h.kept(want)
	const finished = `SELECT 'job=' || job || ' order=' || order_id FROM done ORDER BY 1`
	p := start(t, dir, binary, args...)
	drain := func(addr string) {
		defer p.Process.Kill()
		for range time.Tick(100 * time.Millisecond) {
			idle, err := isIdle(addr)
			caughtUp := slices.ContainsFunc(reported(t, db), p.began.Before)
			drained := idle && caughtUp && len(h.kept(column(t, db, finished))) >= len(needed)
			if !assert.NoError(t, err) || drained {
				return
			}
		}
	}
	h.follow(t, p, drain, func() {})

	assert.Subset(t, committed, h.acknowledged)
	assert.Equal(t, needed, h.kept(column(t, db, finished)), "every committed order has its jobs, unless it is cancelled")
	assert.Equal(t, needed, h.kept(slices.Sorted(maps.Keys(h.started))))
	assert.Subset(t, want, slices.Collect(maps.Keys(h.started)), "no other order has one")
	reports := reported(t, db)
	require.NotEmpty(t, reports)
	assert.Equal(t, everyPeriod(reports[0], period, len(reports)), reports, "each period has one report")
	assert.LessOrEqual(t, reports[0], h.firstServed.Add(period), "the first period has one")
	assert.Greater(t, reports[len(reports)-1], p.began, "the periods between the runs have one")
	if long {
		require.NotEmpty(t, h.resumed)
		require.NotEmpty(t, h.cancelled)
		t.Logf("%d orders cancelled, %d of their jobs never ran, %d orders run early", len(h.cancelled), len(want)-len(h.started), h.ranEarly)
		slices.Sort(h.resumed)
		t.Logf("%d kills, %d of %d orders committed, %d periods, %d interrupted jobs resumed: median %v, worst %v", kills, len(committed), h.orders,
			len(reports), len(h.resumed), h.resumed[len(h.resumed)/2].Round(time.Millisecond), slices.Max(h.resumed).Round(time.Millisecond))
	}
}
