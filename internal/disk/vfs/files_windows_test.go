package vfs

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/windows"
)

func TestAPrivateFileIsNotOpenToOtherUsers(t *testing.T) {
	dir := t.TempDir()
	temporary, path := filepath.Join(dir, "secret.tmp"), filepath.Join(dir, "secret")
	for _, content := range []string{"first", "second"} {
		require.NoError(t, Durable().WriteFile(temporary, []byte(content), 0o600))
		require.NoError(t, Durable().Replace(temporary, path))
		data, err := os.ReadFile(path)
		require.NoError(t, err)
		assert.Equal(t, content, string(data))

		descriptor, err := windows.GetNamedSecurityInfo(path, windows.SE_FILE_OBJECT, windows.DACL_SECURITY_INFORMATION)
		require.NoError(t, err)
		assert.NotRegexp(t, `;(WD|BU|AU)\)`, descriptor.String(), "everyone, users or authenticated users")
	}
	_, err := OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	assert.ErrorIs(t, err, fs.ErrExist)
}
