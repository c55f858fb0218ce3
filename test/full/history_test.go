package full_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// The promises of a full broker, in virtual time.
const (
	// drainTime is the time without faults in which every message is finished. It includes longestWait.
	drainTime = 15 * time.Minute
	// refillTime is the time after that in which the directory returns below its limit, and takes a new backlog.
	refillTime = 2 * time.Minute
	// refusalTime is how long a broker may refuse sends while only a few messages wait.
	refusalTime = 10 * time.Second
)

// TestFullBrokerHistories checks that one Durable broker with a small limit delivers and frees
// whatever it accepts. Each seed draws a fullMix, runs its operations, and ends without faults.
//
// Throughout, no message is lost, the directory stays within its limit, the cleaner keeps its share,
// a few waiting messages do not stop sends, and a dead letter does not return to its handler.
func TestFullBrokerHistories(t *testing.T) {
	t.Parallel()
	testenv.Histories(t, testenv.Seeds(1, testenv.Size(2, 100)), runFullHistory)
}

func runFullHistory(t *testing.T, rec *testenv.Run) {
	h := newFullHistory(t, rec, drawFullMix)
	h.fill()
	for _, operation := range h.drawOperations() {
		operation()
		h.sleep(rig.Pick(h.rng, []time.Duration{0, time.Second, 12 * time.Second}))
	}
	if h.mix.Discards && slices.Contains(h.mix.Timings, inOpenTransaction) && h.limit > 0 {
		h.resumeDuringOutage()
	}
	h.drain()
	h.sendLargest()
	h.refill()
	rig.Check(t, h.c)
}

// fullHistory is one run. Only the test's goroutine operates and sends.
type fullHistory struct {
	t   *testing.T
	rec *testenv.Run
	rng *rand.Rand
	mix fullMix
	dir string
	c   *pocketmq.Cluster
	p   *pocketmq.Producer

	resumer *pocketmq.Consumer // of the discarded transactions; nil while it is stopped

	limit    int64          // MaxBytes, or the size of the disk; 0 = none
	bounded  bool           // the directory must stay within limit
	taken    atomic.Int64   // of the disk, by another program
	lostRoom atomic.Bool    // another program or thousands of subscriptions have taken disk space since the last drain
	measured int64          // the log's end when the directory was last measured
	refusal  error          // the last ErrDiskFull
	values   map[string]int // of the table: the size by key

	mu        sync.Mutex // guards what follows, and the groups' models
	groups    []*fullGroup
	messages  []fullMessage // by Message.Flag
	cause     error         // of the handlers' failures
	decides   bool          // checks decide the open transactions
	violation string        // the first that a callback has seen
}

func newFullHistory(t *testing.T, rec *testenv.Run, drawMix func(*rand.Rand) fullMix) *fullHistory {
	h := &fullHistory{t: t, rec: rec, rng: rand.New(rand.NewPCG(rec.Seed, 0)), dir: t.TempDir(), bounded: true}
	h.mix = drawMix(h.rng)
	h.cause = rig.ErrTrial
	h.limit = h.mix.Limit
	rec.Op("mix %+v", h.mix)
	for i, kind := range h.mix.Readers {
		h.groups = append(h.groups, newFullGroup(fmt.Sprint("g", i), kind))
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(h.describe())
		}
		if h.c != nil {
			assert.NoError(t, h.c.Close())
		}
	})
	h.start()
	h.startGroups() // which begins their subscriptions
	h.sleep(time.Second)
	if h.mix.Redeploys {
		h.sleep(20 * time.Second) // a periodic save records the starts
		for _, g := range h.groups {
			g.hasStarted = true
		}
	}
	return h
}

