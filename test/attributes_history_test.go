package pocketmq_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// Sends and configs extend topics to other broker groups, while groups stop, return and are added. In the
// end each topic has, at every group, the retention of its last change.
func TestAttributeHistories(t *testing.T) {
	t.Parallel()
	testenv.Histories(t, testenv.Seeds(1, testenv.Size(4, 100)), runAttributeHistory)
}

type attributeHistory struct {
	t       *testing.T
	rec     *testenv.Run
	rng     *rand.Rand
	dir     string
	c       *pocketmq.Cluster
	outside map[string]*pocketmq.Broker
	running map[string]bool            // by broker group
	allowed map[string][]time.Duration // by topic; several after a failed change
}

func runAttributeHistory(t *testing.T, rec *testenv.Run) {
	h := &attributeHistory{
		t: t, rec: rec, rng: rand.New(rand.NewPCG(rec.Seed, 0)), dir: t.TempDir(),
		outside: map[string]*pocketmq.Broker{}, running: map[string]bool{"elects": true, "plain": true}, allowed: map[string][]time.Duration{},
	}
	elects := rig.Trio()[0]
	elects.Name = "elects"
	h.c = rig.Run(t, pocketmq.ClusterConfig{Logger: rec.Logger(), Dir: t.TempDir(), Groups: append(groups("plain"), elects)})
	h.add()
	for range 60 {
		rig.Pick(h.rng, []func(){h.create, h.createAndStop, h.createAndStop, h.update, h.send, h.send, h.send, h.toggle, h.toggle, h.toggle, h.add, h.elect, h.restartNameServer})()
		time.Sleep(rig.Pick(h.rng, []time.Duration{0, 0, 0, 10 * time.Millisecond, time.Second, 40 * time.Second}))
	}
	for _, name := range h.groups(false) {
		h.start(name, nil)
	}
	time.Sleep(2 * time.Minute)
	for topic, allowed := range h.allowed {
		settings, err := h.c.Admin().TopicSettings(t.Context(), topic)
		require.NoError(t, err)
		for _, s := range settings {
			assert.Contains(t, allowed, s.Retention, "%s at %v", topic, s.Brokers)
		}
	}
}

func (h *attributeHistory) groups(running bool) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(h.running)), func(name string) bool { return h.running[name] != running })
}

func (h *attributeHistory) someTopic() string {
	if len(h.allowed) == 0 {
		return ""
	}
	topics := slices.Sorted(maps.Keys(h.allowed))
	return rig.Pick(h.rng, topics[max(0, len(topics)-2):])
}

func (h *attributeHistory) someRetention() time.Duration {
	return time.Duration(100+h.rng.IntN(900)) * time.Hour
}

func (h *attributeHistory) create() { h.createAt(rig.Pick(h.rng, h.groups(true))) }

// createAndStop gives a group a topic in a run that may be too short for the others to learn of it.
func (h *attributeHistory) createAndStop() {
	name := h.stoppable()
	if !h.running[name] {
		h.start(name, nil)
	}
	h.createAt(name)
	h.stop(name)
}

func (h *attributeHistory) createAt(group string) {
	c := pocketmq.TopicConfig{Name: fmt.Sprintf("U%02d", len(h.allowed)), ReadQueues: 1, Retention: h.someRetention(), Brokers: []string{group}}
	err := h.c.Admin().CreateTopic(h.t.Context(), c)
	h.rec.Op("create %s at %v with %v: %v", c.Name, c.Brokers, c.Retention, err)
	if err == nil {
		h.allowed[c.Name] = []time.Duration{c.Retention}
	}
}

func (h *attributeHistory) update() {
	topic, retention := h.someTopic(), h.someRetention()
	if topic == "" {
		return
	}
	err := h.c.Admin().UpdateTopic(h.t.Context(), topic, pocketmq.TopicUpdate{Retention: retention})
	h.rec.Op("update %s to %v: %v", topic, retention, err)
	if err == nil {
		h.allowed[topic] = nil
	}
	h.allowed[topic] = append(h.allowed[topic], retention)
}

func (h *attributeHistory) send() {
	q, name := rig.FirstSend(), rig.Pick(h.rng, h.groups(true))
	master := h.outside[name]
	if master == nil {
		master = h.c.Master(name)
	}
	if q.Topic = h.someTopic(); q.Topic != "" && master != nil {
		h.rec.Op("send to %s at %s: %v", q.Topic, name, rig.CallAs(h.t, h.c.Transport(), master, acl.Credentials{}, q))
	}
}

// stoppable returns any group but the one with elections, which stays so that changes can be deferred.
func (h *attributeHistory) stoppable() string {
	return rig.Pick(h.rng, slices.Sorted(maps.Keys(h.running))[1:])
}

func (h *attributeHistory) toggle() {
	if name := h.stoppable(); h.running[name] {
		h.stop(name)
	} else {
		h.start(name, nil)
	}
}

func (h *attributeHistory) stop(name string) {
	h.rec.Op("stop %s", name)
	h.running[name] = false
	if h.outside[name] != nil {
		require.NoError(h.t, h.outside[name].Close())
	} else {
		require.NoError(h.t, h.c.Kill(name, 0))
	}
}

func (h *attributeHistory) add() {
	topics := map[string]int{}
	if topic := h.someTopic(); topic != "" && h.rng.IntN(2) == 0 {
		topics[topic] = 1
	}
	switch n := len(h.running); {
	case n == 4:
		h.rec.Op("add inside with %v", topics)
		require.NoError(h.t, h.c.AddGroup(h.t.Context(), pocketmq.BrokerGroup{Name: "inside", Config: pocketmq.BrokerConfig{Topics: topics}}))
		h.running["inside"] = true
	case n < 6:
		h.start(fmt.Sprint("outside", n), topics)
	}
}

func (h *attributeHistory) start(name string, topics map[string]int) {
	h.rec.Op("start %s with %v", name, topics)
	h.running[name] = true
	if h.c.Broker(name, 0) != nil {
		require.NoError(h.t, h.c.Restart(h.t.Context(), name, 0))
		return
	}
	b, err := pocketmq.NewBroker(pocketmq.BrokerConfig{
		Name: name, Dir: filepath.Join(h.dir, name), NameServers: h.c.NameServerAddrs(), Transport: h.c.Transport(), MinFreeBytes: -1,
		Topics: topics, Logger: h.rec.Logger(),
	})
	require.NoError(h.t, err)
	require.NoError(h.t, b.Start(h.t.Context()))
	h.t.Cleanup(func() { assert.NoError(h.t, b.Close()) })
	h.outside[name] = b
}

func (h *attributeHistory) elect() {
	id := h.rng.Int64N(3)
	h.c.Links().Delay(fmt.Sprint("elects/", id), "ns-0", rig.Pick(h.rng, []time.Duration{0, 100 * time.Millisecond}))
	h.rec.Op("elect %d: %v", id, h.c.Elect(h.t.Context(), "elects", id))
}

func (h *attributeHistory) restartNameServer() {
	h.rec.Op("restart the name server")
	require.NoError(h.t, h.c.KillNameServer(0))
	require.NoError(h.t, h.c.RestartNameServer(h.t.Context(), 0))
}
