package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/pocketmq/pocketmq/internal/disk/statefile"
)

// Incomplete is the name of a file that marks a directory while a backup is written to it.
const Incomplete = "BACKUP-INCOMPLETE"

// CheckComplete returns an error if root holds a backup that has failed or is still running.
func CheckComplete(root string) error {
	if _, err := os.Stat(filepath.Join(root, Incomplete)); err != nil {
		return nil // the use of the directory reports other errors
	}
	return fmt.Errorf("%s holds an incomplete backup, which was interrupted or is still running; use another backup", root)
}

// InBackups reports whether a backup may create an entry of that name in its directory.
func InBackups(name string) bool {
	return name == nameServersName || name == compactedName || strings.HasSuffix(name, "-0")
}

// SharedFiles returns the contents of the state files in root that belong to no broker group, by
// slash-separated name.
func SharedFiles(root string) (map[string][]byte, error) {
	servers, err := os.ReadDir(filepath.Join(root, nameServersName))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	names, files := []string{compactedName}, make(map[string][]byte)
	for _, server := range servers {
		if server.IsDir() {
			names = append(names, path.Join(nameServersName, server.Name(), KVConfig))
		}
	}
	for _, name := range names {
		data, found, err := statefile.New(filepath.Join(root, filepath.FromSlash(name)), true).Load()
		if err != nil {
			return nil, err
		}
		if found {
			files[name] = statefile.Seal(data)
		}
	}
	return files, nil
}