// drawOperations returns every fault of the mix and up to two more operations, in random order.
func (h *fullHistory) drawOperations() (operations []func()) {
	byFault := map[fullFault]func(){
		failAll:      h.outage,
		failOne:      h.sendFailing,
		stopGroups:   h.toggleGroup,
		killBroker:   h.kill,
		changeLimit:  h.restartWithNewLimit,
		passWaiting:  h.passWaitingMessages,
		clearLetters: h.deleteDeadLetters,
	}
	if h.mix.OnDisk {
		byFault[changeLimit] = h.shareDisk
	}
	more := []func(){h.fill, h.sendSome}
	for _, f := range h.mix.Faults {
		operations = append(operations, byFault[f])
		if f != passWaiting { // it is slow
			more = append(more, byFault[f])
		}
	}
	if h.mix.Table {
		operations = append(operations, rig.Pick(h.rng, []func(){h.writeTable, h.passWaitingValue}))
		more = append(more, h.writeTable)
	}
	if h.rng.IntN(4) == 0 {
		operations = append(operations, h.fastForward)
	}
	if h.rng.IntN(3) == 0 {
		operations = append(operations, h.exhaustDisk)
	}
	if h.rng.IntN(4) == 0 {
		operations = append(operations, h.retireGroup)
	}
	if h.rng.IntN(4) == 0 {
		operations = append(operations, h.replay)
	}
	if slices.Contains(h.mix.Routes, rig.LiteRoute) && h.rng.IntN(2) == 0 {
		operations = append(operations, h.addLiteGroups)
	}
	if h.mix.OnDisk && h.rng.IntN(3) == 0 {
		operations = append(operations, h.growSettings)
	}
	if h.mix.Redeploys {
		operations = append(operations, h.redeploy, h.redeploy)
	}
	for range h.rng.IntN(3) {
		operations = append(operations, rig.Pick(h.rng, more))
	}
	h.rng.Shuffle(len(operations), reflect.Swapper(operations))
	return operations
}

func (h *fullHistory) start() {
	broker := pocketmq.BrokerConfig{MaxBytes: h.limit, RetentionBytes: h.mix.RetentionBytes, TransactionMaxChecks: 1 << 20}
	if size := h.limit; h.mix.OnDisk {
		broker.MaxBytes = 0
		broker.MinFreeBytes = size / 6 // the default on a real disk of this size
		broker.CommitLogFileSize = size / 64
		broker.FreeBytes = func(dir string) (int64, error) {
			defer time.Sleep(h.measurementTime())
			return max(size-h.taken.Load()-rig.DiskUsage(dir), 0), nil
		}
	}
	if h.mix.Discards {
		broker.TransactionMaxChecks = 2
	}
	topics := map[string]int{"T": 2}
	if h.mix.Redeploys {
		broker.Retention = redeployRetention
		topics["U"] = 1
	}
	expiresTombstones := h.rec.Seed%5 < 2
	if expiresTombstones {
		broker.TombstoneRetention = time.Second
	}
	var maxAges map[string]time.Duration
	if h.mix.MaxAge > 0 {
		maxAges = map[string]time.Duration{"T": h.mix.MaxAge}
	}
	timings := pocketmq.Timings{
		DelayLevels: fullDelayLevels, RetryLevels: h.mix.RetryLevels, OrderlySuspend: 5 * time.Second,
		TransactionScan: 20 * time.Second, TransactionImmunity: transactionImmunity,
	}
	c, err := rig.StartCluster(h.t.Context(), h.t, pocketmq.ClusterConfig{
		Dir: h.dir, Durable: true, Topics: topics, Groups: rig.Pair(0, broker),
		TopicMaxAge: maxAges, Timings: timings, Logger: h.rec.Logger(), OnEvent: h.onEvent,
	})
	require.NoError(h.t, err)
	h.c = c
	h.p = rig.Producer(h.t, c, pocketmq.ProducerConfig{
		Retries: pocketmq.NoRetries, CompressOver: -1, CheckTransaction: h.checkTransaction,
	})
}

// measurementTime lets appends overtake the measurements of a disk, for every third seed.
func (h *fullHistory) measurementTime() time.Duration {
	if h.rec.Seed%3 == 0 {
		return 20 * time.Millisecond
	}
	return 0
}

func (h *fullHistory) onEvent(e pocketmq.Event) {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch e := e.(type) {
	case pocketmq.TransactionDiscarded:
		if !h.mix.Discards {
			h.violateLocked("a transaction is discarded: %+v", e)
		}
	case pocketmq.MessagesAtRisk:
		if strings.Contains(e.Text, uncleanableWarning) && !h.lostRoom.Load() {
			h.violateLocked("the broker has used up the cleaner's share: %s", e.Text)
		}
	case pocketmq.UnconsumedDeleted:
		i := slices.IndexFunc(h.groups, func(g *fullGroup) bool { return g.name == e.Group })
		mayExpire := h.mix.MaxAge > 0 && !message.HoldsCopies(e.Topic)
		switch {
		case mayExpire && i >= 0:
			h.groups[i].expired += int(e.Messages)
		case !mayExpire || !strings.HasPrefix(e.Group, retiredGroup):
			h.violateLocked("messages are lost: %+v", e)
		}
	}
}

