package full_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// fullGroup is a consumer group with at most one consumer, and its model. The keys are Message.Flag.
type fullGroup struct {
	name     string
	kind     readerKind         // decides which messages it must get
	runsAs   readerKind         // of its consumer
	consumer *pocketmq.Consumer // nil while the group is stopped

	hasStarted     bool // the broker has saved that
	mayKeepUnnamed bool // an ordinary consumer has left offsets that keep messages without a lite topic

	failure   handlerFailure // what the handler returns for every message; "" = nil
	hasFailed bool           // the group may have dead letters
	calls     int
	expired   int            // reported as deleted for fullMix.MaxAge
	owed      map[int32]bool // acknowledged, and neither consumed nor listed as a dead letter
	givenUp   map[int32]bool // the handler has returned DeadLetter
	// restarts counts the events that may repeat a message. firstSeen has its value at a message's first delivery.
	restarts  int
	firstSeen map[int32]int
}

func newFullGroup(name string, kind readerKind) *fullGroup {
	return &fullGroup{
		name: name, kind: kind, runsAs: kind, owed: make(map[int32]bool), givenUp: make(map[int32]bool), firstSeen: make(map[int32]int),
	}
}

func (g *fullGroup) lightQueue() string { return "%LMQ%" + g.name }

// topic returns what the group subscribes to.
func (g *fullGroup) topic() string {
	if g.kind.route() == rig.LightRoute {
		return g.lightQueue()
	}
	return "T"
}

func (h *fullHistory) lightQueues() (names []string) {
	for _, g := range h.groups {
		if g.kind.route() == rig.LightRoute {
			names = append(names, g.lightQueue())
		}
	}
	return names
}

func (h *fullHistory) startGroup(g *fullGroup) {
	if g.consumer != nil {
		return
	}
	cfg := h.consumerConfig(g)
	cfg.From = h.drawFrom(g)
	h.rec.Op("start group %s as %s from %v", g.name, g.runsAs, cfg.From)
	g.consumer = rig.Consumer(h.t, h.c, cfg)
}

func (h *fullHistory) consumerConfig(g *fullGroup) pocketmq.ConsumerConfig {
	cfg := pocketmq.ConsumerConfig{
		Group: g.name, Subscriptions: rig.All(g.topic()), MaxReconsume: h.mix.MaxReconsume, Concurrency: 4,
		Pop:        g.runsAs == popReader || g.runsAs == orderlyPopReader || g.runsAs == lightPopReader,
		Orderly:    g.runsAs.blocksQueue(),
		LiteTopics: g.runsAs == liteReader,
		Handler: pocketmq.EachMessage(func(ctx context.Context, m *pocketmq.MessageExt) error {
			for h.isSlow(g, m) {
				select {
				case <-time.After(time.Second):
				case <-ctx.Done():
					return ctx.Err()
				}
			}
			return h.handle(g, m)
		}),
	}
	if g.kind.route() == rig.LightRoute {
		cfg.LightParent = "T"
	}
	return cfg
}

func (h *fullHistory) stopGroup(g *fullGroup) {
	if g.consumer == nil {
		return
	}
	err := g.consumer.Close() // a full or killed broker may not take its last outcomes
	h.rec.Op("stop group %s: %v", g.name, err)
	g.consumer = nil
	h.allowRepeats(g)
}

func (h *fullHistory) startGroups() {
	for _, g := range h.groups {
		h.startGroup(g)
	}
}

func (h *fullHistory) stopGroups() {
	for _, g := range h.groups {
		h.stopGroup(g)
	}
}

func (h *fullHistory) runningGroups() []*fullGroup {
	return slices.DeleteFunc(slices.Clone(h.groups), func(g *fullGroup) bool { return g.consumer == nil })
}

func (h *fullHistory) toggleGroup() {
	if g := rig.Pick(h.rng, h.groups); g.consumer == nil {
		h.startGroup(g)
	} else {
		h.stopGroup(g)
	}
}

// visitGroups gives each group a second member for a moment, so that queues leave their consumer and return.
func (h *fullHistory) visitGroups() {
	h.rec.Op("a second member joins and leaves each group")
	for _, g := range h.groups {
		cfg := h.consumerConfig(g)
		cfg.InstanceName = rig.Pick(h.rng, []string{"!first", "~last"})
		co := rig.Consumer(h.t, h.c, cfg)
		h.sleep(2 * time.Second)
		require.NoError(h.t, co.Close())
		h.allowRepeats(g)
	}
}

