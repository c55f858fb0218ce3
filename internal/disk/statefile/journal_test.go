package statefile

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"unicode"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
)

// growing is a state to which each change adds text.
type growing struct {
	*Journaled
	path, content string
}

func newGrowing(t *testing.T, size int, disk vfs.Disk) *growing {
	path := filepath.Join(t.TempDir(), "s.json")
	g := &growing{Journaled: NewJournaled(path, false, on(disk)), path: path}
	require.NoError(t, g.add(strings.Repeat("x", size)))
	return g
}

func (g *growing) add(text string) error {
	err := g.Commit(func() []byte { return []byte(text) }, func() []byte { return []byte(g.content + text) })
	if err == nil {
		g.content += text
	}
	return err
}

func (g *growing) compact() error { return g.Compact(func() []byte { return []byte(g.content) }) }

func loadGrowing(t *testing.T, path string) *growing {
	g := &growing{Journaled: NewJournaled(path, true, nil), path: path}
	data, changes, _, err := g.Load()
	require.NoError(t, err)
	g.content = string(data) + string(bytes.Join(changes, nil))
	return g
}

func journalsOf(t *testing.T, path string) []string {
	names, err := filepath.Glob(path + ".journal*")
	require.NoError(t, err)
	return names
}

// hookedDisk runs a function before each write and sync. A write returns its error.
type hookedDisk struct{ hook func() error }

func (d *hookedDisk) BeforeWrite(string) error {
	if d.hook == nil {
		return nil
	}
	return d.hook()
}

func (d *hookedDisk) BeforeSync() { _ = d.BeforeWrite("") }

func TestASmallFileHasNoJournal(t *testing.T) {
	g := newGrowing(t, 100, nil)
	require.NoError(t, g.add("a"))
	assert.Empty(t, journalsOf(t, g.path))
}

func TestCompactionAfterACrashLeavesAPlainFile(t *testing.T) {
	g := newGrowing(t, minJournaled, nil)
	require.NoError(t, g.add("a"))
	require.Len(t, journalsOf(t, g.path), 2)
	require.NoError(t, loadGrowing(t, g.path).compact())
	assert.Empty(t, journalsOf(t, g.path))
	data, _, err := New(g.path, true).Load()
	require.NoError(t, err)
	assert.Equal(t, g.content, string(data))
}

func TestAKillAtAnyStepLeavesTheFormerOrTheNewState(t *testing.T) {
	disk := &hookedDisk{}
	g := newGrowing(t, minJournaled, disk)
	journals := map[int]int{}
	for i := range 12 {
		text := fmt.Sprintf("%02000d", i)
		disk.hook = func() error {
			assert.Contains(t, []string{g.content, g.content + text}, loadGrowing(t, g.path).content)
			return nil
		}
		require.NoError(t, g.add(text))
		require.Equal(t, g.content, loadGrowing(t, g.path).content)
		journals[len(journalsOf(t, g.path))]++
	}
	assert.Equal(t, map[int]int{0: 1, 2: 11}, journals, "compacted once, when the journal outgrew the file")
}

func TestADiskThatFillsAtAnyStepLosesNoCommittedChange(t *testing.T) {
	for room := range 26 {
		disk := &hookedDisk{}
		g := newGrowing(t, minJournaled, disk)
		disk.hook = func() error {
			room--
			if room < 0 {
				return syscall.ENOSPC
			}
			return nil
		}
		for _, text := range []string{"a", "b", strings.Repeat("c", minJournaled)} {
			before := g.content
			if err := g.add(text); err != nil {
				assert.ErrorIs(t, err, syscall.ENOSPC)
				assert.Contains(t, []string{before, before + text}, loadGrowing(t, g.path).content)
				break
			}
		}
		disk.hook = nil
		require.NoError(t, g.add("d"))
		assert.Equal(t, g.content, loadGrowing(t, g.path).content)
	}
}