func (h *fullHistory) violateLocked(format string, args ...any) {
	if h.violation == "" {
		h.violation = fmt.Sprintf(format, args...)
		h.rec.Op("violation: %s", h.violation)
	}
}

// room returns the limit, or the usual one while there is none.
func (h *fullHistory) room() int64 { return cmp.Or(h.limit, rig.SmallLimit) }

func (h *fullHistory) size() int64 { return rig.DiskUsage(filepath.Join(h.dir, "broker-a-0")) }

// sleep checks the invariants while time passes.
func (h *fullHistory) sleep(d time.Duration) {
	const step = 5 * time.Second
	for ; d > step; d -= step {
		time.Sleep(step)
		h.checkInvariants()
	}
	time.Sleep(d)
	h.checkInvariants()
}

// within reports whether a condition becomes true before a deadline.
func (h *fullHistory) within(deadline time.Time, holds func() bool) bool {
	for !holds() {
		if !time.Now().Before(deadline) {
			return false
		}
		h.pause()
	}
	return true
}

// pause gives the broker some time to make progress.
func (h *fullHistory) pause() {
	if !h.mix.ShortRuns {
		h.sleep(5 * time.Second)
		return
	}
	h.nextRun()
	h.sleep(shortRunTime)
}

func (h *fullHistory) checkInvariants() {
	synctest.Wait()
	h.mu.Lock()
	violation := h.violation
	h.mu.Unlock()
	if violation != "" {
		h.t.Fatal(violation)
	}
	written := h.c.Broker("broker-a", 0).Status().WrittenPosition
	hasGrown := written != h.measured // measuring an idle broker would take most of the run time
	h.measured = written
	if hasGrown && h.bounded && h.limit > 0 {
		if size := h.size(); size > h.limit {
			h.t.Fatalf("the directory has outgrown its limit: %d of %d bytes", size, h.limit)
		}
	}
}

// outage fails every handler for a while. It often begins with a full broker.
func (h *fullHistory) outage() {
	if h.rng.IntN(3) > 0 {
		h.stopGroups()
		h.fill()
	}
	failure := rig.Pick(h.rng, h.mix.Failures)
	d := rig.Pick(h.rng, []time.Duration{30 * time.Second, 3 * time.Minute, 3 * time.Minute})
	h.rec.Op("all handlers return %s for %v", failure, d)
	h.setFailure(failure)
	h.startGroups()
	h.sleep(d / 2)
	if h.rng.IntN(2) == 0 {
		h.sendUntilRefused()
	}
	if h.rng.IntN(4) == 0 {
		h.joinLate(failure)
	}
	if h.mix.has(killBroker) && h.rng.IntN(2) == 0 {
		h.killRepeatedly()
	}
	if h.mix.LongErrors {
		h.lengthenErrors()
	}
	if h.mix.Resends {
		h.resendDuringFaults()
	} else if failure == deadLetterFailure { // drain deletes the duplicates
		for range rig.Pick(h.rng, []int{0, 1, 6}) {
			h.resendWithoutDeleting()
		}
	}
	h.sleep(d / 2)
	h.rec.Op("the outage ends")
	h.setFailure("")
}

// replay lets consumed messages fill the broker, and resets all groups when an outage begins.
func (h *fullHistory) replay() {
	if lacksDisk := h.taken.Load() > 0; lacksDisk { // the resets could not be saved
		return
	}
	h.startGroups()
	for range 2 {
		h.sendUntilRefused()
		h.sleep(12 * time.Second)
	}
	failure := rig.Pick(h.rng, h.mix.Failures)
	h.rec.Op("replay while all handlers return %s", failure)
	h.setFailure(failure)
	for _, g := range h.groups {
		h.allowRepeats(g)
		require.NoError(h.t, rig.ErrorOf(h.c.Admin().ResetOffsets(h.t.Context(), g.name, g.topic(), time.UnixMilli(1))))
		h.sleep(time.Second)
		h.allowRepeats(g)
	}
	h.sleep(time.Minute)
	for range rig.Pick(h.rng, []int{0, 1, 8}) {
		rig.Pick(h.rng, []func(){h.resetDuringFaults, h.seekDuringFaults})()
	}
	h.setFailure("")
}