// joinLate adds a group whose handler fails like the others. It keeps messages that they have
// finished or replaced. The model owes it only the later sends. A full broker may refuse it.
func (h *fullHistory) joinLate(failure handlerFailure) {
	if lacksDisk := h.taken.Load() > 0; lacksDisk { // the group could not be saved
		return
	}
	g := newFullGroup(fmt.Sprint("late", len(h.groups)), rig.Pick(h.rng, topicReaders))
	g.failure = failure
	cfg := h.consumerConfig(g)
	cfg.From = pocketmq.FromFirstOffset
	h.mu.Lock()
	h.groups = append(h.groups, g)
	h.mu.Unlock()
	var err error
	g.consumer, err = h.c.StartConsumer(h.t.Context(), cfg)
	h.rec.Op("group %s joins as %s: %v", g.name, g.kind, err)
	if err == nil {
		return
	}
	require.ErrorIs(h.t, err, pocketmq.ErrDiskFull)
	h.mu.Lock()
	h.groups = h.groups[:len(h.groups)-1]
	h.mu.Unlock()
}

// retiredGroup begins the names of the groups that have no model.
const retiredGroup = "retired"

// retireGroup fills the broker with the retries of a further group, and then gives up its backlog.
func (h *fullHistory) retireGroup() {
	if lacksDisk := h.taken.Load() > 0; lacksDisk { // the calls could not be saved
		return
	}
	ctx, admin := h.t.Context(), h.c.Admin()
	deletions := map[string]func() error{
		"DeleteGroup":               func() error { return admin.DeleteGroup(ctx, retiredGroup) },
		"DeleteGroupKeepingOffsets": func() error { return admin.DeleteGroupKeepingOffsets(ctx, retiredGroup) },
	}
	pops := h.rng.IntN(3) > 0
	if pops { // a pulling group keeps its retries until it is deleted
		deletions["DeleteSubscription"] = func() error { return admin.DeleteSubscription(ctx, retiredGroup, "T") }
	}
	call := rig.Pick(h.rng, slices.Sorted(maps.Keys(deletions)))
	h.rec.Op("retire a failing group with %s, Pop: %v", call, pops)
	co := rig.Consumer(h.t, h.c, pocketmq.ConsumerConfig{Group: retiredGroup, Pop: pops, Subscriptions: rig.All("T"), Handler: retryTomorrow})
	h.sendUntilRefused()
	h.sleep(5 * time.Second)
	_ = co.Close() // a full broker may not take its last outcomes
	require.NoError(h.t, deletions[call]())
}

// addLiteGroups starts further lite groups at a full broker, which may refuse them, and deletes them later.
func (h *fullHistory) addLiteGroups() {
	if lacksDisk := h.taken.Load() > 0; lacksDisk { // the groups could not be saved
		return
	}
	h.stopGroups()
	h.sendUntilRefused()
	added := make(map[string]*pocketmq.Consumer)
	for i := range 1 + h.rng.IntN(6) {
		name := fmt.Sprint(retiredGroup, i)
		co, err := h.c.StartConsumer(h.t.Context(), pocketmq.ConsumerConfig{
			Group: name, LiteTopics: true, Subscriptions: rig.All("T"),
			Handler: func(context.Context, []*pocketmq.MessageExt) error { return nil },
		})
		h.rec.Op("add lite group %s: %v", name, err)
		if err != nil {
			require.ErrorIs(h.t, err, pocketmq.ErrDiskFull)
			continue
		}
		added[name] = co
	}
	h.sleep(20 * time.Second)
	for _, name := range slices.Sorted(maps.Keys(added)) {
		_ = added[name].Close() // a full broker may not take its last acknowledgements
		require.NoError(h.t, h.c.Admin().DeleteGroup(h.t.Context(), name))
	}
}

// allowRepeats notes that the messages which some groups have seen may be delivered again.
func (h *fullHistory) allowRepeats(groups ...*fullGroup) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, g := range groups {
		g.restarts++
	}
}

func (h *fullHistory) setFailure(failure handlerFailure) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, g := range h.groups {
		g.failure = failure
	}
}

