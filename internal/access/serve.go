package access

import (
	"cmp"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/pocketmq/pocketmq/acl"
)

// ShareAccounts returns the Process for the servers of serve. Their file is in the first of dirs that has
// one, or else in the first. Empty names do not count. initial is as in Process.
func ShareAccounts(dirs []string, initial acl.Credentials, note func(format string, args ...any)) *Process {
	p := &Process{Dir: cmp.Or(FindAccounts(dirs), cmp.Or(dirs...)), Initial: initial, Created: func(name string) {
		note("created the admin %q with the password of initAuthenticationUser: replace it with pocketmq account update", name)
	}}
	for _, dir := range dirs {
		for _, pattern := range []string{MarkerName, "*/config/" + MarkerName} {
			names, _ := fs.Glob(os.DirFS(dir), pattern) // the patterns are valid, and "" has no files
			for _, name := range names {
				p.Markers = append(p.Markers, filepath.Join(dir, name))
			}
		}
	}
	p.Markers = slices.Compact(slices.Sorted(slices.Values(p.Markers)))
	return p
}

// FindAccounts returns the first of dirs with runtime accounts, or "".
func FindAccounts(dirs []string) string {
	for _, dir := range dirs {
		if _, err := os.Stat(filepath.Join(dir, FileName)); dir != "" && err == nil {
			return dir
		}
	}
	return ""
}
