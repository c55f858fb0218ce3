package logstate

import (
	"log/slog"
	"os"
	"testing"
	"testing/synctest"

	"github.com/pocketmq/pocketmq/internal/broker/statemark"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store"
	"github.com/stretchr/testify/require"
)

// tableMachine is a minimal Machine that counts the records applied.
type tableMachine struct {
	Table
	applied int
}

func (*tableMachine) Kind() statemark.Kind { return statemark.Timer }
func (*tableMachine) Name() string         { return "test" }
func (m *tableMachine) Snapshot() []byte   { return m.Append(nil) }

func (m *tableMachine) Restore(b []byte) (err error) {
	m.Table, err = ParseTable(b)
	m.applied = 0
	return err
}

func (m *tableMachine) Apply(v message.View) {
	m.applied++
	m.Close(statemark.Closes(v))
	if statemark.Opens(v) {
		m.Add(Entry{Position: v.Position()}, v.Topic())
	}
}

// openRunner also returns a function that closes an entry and opens another.
func openRunner(t *testing.T) (*Runner, *tableMachine, func(closes int64)) {
	m := new(tableMachine)
	cfg := store.Config{Dir: t.TempDir(), Broker: "b", MinFreeBytes: -1, Logger: slog.New(slog.DiscardHandler)}
	r := NewRunner(cfg, m)
	cfg.StateChanged = r.Apply
	st, err := store.Open(cfg)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, st.Close()) })
	require.Zero(t, r.KeepFrom(store.Deletion{Last: 100}), "before the replay")
	r.Load(t.Context(), st)
	return r, m, func(closes int64) {
		b := st.NewBatch()
		require.NoError(t, b.Add(&message.Record{Topic: "T", SysFlag: message.FlagTransactionPrepared, PreparedTransactionOffset: statemark.Timer.Closing(closes)}))
		_, err := st.Append(t.Context(), b, store.AppendOptions{})
		require.NoError(t, err)
	}
}

func TestPinAdvancesOnlyAsFarAsTheLogIsDurable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, _, replace := openRunner(t)
		for last := range int64(4) { // the newest record is never synced at the call
			replace(last)
			require.Equal(t, last, r.KeepFrom(store.Deletion{Last: 100}))
			require.NoError(t, r.store.Sync(t.Context()))
		}
		require.Equal(t, int64(4), r.KeepFrom(store.Deletion{Last: 100}))
	})
}

func TestLoadReplaysOnlyAfterTheSnapshot(t *testing.T) {
	r, m, replace := openRunner(t)
	replace(0)
	replace(0)
	require.NoError(t, r.Save(t.Context()))
	replace(1)
	live := m.Snapshot()
	r.Load(t.Context(), r.store)
	require.Equal(t, live, m.Snapshot())
	require.Equal(t, 1, m.applied)
}

func TestASnapshotThatLoadHasIgnoredIsRemoved(t *testing.T) {
	r, _, replace := openRunner(t)
	replace(0)
	require.NoError(t, r.Save(t.Context()))
	require.NoError(t, r.SaveIfDue(t.Context()))
	require.FileExists(t, r.file)

	require.NoError(t, os.WriteFile(r.file, []byte("of another log"), 0o600))
	r.Load(t.Context(), r.store)
	require.NoError(t, r.SaveIfDue(t.Context()))
	require.NoFileExists(t, r.file)
}
