package testenv

import (
	"cmp"
	"flag"
	"os"
	"runtime"
	"runtime/debug"
	"strconv"
)

// Main runs the tests of a package that starts many brokers or stores. Call it from TestMain.
//
// It collects garbage less often, because the tests' heaps are small. A quick run without
// TMPDIR also keeps temporary files in memory where it can: creating and syncing files on a
// disk takes a third of the tests' time.
//
// go test does not cache the result. It would log each file that the tests open, and then take
// minutes to check that log.
func Main(m interface{ Run() int }) {
	flag.Parse()
	must(flag.Set("test.testlogfile", ""))
	debug.SetGCPercent(400)
	if root := memoryDir(); root != "" && !Long() && os.Getenv("TMPDIR") == "" {
		if dir, err := os.MkdirTemp(root, "pocketmq-test-"); err == nil { // otherwise the disk will do
			defer os.RemoveAll(dir)
			must(os.Setenv(failuresVariable, cmp.Or(os.Getenv(failuresVariable), os.TempDir()))) // records outlive dir
			must(os.Setenv("TMPDIR", dir))
		}
	}
	m.Run()
}

// Parallel raises the default of -test.parallel to n, for tests that wait in real time.
// Call it before Main.
func Parallel(n int) {
	must(flag.Set("test.parallel", strconv.Itoa(max(n, runtime.GOMAXPROCS(0)))))
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}
