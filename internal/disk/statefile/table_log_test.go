package statefile

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// setting has one field that Update changes, and one that Amend raises.
type setting struct {
	Name          string
	Saved, Raised int
}

func openSettings(t *testing.T, file string) *Table[setting] {
	adopt := func(s setting) (setting, bool, error) { return s, true, nil }
	table, err := OpenTable(TableConfig[setting]{Options: Options{File: file, NoSync: true}, Adopt: adopt, Format: Format[setting]{
		Member: "settings", Name: func(s setting) string { return s.Name },
		Decode: func(_ string, data []byte) (s setting, err error) {
			err = json.Unmarshal(data, &s)
			return s, err
		},
	}}, func(*Tx[setting]) {})
	require.NoError(t, err)
	return table
}

func replay(table *Table[setting], log []Change[setting]) {
	for _, c := range log {
		var deleted []string
		if c.Deleted {
			deleted = []string{c.Name, ""}
		}
		_, _ = table.Apply(time.Time{}, c.Revision, []setting{c.Value}, deleted, nil) // only Adopt fails
	}
}

// Any copy of a table, from its file or from a snapshot, becomes the master's by a replay of the whole log.
func TestRandomCopiesAndAReplayGiveTheMastersTable(t *testing.T) {
	for seed := range uint64(30) {
		rng, file := rand.New(rand.NewPCG(seed, 0)), filepath.Join(t.TempDir(), "settings.json")
		master, slave, want := openSettings(t, file), openSettings(t, ""), make(map[string]setting)
		master.Lead(1)
		var log []Change[setting]
		flush := func() {
			changes := master.Unlogged()
			master.Logged(changes)
			log = append(log, changes...)
		}
		for step := 1; step <= 60; step++ {
			name := fmt.Sprint("n", rng.IntN(3))
			amend := func() {
				master.Amend(time.Time{}, name, nil, func(tx *Tx[setting]) {
					s, _ := tx.Get(name)
					tx.Put(setting{name, s.Saved, step})
				})
				want[name] = setting{name, want[name].Saved, step}
			}
			switch op := rng.IntN(6); op {
			case 0:
				amend()
			case 1, 2:
				_, err := master.Update(time.Time{}, func(tx *Tx[setting]) error {
					s, _ := tx.Get(name)
					tx.Put(setting{name, step, s.Raised})
					if op == 2 {
						amend()
						flush()
					}
					return nil
				})
				require.NoError(t, err)
				want[name] = setting{name, step, want[name].Raised}
				restarted := openSettings(t, file)
				replay(restarted, log)
				require.Equal(t, master.All(), restarted.All(), "seed %d: a saved change needs no record", seed)
			case 3:
				_, err := master.Update(time.Time{}, func(tx *Tx[setting]) error { tx.Delete(name); return nil })
				require.NoError(t, err)
				delete(want, name)
			case 4:
				_, err := slave.Replace(*master.Copy(), slave.Revision())
				require.NoError(t, err)
			case 5:
				flush()
				for _, table := range []*Table[setting]{slave, openSettings(t, file)} {
					replay(table, log)
					require.Equal(t, master.All(), table.All(), "seed %d", seed)
				}
			}
			got, _ := master.Get(name)
			require.Equal(t, want[name], got, "seed %d", seed)
		}
	}
}

func TestACopyDoesNotUndoAChangeThatOvertookIt(t *testing.T) {
	master, slave := openSettings(t, ""), openSettings(t, "")
	master.Lead(1)
	slave.Follow()
	before, old := slave.Revision(), *master.Copy()
	_, err := master.Edit(time.Time{}, []setting{{Name: "new"}})
	require.NoError(t, err)
	replay(slave, master.Unlogged())
	_, err = slave.Replace(old, before)
	require.NoError(t, err)
	require.Equal(t, master.All(), slave.All())
	require.True(t, slave.NeedsCopy())
}
