package abspath

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
)

// Resolve returns an absolute path for the file that path names now. The file need not
// exist. An empty or absolute path is returned unchanged, as is any path on an error.
func Resolve(path string) (string, error) {
	if path == "" || filepath.IsAbs(path) {
		return path, nil
	}
	abs, err := resolve(path)
	if err != nil {
		return path, fmt.Errorf("resolve %q: %w; use an absolute path", path, err)
	}
	return abs, nil
}

func resolve(path string) (string, error) {
	if runtime.GOOS == "windows" {
		return filepath.Abs(path)
	}
	// filepath.Abs keeps the symbolic links in $PWD, which changes the meaning of "..".
	wd, err := os.Getwd()
	if err == nil {
		wd, err = filepath.EvalSymlinks(wd)
	}
	return filepath.Join(wd, path), err
}
