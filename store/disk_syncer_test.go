package store

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/store/internal/commitlog"
)

var errFaulty = errors.New("injected fault")

// nthSyncFails is a disk on which only the n-th sync fails, counted from 1. It reports the path of that sync.
func nthSyncFails(n int64) (disk vfs.FS, count *atomic.Int64, failed *atomic.Pointer[string]) {
	count, failed = new(atomic.Int64), new(atomic.Pointer[string])
	fails := func(path string) bool {
		if count.Add(1) != n {
			return false
		}
		failed.Store(&path)
		return true
	}
	under := vfs.Durable()
	return vfs.FS{
		SyncFile: func(f *os.File) error {
			if fails(f.Name()) {
				return errFaulty
			}
			return under.SyncFile(f)
		},
		SyncDir: func(path string) error {
			if fails(path) {
				return errFaulty
			}
			return under.SyncDir(path)
		},
	}, count, failed
}

// Each sync of the workload fails, one per run. If no durability depended on it, the store continues. Otherwise the
// waiting callers get the error, and the store is fenced until it is reopened.
func TestAnyFailedSyncLosesNoDurableRecord(t *testing.T) {
	t.Parallel()
	for _, life := range lives {
		t.Run(life.name, func(t *testing.T) {
			t.Parallel()
			ends := []struct {
				how string
				end func(*Store) error
			}{{"close", (*Store).Close}, {"kill", (*Store).Kill}, {"power off", (*Store).PowerOff}}
			kinds := map[string]int{}
			step := int64(1)
			if crashRounds(t) <= 3 {
				step = 3 // in ordinary runs some of them, others each time
			}
			for n := 1 + newSeed(t).Int64N(step); ; n += step {
				if kinds["fenced true"] > 0 && !testenv.Sample(3) {
					continue
				}
				last := false
				for i, e := range ends {
					if int(n/step)%len(ends) != i && step > 1 {
						continue // in turn
					}
					synctest.Test(t, func(t *testing.T) {
						disk, count, failed := nthSyncFails(n)
						r := newScripted(t, life.change, disk)
						r.tolerant = true
						r.run(-1)
						if failed.Load() == nil {
							last = true
							require.NoError(t, r.failed)
							require.Less(t, count.Load(), n)
							return
						}
						what := fmt.Sprintf("sync %d, of %s, then %s", n, *failed.Load(), e.how)
						if r.failed != nil {
							require.ErrorIs(t, r.failed, errFaulty, what)
						}
						if r.s != nil && !r.s.health.closed.Load() {
							kinds[fmt.Sprintf("fenced %t", errors.Is(r.s.Err(), ErrFenced))]++
							if r.s.Err() != nil {
								require.ErrorIs(t, r.s.Err(), ErrFenced, what)
								require.ErrorIs(t, r.s.Err(), errFaulty, what)
							}
							require.NoError(t, r.s.Check(t.Context()), what)
							err := e.end(r.s)
							if r.failed == nil {
								require.NoError(t, err, what)
							}
						}
						p := crashPoint{what: what}
						if r.s == nil { // not even opened: it can be, later
							kinds["not opened"]++
						} else {
							p = r.left(what)
						}
						p.verify(t, r.cfg, r.cfg.Dir, "opened anew")
					})
				}
				if last || t.Failed() {
					break
				}
			}
			assert.NotZero(t, kinds["fenced true"], "%v", kinds)
			assert.NotZero(t, kinds["not opened"], "%v", kinds)
		})
	}
}

// Failed syncs of prepared files, consume queues and checkpoints do not stop a store, because no durability depends
// on them.
func TestFailedSyncsOfDerivedFilesDoNotFence(t *testing.T) {
	t.Parallel()
	for _, name := range []string{commitlog.NextName, queuesName, checkpointName + tempSuffix, filepath.Join(commitLogName, syncedName)} {
		synctest.Test(t, func(t *testing.T) {
			under := vfs.Durable()
			fails := func(path string) bool { return strings.Contains(path, string(filepath.Separator)+name) }
			r := newScripted(t, func(c *Config) { c.SyncFlush = true }, vfs.FS{
				SyncFile: func(f *os.File) error {
					if fails(f.Name()) {
						return errFaulty
					}
					return under.SyncFile(f)
				},
				SyncDir: func(path string) error {
					if fails(path) {
						return errFaulty
					}
					return under.SyncDir(path)
				},
			})
			r.open()
			for range 5 {
				r.put("T", 0, 100, 30)
				synctest.Wait()
			}
			sleepThroughCheckpoints()
			require.NoError(t, r.s.Err(), name)
			r.put("T", 0, 100, 30)
			compareEntries(t, r.s, r.order, name)
			require.NoError(t, r.s.PowerOff())
			p := crashPoint{what: name, promised: len(r.order), order: r.order}
			p.verify(t, r.cfg, r.cfg.Dir, "power off")
		})
	}
}

// The tracker is correct only if it sees every operation.
func TestFilesAreCreatedMovedAndRemovedOnlyThroughVFS(t *testing.T) {
	t.Parallel()
	allowed := map[string]bool{
		"recovery.go Mkdir": true, // reported to the tracker
		"salvage.go Link":   true, // of a file that cannot be copied; reported to the tracker
	}
	calls := map[string]bool{
		"OpenFile": true, "Create": true, "CreateTemp": true, "WriteFile": true, "Mkdir": true, "MkdirAll": true, "MkdirTemp": true,
		"Rename": true, "Remove": true, "RemoveAll": true, "Truncate": true, "Link": true, "Symlink": true, "CopyFS": true,
	}
	files, err := filepath.Glob("*.go")
	require.NoError(t, err)
	index, err := filepath.Glob("../store/internal/keyindex/*.go")
	require.NoError(t, err)
	for _, name := range append(files, index...) {
		if strings.HasSuffix(name, "_test.go") || allowed[name] {
			continue
		}
		fset := token.NewFileSet()
		file, err := parser.ParseFile(fset, name, nil, 0)
		require.NoError(t, err)
		ast.Inspect(file, func(n ast.Node) bool {
			s, ok := n.(*ast.SelectorExpr)
			if !ok || !calls[s.Sel.Name] {
				return true
			}
			if pkg, ok := s.X.(*ast.Ident); ok && pkg.Name == "os" && !allowed[name+" "+s.Sel.Name] {
				t.Errorf("%v: os.%s: use the method of vfs.FS that does it, so that PowerOff knows of it", fset.Position(n.Pos()), s.Sel.Name)
			}
			return true
		})
	}
}