// lengthenErrors makes each further outcome of a message larger than its last one.
func (h *fullHistory) lengthenErrors() {
	h.rec.Op("the handlers' error becomes long")
	h.mu.Lock()
	defer h.mu.Unlock()
	h.cause = errors.New(strings.Repeat("long ", 200))
}

// endFailures lets handlers succeed for every message that has been sent.
func (h *fullHistory) endFailures() {
	h.setFailure("")
	h.mu.Lock()
	defer h.mu.Unlock()
	for i := range h.messages {
		h.messages[i].failure = ""
	}
}

func (h *fullHistory) isSlow(g *fullGroup, msg *pocketmq.MessageExt) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.messages[msg.Flag].failure == slowSuccess && !g.runsAs.blocksQueue()
}

func (h *fullHistory) handle(g *fullGroup, msg *pocketmq.MessageExt) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	id, m := msg.Flag, h.messages[msg.Flag]
	g.calls++
	if _, seen := g.firstSeen[id]; !seen {
		g.firstSeen[id] = g.restarts
	}
	mayRepeat := g.firstSeen[id] != g.restarts
	switch {
	case len(msg.Body) != m.size:
		h.violateLocked("message %d %+v arrives with %d bytes", id, m, len(msg.Body))
	case m.rolledBack:
		h.violateLocked("message %d %+v arrives although it was rolled back", id, m)
	case g.givenUp[id] && !mayRepeat:
		h.violateLocked("a dead letter returns to the handler of group %s: message %d %+v", g.name, id, m)
	}

	failure := cmp.Or(g.failure, m.failure)
	if wouldBuildBacklog := m.waitsLong && g.runsAs.blocksQueue(); wouldBuildBacklog {
		failure = g.failure
	}
	g.hasFailed = g.hasFailed || failure != ""
	switch failure {
	case plainFailure:
		return h.cause
	case retryInFailure:
		return pocketmq.RetryIn(h.cause, h.mix.RetryIn)
	case deadLetterFailure:
		g.givenUp[id] = true
		return pocketmq.DeadLetter(h.cause)
	default:
		delete(g.owed, id)
		return nil
	}
}

// deleteDeadLetters finishes the messages that are listed as dead letters.
func (h *fullHistory) deleteDeadLetters() {
	for _, g := range h.groups {
		h.mu.Lock()
		hasFailed := g.hasFailed
		h.mu.Unlock()
		if !hasFailed {
			continue
		}
		letters, err := h.c.Admin().DeadLetters(h.t.Context(), g.name, pocketmq.Query{Max: -1})
		require.NoError(h.t, err)
		if len(letters) == 0 {
			continue
		}
		var ids []string
		h.mu.Lock()
		for _, m := range letters {
			ids = append(ids, m.MsgID)
			delete(g.owed, m.Flag)
		}
		h.mu.Unlock()
		_, err = h.c.Admin().DeleteDeadLetters(h.t.Context(), g.name, ids)
		h.rec.Op("delete %d dead letters of group %s: %v", len(ids), g.name, err)
		require.NoError(h.t, err, "delete dead letters")
	}
}

// resendDeadLetters expects one call for each group to succeed, however full the broker is.
// After a limit was lowered or added, a pass of the cleaner can outlast the call, which the operator then repeats.
// So can the outcomes of the group's retries, which a resend waits for.
func (h *fullHistory) resendDeadLetters() {
	for _, g := range h.groups {
		if onlyNewest := h.rng.IntN(2) == 0; onlyNewest {
			h.resend(g, h.deadLetterIDs(g, pocketmq.Query{}))
		} else {
			h.resend(g, nil)
		}
	}
}

// resend expects space for all dead letters, unless an earlier retry or resend of the group is unfinished.
// That one can wait for a whole pass of the cleaner, which may take longer than the call waits.
func (h *fullHistory) resend(g *fullGroup, ids []string) {
	h.allowRepeats(g)
	hadRetries := h.keptIn(g, message.RetryTopic(g.name)) > 0
	resent, err := h.c.Admin().ResendAndDeleteDeadLetters(h.t.Context(), g.name, ids)
	if len(resent) > 0 {
		h.rec.Op("resend %d dead letters of group %s: %v", len(resent), g.name, err)
	}
	if errors.Is(err, pocketmq.ErrDiskFull) && (!h.bounded || hadRetries || h.isRetrying(g)) {
		return
	}
	require.NoError(h.t, err, "resend dead letters")
}

