//go:build linux

package main

import (
	"fmt"
	"io/fs"
	"log"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
)

// usage is the work of this process.
type usage struct {
	cpuMillis    float64
	switches     float64
	writtenBytes float64
}

func sample() usage {
	var r syscall.Rusage
	check(syscall.Getrusage(syscall.RUSAGE_SELF, &r))
	return usage{
		cpuMillis:    float64(r.Utime.Nano()+r.Stime.Nano()) / 1e6,
		switches:     float64(r.Nvcsw),
		writtenBytes: procValue("io", "write_bytes"),
	}
}

// measure returns the usage during work. Two failing system calls mark that period for strace.
func measure(work func()) usage {
	_ = syscall.Access("/footprint-begin", 0)
	before := sample()
	work()
	after := sample()
	_ = syscall.Access("/footprint-end", 0)
	return usage{
		cpuMillis:    after.cpuMillis - before.cpuMillis,
		switches:     after.switches - before.switches,
		writtenBytes: after.writtenBytes - before.writtenBytes,
	}
}

func memoryMiB(key string) float64 {
	return procValue("status", key) / 1024
}

func openFiles() int {
	entries, err := os.ReadDir("/proc/self/fd")
	check(err)
	return len(entries) - 1 // the listing itself
}

func procValue(file, key string) float64 {
	text, err := os.ReadFile("/proc/self/" + file)
	check(err)
	_, rest, found := strings.Cut(string(text), "\n"+key+":")
	if !found {
		log.Fatalf("/proc/self/%s has no %s", file, key)
	}
	value, err := strconv.ParseFloat(strings.Fields(rest)[0], 64)
	check(err)
	return value
}

func printFiles(when, dir string) {
	var files, bytes float64
	check(filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if os.IsNotExist(err) {
			return nil // the running queue has renamed or deleted it
		}
		if err != nil {
			return err
		}
		if !info.IsDir() {
			files++
			bytes += float64(info.Size())
		}
		return nil
	}))
	figure("files, "+when, files, "")
	figure("file sizes, "+when, bytes/1024, "KiB")
}

func figure(name string, value float64, unit string) {
	fmt.Printf("%-48s %10.0f %s\n", name, value, unit)
}
