package full_test

import (
	"context"
	"slices"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// These operations run a group with another config, as a new version of a program would. It keeps its backlog.

// redeployRetention is the broker's with fullMix.Redeploys. A subscription expires after that time too.
const redeployRetention = time.Minute

// topicReaders are the kinds that read the own queues of topic T.
var topicReaders = []readerKind{pullReader, orderlyReader, popReader, orderlyPopReader}

func (h *fullHistory) redeploy() {
	if lacksDisk := h.taken.Load() > 0; lacksDisk { // the changes could not be saved
		return
	}
	rig.Pick(h.rng, []func(){h.switchReader, h.switchReader, h.broadcast, h.readOtherTopic})()
}

// drawFrom returns a start position, which must not apply to a group that has run.
func (h *fullHistory) drawFrom(g *fullGroup) pocketmq.ConsumeFrom {
	isRecorded := g.kind.route() != rig.LightRoute && g.hasStarted
	if !h.mix.Redeploys || !isRecorded || g.runsAs == liteReader {
		return pocketmq.FromLastOffset
	}
	return rig.Pick(h.rng, []pocketmq.ConsumeFrom{pocketmq.FromLastOffset, pocketmq.FromEnd, pocketmq.FromTime(time.Now())})
}

// stopWithBacklog fills the broker and stops a group. Its handlers may have failed before.
func (h *fullHistory) stopWithBacklog() *fullGroup {
	g := rig.Pick(h.rng, h.groups)
	if h.rng.IntN(2) == 0 {
		failure := rig.Pick(h.rng, h.mix.Failures)
		h.rec.Op("all handlers return %s before a redeployment", failure)
		h.setFailure(failure)
		h.startGroup(g)
		h.sendSome()
		h.sleep(5 * time.Second)
	}
	h.stopGroup(g)
	h.setFailure("")
	h.sendUntilRefused()
	return g
}

// switchReader restarts a group as another kind of consumer that gets the same messages.
func (h *fullHistory) switchReader() {
	g := h.stopWithBacklog()
	switch g.kind.route() {
	case rig.LightRoute:
		g.runsAs = rig.Pick(h.rng, []readerKind{lightReader, lightPopReader})
	case rig.LiteRoute:
		if h.mix.MaxAge == 0 { // a parent and its lite topics expire separately, so a change can miss a few reports
			h.switchReaderOfParent(g)
		}
	default:
		g.runsAs = rig.Pick(h.rng, topicReaders)
	}
	h.startGroup(g)
}

func (h *fullHistory) switchReaderOfParent(g *fullGroup) {
	g.mayKeepUnnamed = g.mayKeepUnnamed || g.runsAs != liteReader && h.sendsUnnamed()
	g.runsAs = rig.Pick(h.rng, append(slices.Clone(topicReaders), liteReader, liteReader))
}

func (h *fullHistory) sendsUnnamed() bool {
	return slices.ContainsFunc(h.mix.Routes, func(r rig.MessageRoute) bool { return r != rig.LiteRoute })
}

// skipUnnamed follows the advice of ErrDiskFull for the groups that have returned to lite consumers, once
// they have handled all that they must get. It reports whether none of them has offsets in the parent any longer.
func (h *fullHistory) skipUnnamed() bool {
	isOwnQueue := func(q pocketmq.QueueLag) bool { return q.Queue.Topic == "T" && q.Queue.QueueID >= 0 }
	for _, g := range h.groups {
		if !g.mayKeepUnnamed || g.runsAs != liteReader {
			continue
		}
		require.NoError(h.t, h.c.Admin().SkipBacklog(h.t.Context(), g.name, "T"))
		queues, err := h.c.Admin().Lag(h.t.Context(), g.name)
		require.NoError(h.t, err)
		if slices.ContainsFunc(queues, isOwnQueue) {
			return false
		}
		g.mayKeepUnnamed = false
	}
	return true
}

// broadcast runs a group, or a new one, with a broadcasting member. That finishes no message of a subscription.
func (h *fullHistory) broadcast() {
	g := h.stopWithBacklog()
	cfg := pocketmq.ConsumerConfig{
		Group: rig.Pick(h.rng, []string{g.name, retiredGroup + "-broadcasts"}), Model: pocketmq.Broadcasting, Subscriptions: rig.All(g.topic()),
		From:    rig.Pick(h.rng, []pocketmq.ConsumeFrom{pocketmq.FromEnd, pocketmq.FromFirstOffset}),
		Handler: func(context.Context, []*pocketmq.MessageExt) error { return nil },
	}
	if g.kind.route() == rig.LightRoute {
		cfg.LightParent = "T"
	}
	h.rec.Op("broadcast in group %s from %v", cfg.Group, cfg.From)
	h.runInstead(g, cfg)
}

// readOtherTopic runs a group without its topic. A lite group may be bound to another parent.
func (h *fullHistory) readOtherTopic() {
	g := h.stopWithBacklog()
	if h.mix.MaxAge > 0 { // deletions by age are not reported for a group that has left without an offset
		return
	}
	cfg := h.consumerConfig(g)
	cfg.Subscriptions = rig.All("U")
	cfg.LightParent = ""
	h.rec.Op("group %s reads another topic", g.name)
	if cfg.LiteTopics {
		h.leaveParent(g)
	}
	h.runInstead(g, cfg)
}

// leaveParent binds a stopped lite group to topic U. That must not add finished messages to its backlog.
func (h *fullHistory) leaveParent(g *fullGroup) {
	before, began := h.keptIn(g, "T"), time.Now()
	if removesFirst := h.rng.IntN(2) == 0; removesFirst {
		h.bind(g, "")
	}
	h.bind(g, "U")
	noneFellDue := time.Since(began) == 0
	if noneFellDue && !h.sendsUnnamed() { // messages without a lite topic become its backlog
		require.LessOrEqual(h.t, h.keptIn(g, "T"), before, "kept for group %s after its binding changed", g.name)
	}
}

func (h *fullHistory) keptIn(g *fullGroup, topic string) int64 {
	for _, kept := range h.c.Broker("broker-a", 0).Status().Kept {
		if kept.Group == g.name && kept.Topic == topic {
			return kept.Messages
		}
	}
	return 0
}

func (h *fullHistory) bind(g *fullGroup, parent string) {
	update := pocketmq.GroupUpdate{Lite: &pocketmq.LiteGroup{Parent: parent, Wildcard: parent != ""}}
	require.NoError(h.t, h.c.Admin().UpdateGroup(h.t.Context(), g.name, update))
}

// runInstead runs a consumer while a group is stopped, often until the group's subscription has expired.
func (h *fullHistory) runInstead(g *fullGroup, cfg pocketmq.ConsumerConfig) {
	co := rig.Consumer(h.t, h.c, cfg)
	h.sleep(rig.Pick(h.rng, []time.Duration{5 * time.Second, 2 * redeployRetention}))
	if h.mix.has(killBroker) && h.rng.IntN(2) == 0 {
		h.kill()
	}
	_ = co.Close() // a full broker may not take its last outcomes
	h.allowRepeats(g)
	if cfg.LiteTopics {
		h.bind(g, "T")
	}
	h.startGroup(g)
}
