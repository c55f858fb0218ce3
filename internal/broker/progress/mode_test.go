package progress

import (
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/broker/subscribers"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/protocol"
)

const (
	testGroup  = "agents"
	testParent = "sessions"
)

const (
	liteSession uint64 = iota + 1
	ordinarySession
	assignedSession
)

// modeRig is the tables of a broker with one consumer group, which subscribes to a parent.
type modeRig struct {
	*Tracker
	t *testing.T
}

func newModeRig(t *testing.T) modeRig {
	tables, err := metadata.OpenTables(node.Env{}, metadata.Config{Dir: t.TempDir(), NoSync: true})
	require.NoError(t, err)
	_, err = tables.Topics.Put(time.Now(), protocol.TopicConfig{Name: testParent, ReadQueues: 2, WriteQueues: 2})
	require.NoError(t, err)
	require.NoError(t, tables.Groups.Declare(time.Now(), map[string][]string{testGroup: {testParent}}))
	tracker := &Tracker{Meta: &metadata.Metadata{Tables: tables}, Members: groups.New(), Lite: subscribers.New(func(subscribers.Key) {})}
	return modeRig{tracker, t}
}

func (r modeRig) setParent(parent string) {
	r.RecordUnbinding(testGroup, parent)
	config, _ := r.Meta.Groups.Get(testGroup)
	settings := lite.GroupOf(config.Attributes)
	settings.Parent = parent
	config.Attributes = settings.Changes(config.Attributes)
	_, err := r.Meta.Groups.Put(time.Now(), config)
	require.NoError(r.t, err)
}

func (r modeRig) join(session uint64, clientID string) {
	heartbeat := &protocol.HeartbeatRequest{ClientID: clientID, Consumers: []protocol.ConsumerData{{Group: testGroup}}}
	r.Members.Heartbeat(time.Now(), session, nil, netip.AddrPort{}, heartbeat)
}

func bind(r modeRig)           { r.setParent(testParent) }
func bindElsewhere(r modeRig)  { r.setParent("other") }
func unbind(r modeRig)         { r.setParent("") }
func commitInParent(r modeRig) { r.Meta.Offsets.Commit(testGroup, testParent, 1, 0) }
func commitInLite(r modeRig)   { r.Meta.Offsets.Commit(testGroup, lite.Queue(testParent, "alice"), 0, 1) }
func startOrdinary(r modeRig)  { r.join(ordinarySession, "ordinary") }
func stopOrdinary(r modeRig)   { r.Members.ConnClosed(ordinarySession) }
func startAssigned(r modeRig)  { r.assignments.add(testGroup, testParent, assignedSession, true) }
func stopAssigned(r modeRig)   { r.Closed(assignedSession) }

func startLite(r modeRig) {
	r.join(liteSession, "lite")
	r.Lite.Change(subscribers.Key{Group: testGroup, ClientID: "lite"}, subscribers.Conn{Session: liteSession}, nil, nil)
}

func stopLite(r modeRig) {
	r.Members.ConnClosed(liteSession)
	r.Lite.Remove(func(subscribers.Key, subscribers.Conn) bool { return true })
}

func dropParentOffsets(r modeRig) {
	r.Meta.Offsets.DeleteQueues(testGroup, func(_, topic string, _ int) bool { return topic == testParent })
}

func TestModeTransitions(t *testing.T) {
	type step struct {
		event func(modeRig)
		want  Mode
	}
	for name, steps := range map[string][]step{
		"a lite group starts and stops": {
			{bind, ModeLite},
			{startLite, ModeLite},
			{commitInLite, ModeLite},
			{stopLite, ModeLite},
		},
		"an ordinary group starts and stops": {
			{startOrdinary, ModeUnstarted},
			{commitInParent, ModeOrdinary},
			{stopOrdinary, ModeOrdinary},
			{dropParentOffsets, ModeUnstarted},
		},
		"a lite consumer takes over": {
			{commitInParent, ModeOrdinary},
			{commitInLite, ModeOrdinary},
			{bind, ModeBoundOrdinary},
			{dropParentOffsets, ModeLite},
			{startLite, ModeLite},
		},
		"a rollback, and the next deploy": {
			{bind, ModeLite},
			{commitInLite, ModeLite},
			{startOrdinary, ModeLite},
			{commitInParent, ModeBoundOrdinary},
			{stopOrdinary, ModeBoundOrdinary},
			{startLite, ModeBecomingLite},
			{stopLite, ModeBoundOrdinary},
			{startLite, ModeBecomingLite},
			{dropParentOffsets, ModeLite},
		},
		"both kinds of consumer run": {
			{bind, ModeLite},
			{startLite, ModeLite},
			{startOrdinary, ModeLite},
			{commitInParent, ModeMixed},
			{stopLite, ModeBoundOrdinary},
			{startLite, ModeMixed},
			{stopOrdinary, ModeBecomingLite},
			{startOrdinary, ModeMixed},
		},
		"a consumer with assigned queues is an ordinary one": {
			{bind, ModeLite},
			{startLite, ModeLite},
			{commitInParent, ModeBecomingLite},
			{startAssigned, ModeMixed},
			{stopAssigned, ModeBecomingLite},
		},
		"the binding is removed": {
			{bind, ModeLite},
			{unbind, ModeFormerLite},
			{bind, ModeLite},
			{unbind, ModeFormerLite},
			{commitInParent, ModeOrdinary},
			{dropParentOffsets, ModeFormerLite},
		},
		"the binding is removed while lite clients run": {
			{bind, ModeLite},
			{startLite, ModeLite},
			{commitInParent, ModeBecomingLite},
			{unbind, ModeOrdinary},
			{bind, ModeBecomingLite},
		},
		"a lite group is bound to another parent": {
			{bind, ModeLite},
			{bindElsewhere, ModeFormerLite},
			{commitInParent, ModeBoundElsewhere},
			{startLite, ModeBoundElsewhere},
			{unbind, ModeOrdinary},
		},
		"an ordinary group is bound to another parent": {
			{commitInParent, ModeOrdinary},
			{bindElsewhere, ModeBoundElsewhere},
			{bind, ModeBoundOrdinary},
			{bindElsewhere, ModeBoundElsewhere},
		},
		"only offsets show that a group has read the lite topics": {
			{bindElsewhere, ModeUnstarted},
			{commitInLite, ModeFormerLite},
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newModeRig(t)
			require.Equal(t, ModeUnstarted, r.Mode(testGroup, testParent))
			for i, s := range steps {
				s.event(r)
				require.Equal(t, s.want, r.Mode(testGroup, testParent), "after step %d", i+1)
			}
		})
	}
}

func TestWhatEachModeReads(t *testing.T) {
	type reads struct{ lite, onlyOwnQueues, coversLite bool }
	for mode, want := range map[Mode]reads{
		ModeUnstarted:      {coversLite: true},
		ModeFormerLite:     {coversLite: true},
		ModeOrdinary:       {onlyOwnQueues: true},
		ModeBoundElsewhere: {onlyOwnQueues: true, coversLite: true},
		ModeBoundOrdinary:  {onlyOwnQueues: true, coversLite: true},
		ModeMixed:          {lite: true, coversLite: true},
		ModeBecomingLite:   {lite: true, coversLite: true},
		ModeLite:           {lite: true, coversLite: true},
	} {
		assert.Equal(t, want, reads{mode.ReadsLite(), mode.ReadsOnlyOwnQueues(), mode.CoversLite()}, "mode %d", mode)
	}
}
