package testenv

import (
	"bytes"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"strings"
	"testing"
	"time"
)

// failuresVariable names the directory of the records. Its default is the temporary directory.
const failuresVariable = "POCKETMQ_FAILURES"

// Run is the record of one seeded run: its seed, operations and log. Safe for concurrent use.
type Run struct {
	Seed uint64
	file *os.File // unbuffered, so that a panic or a timeout loses nothing
}

// Record begins the record of a run. The file is deleted when t passes. When t fails, it prints
// the file's name and the command that replays the run. That command is also in the file.
func Record(t testing.TB, seed uint64) *Run {
	t.Helper()
	name := regexp.MustCompile(`\W+`).ReplaceAllString(t.Name(), "-")
	file, err := os.CreateTemp(os.Getenv(failuresVariable), fmt.Sprintf("pocketmq-%.100s-*.log", name))
	if err != nil {
		t.Fatalf("create the record of seed %d: %v; set %s to the absolute path of a writable directory", seed, err, failuresVariable)
	}
	replay := replayCommand(t.Name(), seed)
	fmt.Fprintf(file, "test: %s\nseed: %d\nreplay: %s\n", t.Name(), seed, replay)
	t.Cleanup(func() {
		t.Helper()
		if err := file.Close(); err != nil {
			t.Error(err)
		}
		if t.Failed() || panicking() {
			t.Logf("seed %d is recorded in %s\nreplay: %s", seed, file.Name(), replay)
		} else if err := os.Remove(file.Name()); err != nil {
			t.Error(err)
		}
	})
	return &Run{seed, file}
}

// panicking reports whether a panic runs the caller. Cleanups run before it marks a test as failed.
func panicking() bool { return bytes.Contains(debug.Stack(), []byte("\npanic(")) }

// Path returns the name of the record's file.
func (r *Run) Path() string { return r.file.Name() }

// Op records an operation of the test.
func (r *Run) Op(format string, args ...any) {
	fmt.Fprintf(r.file, "op %s %s\n", time.Now().Format("15:04:05.000"), fmt.Sprintf(format, args...))
}

// Logger returns a logger of all levels that writes to the record.
func (r *Run) Logger() *slog.Logger {
	return slog.New(slog.NewTextHandler(r.file, &slog.HandlerOptions{Level: slog.LevelDebug}))
}

// replayCommand returns a command for the module's root, with this process's size, build flags
// and test flags. It repeats the test, because a seed does not fix the order of goroutines.
func replayCommand(test string, seed uint64) string {
	words := []string{fmt.Sprint("POCKETMQ_SEED=", seed)}
	if Long() {
		words = append(words, "POCKETMQ_LONG=1")
	}
	words = append(words, "go", "test")
	if build, ok := debug.ReadBuildInfo(); ok {
		for _, s := range build.Settings {
			if s.Key == "-race" || s.Key == "-tags" {
				words = append(words, s.Key+"="+s.Value)
			}
		}
	}
	levels := strings.Split(test, "/")
	for i, level := range levels {
		levels[i] = "^" + regexp.QuoteMeta(level) + "$"
	}
	words = append(words, packageDir(), "-run", shellQuote(strings.Join(levels, "/")), "-count=20", "-failfast")
	flag.Visit(func(f *flag.Flag) {
		if name, standard := strings.CutPrefix(f.Name, "test."); !standard || name == "cpu" || name == "short" {
			words = append(words, shellQuote("-"+name+"="+f.Value.String()))
		}
	})
	return strings.Join(words, " ")
}

// packageDir returns the working directory relative to its module, as in ./store.
func packageDir() string {
	dir, _ := os.Getwd() // without it the command is for the current directory
	for below := ""; dir != filepath.Dir(dir); dir, below = filepath.Dir(dir), "/"+filepath.Base(dir)+below {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return "." + below
		}
	}
	return "."
}

func shellQuote(word string) string { return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'" }