// resumeDuringOutage resumes the discarded transactions while every handler fails. The outage lasts until drain.
func (h *fullHistory) resumeDuringOutage() {
	failure := rig.Pick(h.rng, h.mix.Failures)
	h.rec.Op("resume transactions while all handlers return %s", failure)
	h.setFailure(failure)
	h.setDecides(true)
	h.stopGroups()
	h.startResumer()
	h.sleep(transactionImmunity + 30*time.Second) // refused resumes fail first
	h.startGroups()
	h.sleep(30 * time.Second)
}

// fastForward makes the waiting messages of a full broker due.
func (h *fullHistory) fastForward() {
	if lacksDisk := h.taken.Load() > 0; lacksDisk {
		return
	}
	h.stopGroups()
	h.sendUntilRefused()
	if slices.Contains(h.mix.Timings, inOpenTransaction) { // each first check would be a step that reads them all
		h.sleep(transactionImmunity)
	}
	h.rec.Op("fast-forward")
	err := h.c.FastForward(h.t.Context(), time.Minute)
	for range 10 { // a popped message that is due as a dead letter may wait for the deletion of others
		if !errors.Is(err, pocketmq.ErrTimeout) || !h.keepsDeadLetters() {
			break
		}
		h.deleteDeadLetters()
		h.sleep(refusalTime)
		err = h.c.FastForward(h.t.Context(), time.Minute)
	}
	require.NoError(h.t, err)
}

func (h *fullHistory) keepsDeadLetters() bool {
	kept := h.c.Broker("broker-a", 0).Status().Kept
	return slices.ContainsFunc(kept, func(k pocketmq.KeptMessages) bool { return message.IsDLQTopic(k.Topic) })
}

// kill leaves the clients running. For every second seed it is a power failure.
func (h *fullHistory) kill() {
	h.allowRepeats(h.groups...)
	if h.rec.Seed%2 == 0 {
		h.rec.Op("power off the broker")
		require.NoError(h.t, h.c.PowerOff("broker-a", 0))
	} else {
		h.rec.Op("kill the broker")
		require.NoError(h.t, h.c.Kill("broker-a", 0))
	}
	h.interruptCheckpoint()
	time.Sleep(rig.Pick(h.rng, []time.Duration{0, 2 * time.Second, 40 * time.Second}))
	require.NoError(h.t, h.c.Restart(h.t.Context(), "broker-a", 0))
	h.allowRepeats(h.groups...)
	h.sleep(2 * time.Second)
}

// interruptCheckpoint leaves what the death of a process during a checkpoint does.
func (h *fullHistory) interruptCheckpoint() {
	path := filepath.Join(h.dir, "broker-a-0", "checkpoint")
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	require.NoError(h.t, err)
	require.NoError(h.t, os.WriteFile(path+".tmp", data, 0o600))
}

// killRepeatedly ends some runs of the broker before their first checkpoint.
func (h *fullHistory) killRepeatedly() {
	for range rig.Pick(h.rng, []int{1, 1, 4, 12}) {
		rig.Pick(h.rng, []func(){h.kill, h.killAfterSendBacks})()
		h.sleep(time.Duration(h.rng.IntN(5000)) * time.Millisecond)
	}
}

// killAfterSendBacks kills the broker between the storing of outcomes and the commits of their messages.
func (h *fullHistory) killAfterSendBacks() {
	h.rec.Op("the responses to send-backs are lost")
	h.allowRepeats(h.groups...)
	fault := h.c.Inject(pocketmq.Fault{Code: protocol.CodeConsumerSendMsgBack, DropReply: true})
	h.sleep(2 * time.Second)
	fault.Remove()
	h.kill()
}

// exhaustDisk takes the last byte of the disk for a while, before any measurement of the broker shows that.
func (h *fullHistory) exhaustDisk() {
	h.stopGroups()
	h.sendUntilRefused()
	h.rec.Op("the disk is full")
	h.lostRoom.Store(true)
	require.NoError(h.t, h.c.FullDisk("broker-a", 0, true))
	h.startGroups()
	time.Sleep(rig.Pick(h.rng, []time.Duration{time.Second, 12 * time.Second, 30 * time.Second}))
	require.NoError(h.t, h.c.FullDisk("broker-a", 0, false))
	h.sleep(15 * time.Second)
}

