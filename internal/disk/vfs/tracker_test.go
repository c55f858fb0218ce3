package vfs

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// tree lists the paths in a directory with the lengths of files.
func tree(t *testing.T, dir string) map[string]int64 {
	t.Helper()
	list := make(map[string]int64)
	require.NoError(t, filepath.WalkDir(dir, func(path string, e os.DirEntry, err error) error {
		if err != nil || path == dir {
			return err
		}
		name, err := filepath.Rel(dir, path)
		if err != nil {
			return err
		}
		list[filepath.ToSlash(name)] = -1
		if !e.IsDir() {
			info, err := e.Info()
			if err != nil {
				return err
			}
			list[filepath.ToSlash(name)] = info.Size()
		}
		return nil
	}))
	return list
}

func TestPowerOffLeavesWhatSyncsCovered(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	require.NoError(t, os.WriteFile(at("before"), make([]byte, 10), 0o640))
	disk := Durable().Tracked()
	make3 := func(name string) *os.File {
		f, err := disk.Create(at(name))
		require.NoError(t, err)
		_, err = f.WriteString("abc")
		require.NoError(t, err)
		return f
	}
	grow := func(f *os.File) {
		_, err := f.WriteAt([]byte("def"), 3)
		require.NoError(t, err)
	}

	whole, part, unnamed, done := make3("whole"), make3("part"), make3("unnamed"), make3("done")
	unsynced := make3("unsynced")
	for _, f := range []*os.File{whole, part, unnamed, done} {
		require.NoError(t, disk.SyncFile(f))
	}
	grow(part)
	require.NoError(t, disk.Mkdir(at("dir")))
	inDir := make3("dir/file")
	require.NoError(t, disk.SyncFile(inDir))
	require.NoError(t, errors.Join(unnamed.Close(), whole.Close())) // Windows cannot rename an open file
	require.NoError(t, disk.Rename(at("unnamed"), at("late")))
	require.NoError(t, disk.Rename(at("late"), at("unnamed")))
	require.NoError(t, disk.Remove(at("unnamed")))
	require.NoError(t, disk.SyncDir(dir))
	require.NoError(t, disk.Mkdir(at("dir")), "is there")
	disk.Untrack(at("done"))

	unnamed2 := make3("unnamed")
	require.NoError(t, disk.SyncFile(unnamed2), "its directory is not synced")
	require.NoError(t, disk.Mkdir(at("newdir")))
	require.NoError(t, disk.SyncDir(at("newdir")))
	moved := make3("tmp")
	require.NoError(t, disk.SyncFile(moved))
	grow(moved)
	require.NoError(t, moved.Close())
	require.NoError(t, disk.Rename(at("tmp"), at("whole")), "either may be left, but no byte of it that was not synced")
	found, err := disk.Open(at("before"))
	require.NoError(t, err)
	_, err = found.WriteAt(make([]byte, 10), 10)
	require.NoError(t, err)
	require.NoError(t, disk.Truncate(found, 7))
	_, err = found.WriteAt(make([]byte, 10), 7)
	require.NoError(t, err)
	for _, f := range []*os.File{part, done, unsynced, inDir, unnamed2, found} {
		require.NoError(t, f.Close())
	}

	require.NoError(t, disk.Tracker.PowerOff())
	assert.Equal(t, map[string]int64{
		"before": 7, "whole": 3, "part": 3, "done": 3, "unsynced": 0, "dir": -1,
	}, tree(t, dir))
}

func TestTrackerFollowsRenamedDirectories(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	disk := Durable().Tracked()
	from, to := filepath.Join(dir, "a"), filepath.Join(dir, "b")
	require.NoError(t, disk.Mkdir(from))
	f, err := disk.Create(filepath.Join(from, "file"))
	require.NoError(t, err)
	require.NoError(t, disk.SyncFile(f))
	require.NoError(t, disk.SyncDir(from))
	_, err = f.WriteString("lost")
	require.NoError(t, err)
	require.NoError(t, f.Close())
	g, err := disk.Create(filepath.Join(from, "unnamed"))
	require.NoError(t, err)
	require.NoError(t, g.Close())
	require.NoError(t, disk.Rename(from, to))
	require.NoError(t, disk.SyncDir(dir))
	require.NoError(t, disk.Tracker.PowerOff())
	assert.Equal(t, map[string]int64{"b": -1, "b/file": 0}, tree(t, dir))
	require.NoError(t, disk.Remove(to))
	assert.Empty(t, disk.Tracker.bytes)
	assert.Empty(t, disk.Tracker.names)
}

func TestFailedSyncCoversNothing(t *testing.T) {
	t.Parallel()
	var fail error
	cause := os.ErrInvalid
	dir := t.TempDir()
	disk := FS{SyncFile: func(*os.File) error { return fail }, SyncDir: SyncDir}.Tracked()
	f, err := disk.Create(filepath.Join(dir, "file"))
	require.NoError(t, err)
	require.NoError(t, disk.SyncFile(f))
	require.NoError(t, disk.SyncDir(dir))
	_, err = f.WriteString("abc")
	require.NoError(t, err)
	fail = cause
	require.ErrorIs(t, disk.SyncFile(f), cause)
	require.NoError(t, f.Close())
	require.NoError(t, disk.Tracker.PowerOff())
	assert.Equal(t, map[string]int64{"file": 0}, tree(t, dir))
}

func TestPowerOffUndoesUnsyncedChangesOfSmallFiles(t *testing.T) {
	t.Parallel()
	for synced, want := range map[bool]map[string]int64{
		false: {"replaced": 1, "removed": 1, "recreated": 1, "extended": 1},
		true:  {"replaced": 3, "new": 2, "link": 2, "recreated": 2, "extended": 1},
	} {
		dir := t.TempDir()
		at := func(name string) string { return filepath.Join(dir, name) }
		for _, name := range []string{"replaced", "removed", "recreated", "extended"} {
			require.NoError(t, os.WriteFile(at(name), []byte("a"), 0o640))
		}
		disk := Durable().Tracked()
		for _, content := range []string{"bb", "ccc"} {
			require.NoError(t, disk.WriteFile(at("tmp"), []byte(content), 0o640))
			require.NoError(t, disk.Replace(at("tmp"), at("replaced")))
		}
		require.NoError(t, disk.WriteFile(at("new"), []byte("bb"), 0o640))
		require.NoError(t, disk.WriteFile(at("recreated"), []byte("bb"), 0o640))
		require.NoError(t, disk.Link(at("new"), at("link")))
		require.NoError(t, disk.Unlink(at("removed")))
		require.NoError(t, disk.WithoutSync().AppendFile(at("extended"), []byte("b")))
		if synced {
			require.NoError(t, disk.SyncDir(dir))
		}
		disk.Tracker.BeginPowerOff()
		require.ErrorIs(t, disk.AppendFile(at("extended"), []byte("c")), errPoweredOff)
		require.ErrorIs(t, disk.SyncDir(dir), errPoweredOff)
		require.NoError(t, disk.Tracker.PowerOff())
		assert.Equal(t, want, tree(t, dir), "synced: %t", synced)
	}
}
