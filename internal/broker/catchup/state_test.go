package catchup

import (
	"context"
	"io/fs"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/pocketmq/pocketmq/protocol"
)

func TestStateDecidesWhatWaits(t *testing.T) {
	type waits struct{ read, write, slaveSync, deleteForSpace, deleteForAge bool }
	var (
		master     = role{master: true, routable: true}
		slave      = role{routable: true}
		nothing    = waits{}
		all        = waits{read: true, write: true, slaveSync: true, deleteForSpace: true, deleteForAge: true}
		allButSync = waits{read: true, write: true, deleteForSpace: true, deleteForAge: true}
	)
	for _, c := range []struct {
		name  string
		role  role
		state state
		want  waits
	}{
		{"caught up", master, state{registration: registered}, nothing},
		{"starting master", master, state{registration: registering}, allButSync},
		{"starting slave", slave, state{registration: registering}, allButSync},
		{"not in the routes", role{}, state{registration: registering}, nothing},
		{"one name server is slow", master, state{registration: partlyRegistered}, allButSync},
		{"no name server", master, state{registration: isolated}, waits{deleteForAge: true}},
		{"new master", master, state{registration: registered, membership: newGroup}, all},
		{"new master without a name server", master, state{registration: isolated, membership: newGroup}, waits{deleteForAge: true}},
		{"new slave", slave, state{registration: registered, membership: newGroup}, nothing},
		{"missed change", master, state{registration: registered, groupChanges: 1}, allButSync},
		{"missed change at a slave", slave, state{registration: registered, groupChanges: 1}, nothing},
		{"outdated routes", master, state{registration: registered, phase: announcing}, allButSync},
		{"failing disk", master, state{registration: registered, phase: diskFailing, groupChanges: 1}, waits{write: true}},
		{"failing disk without changes", master, state{registration: registered, phase: diskFailing}, nothing},
		{"recovered disk", master, state{registration: registered, phase: announcingRecovery}, waits{write: true}},
		{"missed revocation at a slave", slave, state{registration: registered, accountChanges: 1}, allButSync},
		{"missed revocation on a failing disk", master, state{registration: registered, phase: diskFailing, accountChanges: 1}, allButSync},
	} {
		assert.Equal(t, c.want, waits{
			read:           c.state.behind(c.role, requestKind{}),
			write:          c.state.behind(c.role, requestKind{writes: true}),
			slaveSync:      c.state.behind(c.role, requestKind{ownSlaveSync: true}),
			deleteForSpace: c.state.holdsRetention(c.role, false),
			deleteForAge:   c.state.holdsRetention(c.role, true),
		}, c.name)
	}
}

// Await skips behind for a broker that has caught up.
func TestCaughtUpMeansThatEvenWritesDoNotWait(t *testing.T) {
	for r := range registered + 1 {
		for m := range newGroup + 1 {
			for p := range announcingRecovery + 1 {
				for changes := range 4 {
					s := state{registration: r, membership: m, phase: p, groupChanges: changes % 2, accountChanges: changes / 2}
					behind := s.behind(role{master: true, routable: true}, requestKind{writes: true})
					assert.Equal(t, m == established && !behind, s.caughtUp(), "%+v", s)
				}
			}
		}
	}
}

func TestRegistrationOnlyAdvances(t *testing.T) {
	for _, c := range []struct{ from, afterResponse, afterAttempt registration }{
		{registering, partlyRegistered, isolated},
		{partlyRegistered, partlyRegistered, registered},
		{isolated, registered, isolated},
		{registered, registered, registered},
	} {
		assert.Equal(t, c.afterResponse, c.from.afterResponse(), "from %d", c.from)
		assert.Equal(t, c.afterAttempt, c.from.afterAttempt(), "from %d", c.from)
	}
}

func TestOnlyStorageErrorsLetConsumersDrain(t *testing.T) {
	for _, c := range []struct {
		err, stopErr       error
		want, afterSuccess applyPhase
	}{
		{protocol.ErrDiskFull, nil, diskFailing, announcingRecovery},
		{protocol.ErrFenced, nil, diskFailing, announcingRecovery},
		{fs.ErrPermission, nil, diskFailing, announcingRecovery},
		{protocol.Errorf(protocol.ServiceNotAvailable, "signed with another key"), nil, applyReady, announcing},
		{context.Canceled, context.Canceled, applyReady, announcing},
	} {
		got := phaseAfterFailure(c.err, c.stopErr)
		assert.Equal(t, c.want, got, "%v", c.err)
		assert.Equal(t, c.afterSuccess, got.afterSuccess(), "%v", c.err)
	}
}