// restartWithNewLimit adds, lowers or raises MaxBytes.
func (h *fullHistory) restartWithNewLimit() {
	old := h.limit
	limit := int64(rig.SmallLimit)
	if old == rig.SmallLimit {
		limit = rig.Pick(h.rng, []int64{5 << 20, 8 << 20})
	}
	killed := h.mix.has(killBroker) && h.rng.IntN(2) == 0
	if killed {
		require.NoError(h.t, h.c.Kill("broker-a", 0))
	}
	running := h.runningGroups()
	h.stopGroups()
	require.NoError(h.t, h.c.Close())

	// A backlog that was admitted under a higher limit may need more room than it takes now.
	size := h.size()
	wasAdmitted := h.bounded && old > 0 && old <= limit
	h.limit = limit
	unindexed := int64(len(h.messages) * h.mix.Keys * indexedKeyBytes) // if they all wait
	h.bounded = wasAdmitted || size+unindexed <= limit/3
	h.rec.Op("restart with a limit of %d KiB and a directory of %d KiB, killed: %v", limit>>10, size>>10, killed)
	h.start()
	for _, g := range running {
		h.startGroup(g)
	}
}

// shareDisk lets another program take free space, or give it back.
func (h *fullHistory) shareDisk() {
	if h.taken.Swap(0) > 0 {
		h.rec.Op("another program gives the disk back")
		return
	}
	free := max(h.limit-h.size(), 0)
	h.lostRoom.Store(true)
	h.taken.Store(free * rig.Pick(h.rng, []int64{50, 90, 100}) / 100)
	h.rec.Op("another program takes %d of %d free KiB", h.taken.Load()>>10, free>>10)
}

// passWaitingMessages sends more than the limit past a few messages that wait. The consumers keep up.
func (h *fullHistory) passWaitingMessages() {
	h.drain()
	h.awaitRoom(time.Now().Add(refillTime))
	h.setDecides(false)
	waiting := someOf(h.rng, 4, atOnce, atOnce, afterLevel, afterTimer, inOpenTransaction)
	failure := rig.Pick(h.rng, []handlerFailure{plainFailure, plainFailure, retryInFailure, slowSuccess, slowSuccess})
	h.rec.Op("send past waiting messages: %q; one that is visible at once gets %s", waiting, failure)
	for _, timing := range waiting {
		m := fullMessage{size: 100, route: h.mix.Routes[0], timing: timing, waitsLong: true}
		if timing == atOnce {
			m.failure = failure
		}
		h.sendSoon(m)
	}
	leavesWorkers := len(slices.DeleteFunc(waiting, func(t messageTiming) bool { return t != atOnce })) == 1 // if a slow message is repeated
	if leavesWorkers && h.rng.IntN(2) == 0 {
		h.visitGroups()
	}
	const perSecond = 100 // a part of the limit that leaves time for commits and retention
	for range perSecond * 5 / 4 {
		h.sendSoon(fullMessage{size: int(h.limit / perSecond), route: rig.Pick(h.rng, h.mix.Routes), timing: atOnce})
		time.Sleep(time.Second)
	}
	h.checkInvariants()
}

// sendSoon repeats a refused send for at most refusalTime.
func (h *fullHistory) sendSoon(m fullMessage) {
	for began := time.Now(); !h.send(m, 1); h.sleep(time.Second) {
		if time.Since(began) >= refusalTime {
			h.t.Fatalf("sends are refused for %v, although only a few messages wait", refusalTime)
		}
	}
}

// drain ends all faults, and expects every group to finish every message. A lowered limit stays.
func (h *fullHistory) drain() {
	if h.limit == 0 {
		h.restartWithNewLimit()
	}
	h.rec.Op("all faults end")
	began := time.Now()
	h.taken.Store(0)
	h.endFailures()
	h.setDecides(true)
	h.startGroups()
	h.checkTable()
	if h.mix.Discards {
		h.startResumer()
		defer h.stopResumer()
	}
	finished := h.within(began.Add(drainTime), func() bool {
		if h.mix.Resends && !h.resendsAreSlow() {
			h.resendDeadLetters()
		} else {
			h.deleteDeadLetters()
		}
		if h.mix.MaxAge > 0 { // an expired message is no lag, although its outcome may still wait for space
			h.sleep(refusalTime)
		}
		return h.emptyTable() && h.handledAll() && h.skipUnnamed() && h.brokerAgrees()
	})
	if !finished {
		h.t.Fatalf("messages are unfinished after %v without faults", drainTime)
	}
	h.deleteDeadLetters()
	h.lostRoom.Store(false)
	h.rec.Op("all is finished after %v", time.Since(began))
}