func TestATornRecordIsDroppedAndNotContinued(t *testing.T) {
	g := newGrowing(t, minJournaled, nil)
	require.NoError(t, g.add("a"))
	record := appendRecord(nil, []byte("torn"))
	for n := range record {
		require.NoError(t, g.file.disk.AppendFile(g.copies()[0], record[n:min(n+1, len(record)-1)]))
		assert.Equal(t, g.content, loadGrowing(t, g.path).content)
	}
	g = loadGrowing(t, g.path)
	require.NoError(t, g.add("b"))
	assert.Equal(t, g.content, loadGrowing(t, g.path).content)
}

func TestCorruptionOfOneFileLosesNoJournaledChange(t *testing.T) {
	g := newGrowing(t, minJournaled, nil)
	for _, text := range []string{"a", "b", "c"} {
		require.NoError(t, g.add(text))
	}
	for _, suffix := range []string{"", ".bak", ".journal", ".journal.bak"} {
		path := g.path + suffix
		good, err := os.ReadFile(path)
		require.NoError(t, err)
		flipped := bytes.Clone(good)
		flipped[len(good)-15] ^= 1
		for _, bad := range [][]byte{nil, good[:len(good)/2], flipped} {
			require.NoError(t, os.WriteFile(path, bad, 0o644))
			assert.Equal(t, g.content, loadGrowing(t, g.path).content, suffix)
		}
		require.NoError(t, os.Remove(path))
		assert.Equal(t, g.content, loadGrowing(t, g.path).content, suffix)
		require.NoError(t, os.WriteFile(path, good, 0o644))
	}
	for _, path := range g.copies() {
		require.NoError(t, os.WriteFile(path, nil, 0o644))
	}
	_, _, _, err := g.Load()
	assert.ErrorIs(t, err, ErrDamaged)
	assert.ErrorContains(t, err, g.copies()[1])
}

// A release without journals saves the file and leaves the journal.
func TestAJournalOfOtherContentIsIgnored(t *testing.T) {
	g := newGrowing(t, minJournaled, nil)
	require.NoError(t, g.add("a"))
	require.NoError(t, New(g.path, true).Save([]byte("other")))
	assert.Equal(t, "other", loadGrowing(t, g.path).content)
}

func TestCorruptionOfBothCopiesIsRefusedIfItShowsALostChange(t *testing.T) {
	for _, tc := range []struct{ first, second, want string }{
		{"habc~", "habc", "abc"},
		{"habc", "hab~", "abc"},
		{"hAbc", "hab", "ab"}, // the last change never reached the copy, so it was not committed
		{"hab~", "hAb", "ab"},
		{"hab~", "", "ab"},
		{"oa", "Oa", ""},
		{"oAb", "oaBc", ""},
		{"oabc", "hab", "ab"},
		{"hab~", "hab~", "refused"}, // a crash tears only one
		{"habC", "habC", "refused"},
		{"ha", "hAbc", "refused"},
		{"hab~", "hAbc", "refused"},
		{"h", "Habc", "refused"},
		{"oabc", "haBc", "refused"},
		{"hAbc", "haBc", "refused"},
	} {
		for _, copies := range [][2]string{{tc.first, tc.second}, {tc.second, tc.first}} {
			j := NewJournaled(filepath.Join(t.TempDir(), "s.json"), true, nil)
			require.NoError(t, j.file.Save([]byte("data")))
			for i, path := range j.copies() {
				require.NoError(t, os.WriteFile(path, journalOf(copies[i]), 0o644))
			}
			_, changes, _, err := j.Load()
			got := string(bytes.Join(changes, nil))
			if errors.Is(err, ErrJournalDamaged) {
				got = "refused"
			} else {
				require.NoError(t, err)
			}
			assert.Equal(t, tc.want, got, copies)
		}
	}
}