// isRetrying reports whether a retry or resend of a group waits for its delivery.
func (h *fullHistory) isRetrying(g *fullGroup) bool {
	counts, err := h.c.Admin().JobCounts(h.t.Context(), g.name)
	require.NoError(h.t, err)
	h.rec.Op("the jobs of group %s are %+v", g.name, counts)
	return counts.Retrying > 0
}

// deadLetterIDs returns nil, which stands for all, if the group has none.
func (h *fullHistory) deadLetterIDs(g *fullGroup, q pocketmq.Query) (ids []string) {
	letters, err := h.c.Admin().DeadLetters(h.t.Context(), g.name, q)
	require.NoError(h.t, err)
	for _, m := range letters {
		ids = append(ids, m.MsgID)
	}
	return ids
}

// resendsAreSlow reports a broker so far above its limit that it searches very many small index
// files for each moved dead letter. Thousands of resends in one instant would look like a spin.
func (h *fullHistory) resendsAreSlow() bool { return h.limit > 0 && h.size() > 2*h.limit }

// resendDuringFaults resends dead letters to groups that cannot finish them, so it may lack space.
func (h *fullHistory) resendDuringFaults() {
	for _, g := range h.groups {
		var ids []string // nil = all
		if h.resendsAreSlow() {
			ids = h.deadLetterIDs(g, pocketmq.Query{OldestFirst: true, Max: 100})
		}
		h.allowRepeats(g)
		resent, err := h.c.Admin().ResendAndDeleteDeadLetters(h.t.Context(), g.name, ids)
		h.rec.Op("resend %d dead letters of group %s: %v", len(resent), g.name, err)
		if err != nil {
			require.ErrorIs(h.t, err, pocketmq.ErrDiskFull)
		}
		for range 10 { // the resends are due after a second
			h.sleep(200 * time.Millisecond)
		}
	}
}

// resendWithoutDeleting duplicates the oldest dead letter of each group, and waits until the broker expects no deletion.
func (h *fullHistory) resendWithoutDeleting() {
	for _, g := range h.groups {
		ids := h.deadLetterIDs(g, pocketmq.Query{OldestFirst: true, Max: 1})
		if len(ids) == 0 {
			continue
		}
		h.allowRepeats(g)
		_, err := h.c.Admin().ResendDeadLetters(h.t.Context(), g.name, ids)
		h.rec.Op("resend and keep a dead letter of group %s: %v", g.name, err)
		if err != nil {
			require.ErrorIs(h.t, err, pocketmq.ErrDiskFull)
		}
	}
	h.sleep(time.Minute)
}

// startResumer resumes the discarded transactions.
func (h *fullHistory) startResumer() {
	if h.resumer != nil {
		return
	}
	admin := h.c.Admin()
	h.resumer = rig.Consumer(h.t, h.c, pocketmq.ConsumerConfig{
		Group: "resumer", Subscriptions: rig.All(message.DiscardedTransactionTopic), MaxReconsume: 1 << 20,
		Handler: pocketmq.EachMessage(func(ctx context.Context, m *pocketmq.MessageExt) error {
			return pocketmq.RetryIn(admin.ResumeTransaction(ctx, m), 5*time.Second)
		}),
	})
}

func (h *fullHistory) stopResumer() {
	_ = h.resumer.Close() // the next one repeats what it has not committed
	h.resumer = nil
}

func (h *fullHistory) handledAll() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return !slices.ContainsFunc(h.groups, func(g *fullGroup) bool { return len(g.owed) > g.expired })
}

// describeGroup lists what a group has not finished, by the model and by the broker.
func (h *fullHistory) describeGroup(g *fullGroup) string {
	queues, err := h.c.Admin().Lag(context.Background(), g.name)
	lag := make(map[string]int64)
	for _, q := range queues {
		lag[q.Queue.Topic] += q.Lag
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	kinds := make(map[string]int)
	for id := range g.owed {
		_, seen := g.firstSeen[id]
		kinds[fmt.Sprintf("(%s, %s, delivered %v)", h.messages[id].route, h.messages[id].timing, seen)]++
	}
	oldest := slices.Sorted(maps.Keys(g.owed))
	return fmt.Sprintf("group %s (%s): %d handler calls, lag %v (error %v), %d unfinished: %v, from %v",
		g.name, g.runsAs, g.calls, lag, err, len(g.owed), kinds, oldest[:min(len(oldest), 5)])
}