// brokerAgrees reports whether the broker has stored every outcome.
func (h *fullHistory) brokerAgrees() bool {
	status := h.c.Broker("broker-a", 0).Status()
	if status.OpenTransactions > 0 || status.PendingTimers > 0 {
		return false
	}
	isCopy := func(k pocketmq.KeptMessages) bool { return message.HoldsCopies(k.Topic) }
	if slices.ContainsFunc(status.Kept, isCopy) {
		return false
	}
	ctx, cancel := context.WithTimeout(h.t.Context(), time.Second)
	defer cancel()
	return !slices.ContainsFunc(h.groups, func(g *fullGroup) bool { return h.c.WaitConsumed(ctx, g.name) != nil })
}

// awaitRoom expects a drained broker to be within its limit, and to accept a send.
func (h *fullHistory) awaitRoom(deadline time.Time) {
	if !h.within(deadline, func() bool { return h.size() <= h.limit }) {
		h.t.Fatalf("the directory is above its limit %v after all was finished", refillTime)
	}
	probe := fullMessage{size: 100, route: h.mix.Routes[0], timing: atOnce}
	if !h.within(deadline, func() bool { return h.send(probe, 1) }) {
		h.t.Fatalf("sends are refused %v after all was finished", refillTime)
	}
	h.bounded = true
}

// sendLargest expects a drained broker to take a message near its largest size, or to report that it never will.
func (h *fullHistory) sendLargest() {
	deadline := time.Now().Add(refillTime)
	h.awaitRoom(deadline)
	m := fullMessage{size: min(int(h.limit/8+h.rng.Int64N(h.limit/10)), largestBody), route: h.mix.Routes[0], timing: atOnce}
	h.rec.Op("send the large message %+v", m)
	isDecided := func() bool { return h.send(m, 1) || strings.Contains(h.refusal.Error(), "also when it is empty") }
	isDecidedInOneRun := func() bool { // only the run that refuses a large message frees space for it
		if isDecided() {
			return true
		}
		h.sleep(time.Second)
		return isDecided()
	}
	if !h.within(deadline, isDecidedInOneRun) {
		h.t.Fatalf("sends are refused for %d bytes, %v after all was finished", m.size, refillTime)
	}
	time.Sleep(time.Millisecond) // a later lite backlog keeps its parent's messages from its first millisecond on
	h.drain()
}

// refill expects a drained broker to take a new backlog.
func (h *fullHistory) refill() {
	deadline := time.Now().Add(refillTime)
	h.awaitRoom(deadline)
	h.stopGroups()
	m := fullMessage{size: 32 << 10, route: h.mix.Routes[0], timing: atOnce}
	wanted := h.limit / 2
	cost := m.size + h.mix.Keys*(keyTextBytes+2*indexedKeyBytes) // sends leave the room to index a moved message again
	h.rec.Op("send a new backlog of %d KiB", wanted>>10)
	for sent := int64(0); sent < wanted; sent += int64(cost) {
		if !h.within(deadline, func() bool { return h.send(m, 1) }) {
			h.t.Fatalf("only %d of %d KiB fit %v after all was finished", sent>>10, wanted>>10, refillTime)
		}
	}
	h.checkInvariants()
}

// describe explains a failure.
func (h *fullHistory) describe() string {
	text := fmt.Sprintf("mix: %+v\ndirectory: %d KiB, limit: %d KiB, taken by another program: %d KiB\nlast refusal: %v",
		h.mix, h.size()>>10, h.limit>>10, h.taken.Load()>>10, h.refusal)
	if h.c == nil {
		return text
	}
	if b := h.c.Broker("broker-a", 0); b != nil {
		s := b.Status()
		text += fmt.Sprintf("\nlog: %d to %d, pinned at %d by %q; %d timers, %d open transactions; kept: %+v",
			s.MinPosition, s.WrittenPosition, s.PinnedPosition, s.PinnedBy, s.PendingTimers, s.OpenTransactions, s.Kept[:min(len(s.Kept), 4)])
	}
	for _, g := range h.groups {
		text += "\n" + h.describeGroup(g)
	}
	return text
}
