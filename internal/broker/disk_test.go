package broker

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// PowerOff and the disk faults miss any change that bypasses vfs.FS.
func TestFilesAreChangedThroughVFSOnly(t *testing.T) {
	direct := regexp.MustCompile(`\bos\.(OpenFile|Create|CreateTemp|WriteFile|Mkdir|MkdirAll|MkdirTemp|Rename|Remove|RemoveAll|Truncate|Link|Symlink|CopyFS)\(`)
	for _, dir := range []string{".", "../disk/statefile"} {
		require.NoError(t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			source, err := os.ReadFile(path)
			assert.Empty(t, string(direct.Find(source)), path)
			return err
		}))
	}
}
