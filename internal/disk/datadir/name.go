package datadir

import (
	"fmt"
	"runtime"
	"strings"
)

// reservedOnWindows are legal in the names of brokers, groups or clients, but not in
// those of files.
const reservedOnWindows = `<>:"|?*`

// FileName returns a name as this system's files can have it.
func FileName(name string) string { return fileName(runtime.GOOS, name) }

func fileName(goos, name string) string {
	if goos == "windows" {
		for _, c := range reservedOnWindows {
			name = strings.ReplaceAll(name, string(c), escape(c))
		}
	}
	return name
}

// nameOf is the inverse of fileName.
func nameOf(goos, file string) string {
	if goos == "windows" {
		for _, c := range reservedOnWindows {
			file = strings.ReplaceAll(file, escape(c), string(c))
		}
	}
	return file
}

func escape(c rune) string { return fmt.Sprintf("^%02X", c) }
