package main

import (
	"os"
	"path/filepath"
)

// expandHome replaces a leading ~, which shells leave in -dir=~/x and files always do.
func expandHome(path string) string {
	if path != "~" && (len(path) < 2 || path[0] != '~' || !os.IsPathSeparator(path[1])) {
		return path
	}
	home, err := os.UserHomeDir()
	if err != nil {
		return path
	}
	return filepath.Join(home, path[1:])
}