// journalOf has a line for each letter: h is the first record for "data", o that for other
// content, and any other a change. Upper case is corrupt, and ~ is torn.
func journalOf(lines string) (raw []byte) {
	for _, letter := range lines {
		content := []byte{byte(unicode.ToLower(letter))}
		switch content[0] {
		case 'h':
			content = baseOf([]byte("data"))
		case 'o':
			content = baseOf([]byte("other"))
		}
		line := appendRecord(nil, content)
		if unicode.IsUpper(letter) {
			line[0] = '?'
		} else if letter == '~' {
			line = line[:4]
		}
		raw = append(raw, line...)
	}
	return raw
}

func FuzzJournal(f *testing.F) {
	f.Add(journalOf("hab"), journalOf("hab~"))
	f.Add(journalOf("hAb"), journalOf("oa"))
	f.Add([]byte("00000000 \n0"), []byte{})
	base := baseOf([]byte("data"))
	f.Fuzz(func(t *testing.T, first, second []byte) {
		copies := []journalCopy{decodeJournal(first), decodeJournal(second)}
		for i, raw := range [][]byte{first, second} {
			var again []byte
			for _, r := range copies[i].records {
				again = appendRecord(again, r)
			}
			rest, ok := bytes.CutPrefix(raw, again)
			require.True(t, ok)
			require.True(t, copies[i].corrupt() || bytes.Count(rest, []byte{'\n'}) <= 1)
		}
		changes, ok := changesOf(base, copies)
		for _, c := range copies {
			if ok && len(c.records) > 0 && bytes.Equal(c.records[0], base) {
				require.GreaterOrEqual(t, 1+len(changes), c.valid, "a valid record was dropped")
			}
		}
	})
}

func FuzzDamageToOneJournalCopy(f *testing.F) {
	f.Add(uint8(50), []byte{1}, uint8(0))
	f.Add(uint8(0), []byte("\n\n"), uint8(7))
	good := journalOf("habcdef")
	f.Fuzz(func(t *testing.T, at uint8, flips []byte, cut uint8) {
		bad := bytes.Clone(good)
		for i, bits := range flips {
			bad[(int(at)+i)%len(bad)] ^= bits
		}
		a, b := decodeJournal(good), decodeJournal(bad[:max(0, len(bad)-int(cut))])
		for _, copies := range [][]journalCopy{{a, b}, {b, a}} {
			changes, ok := changesOf(baseOf([]byte("data")), copies)
			require.True(t, ok)
			require.Equal(t, "abcdef", string(bytes.Join(changes, nil)))
		}
	})
}

// The power fails before each write and sync in turn: of the first save, which creates two
// directories, of small files, of a journal's start, appends and removal.
func TestPowerLossAtAnyStepLeavesExactlyWhatWasCommitted(t *testing.T) {
	changes := []string{"a", "b", strings.Repeat("c", minJournaled), "d", "e", strings.Repeat("f", minJournaled), "g"}
	for step, done := 0, false; !done; step++ {
		hooks, left := &hookedDisk{}, step
		disk := vfs.Volatile().On(hooks).Tracked()
		hooks.hook = func() error {
			left--
			if left < 0 {
				disk.Tracker.BeginPowerOff()
			}
			return nil
		}
		path := filepath.Join(t.TempDir(), "broker", "config", "s.json")
		g := &growing{Journaled: NewJournaled(path, false, &disk), path: path}
		failed := slices.IndexFunc(changes, func(text string) bool { return g.add(text) != nil })
		done = failed < 0
		require.NoError(t, disk.Tracker.PowerOff())

		after := loadGrowing(t, path)
		allowed := []string{g.content}
		if failed >= 3 { // with a journal, a change is durable before its last sync
			allowed = append(allowed, g.content+changes[failed])
		}
		require.Contains(t, allowed, after.content, "step %d", step)
		require.NoError(t, after.Damaged(), "step %d", step)
		require.Empty(t, after.CorruptCopies(), "step %d", step)
	}
}
