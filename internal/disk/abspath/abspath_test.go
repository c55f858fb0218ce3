//go:build unix

package abspath

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestResolve(t *testing.T) {
	root, err := filepath.EvalSymlinks(t.TempDir())
	require.NoError(t, err)
	require.NoError(t, os.MkdirAll(root+"/releases/1", 0o755))
	require.NoError(t, os.Symlink("releases/1", root+"/current"))
	t.Chdir(root + "/current")
	for path, want := range map[string]string{"": "", "/a/": "/a/", "data": root + "/releases/1/data", "../data": root + "/releases/data"} {
		got, err := Resolve(path)
		require.NoError(t, err)
		assert.Equal(t, want, got)
	}
	require.NoError(t, os.Remove(root+"/releases/1"))
	_, err = Resolve("data")
	assert.ErrorContains(t, err, "use an absolute path")
}
