// Command bench compares PocketMQ with embedded NATS JetStream and franz-go's kfake, and prints a
// Markdown table. It is a module of its own, so the library depends on neither.
//
//	go -C bench run .
//	go -C bench run . -only 'batch|pop-tcp' -sizes 128 -runs 1
//	go -C bench run . -cell batch/pocketmq/128 -cpuprofile /tmp/cpu.prof
//
// Every measurement runs in a new process with a new directory.
package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"runtime/pprof"
	"slices"
	"strconv"
	"strings"
	"time"
)

// comparison is one row of the table.
type comparison struct {
	workload, ours, peer string
}

var comparisons = []comparison{
	{"ordinary-send", "pocketmq", "nats"}, {"ordinary-send", "pocketmq-tcp", "nats-tcp"},
	{"ordinary-send64", "pocketmq", "nats"}, {"ordinary-send64", "pocketmq-tcp", "nats-tcp"},
	{"ordinary-async", "pocketmq", "nats"}, {"ordinary-async", "pocketmq-tcp", "nats-tcp"},
	{"ordinary-consume", "pocketmq", "nats"}, {"ordinary-consume", "pocketmq-tcp", "nats-tcp"},
	{"ordinary-consume", "pocketmq-pop", "nats"}, {"ordinary-consume", "pocketmq-pop-tcp", "nats-tcp"},
	{"send", "pocketmq", "nats"}, {"send", "pocketmq-tcp", "nats-tcp"},
	{"send64", "pocketmq", "kfake"}, {"send64", "pocketmq-tcp", "kfake"},
	{"batch", "pocketmq", "kfake-sync"}, {"batch", "pocketmq-tcp", "kfake-sync"},
	{"batch", "pocketmq", "kfake"}, {"batch", "pocketmq-tcp", "kfake"},
	{"async", "pocketmq", "nats"}, {"async", "pocketmq-tcp", "nats-tcp"},
	{"consume", "pocketmq", "kfake-sync"}, {"consume", "pocketmq-tcp", "kfake-sync"},
	{"consume", "pocketmq", "kfake"}, {"consume", "pocketmq-tcp", "kfake"},
	{"latency", "pocketmq", "nats"}, {"latency", "pocketmq-tcp", "nats-tcp"},
	{"groups", "pocketmq", "kfake-sync"}, {"groups", "pocketmq-tcp", "kfake-sync"},
	{"groups", "pocketmq", "kfake"}, {"groups", "pocketmq-tcp", "kfake"},
	{"fsync", "pocketmq", "kfake"},
	{"memory", "pocketmq", "nats"},
	{"catchup", "pocketmq", "kfake"}, {"catchup", "pocketmq-tcp", "kfake"},
	{"groups", "pocketmq-reuse", "kfake"}, {"groups", "pocketmq-reuse-tcp", "kfake"},
	{"catchup", "pocketmq-reuse", "kfake"}, {"catchup", "pocketmq-reuse-tcp", "kfake"},
	{"default", "pocketmq", "nats"}, {"default", "pocketmq-tcp", "nats-tcp"},
	{"default", "pocketmq-pop", "pocketmq"}, {"default", "pocketmq-pop-tcp", "pocketmq-tcp"},
	{"send64", "pocketmq-slave", "pocketmq"},
}

// name is what -only matches.
func (c comparison) name() string { return c.workload + "/" + c.ours }

// cell is one measurement.
type cell struct {
	workload, system string
	size             int // bytes of a body
}

func (c cell) String() string { return fmt.Sprintf("%s/%s/%d", c.workload, c.system, c.size) }

// results holds the figure of each run.
type results map[cell][]float64

func (r results) median(c cell) float64 { return slices.Sorted(slices.Values(r[c]))[len(r[c])/2] }

func (r results) ratio(c comparison, size int) float64 {
	return r.median(cell{c.workload, c.ours, size}) / r.median(cell{c.workload, c.peer, size})
}

func main() {
	only := flag.String("only", "", "run the rows whose workload/system matches this `regexp`")
	sizes := flag.String("sizes", "128,1024", "body sizes in bytes, from 8 to 4096")
	runs := flag.Int("runs", 3, "measurements per figure, at least 1")
	chart := flag.String("svg", "", "write a chart of the first size to this `file`")
	one := flag.String("cell", "", "measure one `workload/system/size` in this process")
	profile := flag.String("cpuprofile", "", "with -cell, write a CPU profile to this `file`")
	flag.Usage = usage
	flag.Parse()
	var tableFlag string // one that was given
	flag.Visit(func(f *flag.Flag) {
		if f.Name != "cell" && f.Name != "cpuprofile" {
			tableFlag = f.Name
		}
	})
	var err error
	switch {
	case flag.NArg() > 0:
		err = fmt.Errorf("unexpected argument %q: select rows with -only", flag.Arg(0))
	case *runs < 1:
		err = fmt.Errorf("-runs %d must be at least 1", *runs)
	case *profile != "" && *one == "":
		err = errors.New("-cpuprofile needs -cell")
	case *one != "" && tableFlag != "":
		err = fmt.Errorf("-cell makes one measurement and no table: remove -%s", tableFlag)
	case *one != "":
		err = measureHere(*one, *profile)
	default:
		err = compare(*only, *sizes, *runs, *chart)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func usage() {
	w := flag.CommandLine.Output()
	fmt.Fprintln(w, "Usage: go -C bench run . [flags]")
	flag.PrintDefaults()
	fmt.Fprintln(w, "\nRows, by workload/system:")
	for _, c := range comparisons {
		fmt.Fprintf(w, "  %-34s %s, against %s\n", c.name(), c.title(), c.peer)
	}
}

func compare(only, sizeList string, runs int, chart string) error {
	pattern, err := regexp.Compile(only)
	if err != nil {
		return err
	}
	rows := slices.DeleteFunc(slices.Clone(comparisons), func(c comparison) bool { return !pattern.MatchString(c.name()) })
	if len(rows) == 0 {
		return fmt.Errorf("no WORKLOAD/SYSTEM matches %q: the workloads are %s, and the systems %s", only, names(workloads), names(systems))
	}
	var sizes []int
	for text := range strings.SplitSeq(sizeList, ",") {
		size, err := parseSize(text)
		if err != nil {
			return err
		}
		sizes = append(sizes, size)
	}
	if chart != "" { // before minutes of measuring
		f, err := os.OpenFile(chart, os.O_WRONLY|os.O_CREATE, 0o644)
		if err != nil {
			return fmt.Errorf("-svg: %w", err)
		}
		f.Close()
	}
	r := make(results)
	for run := range runs { // outermost, so that a drift of the machine hits all systems
		for _, size := range sizes {
			for _, row := range rows {
				for _, c := range []cell{{row.workload, row.ours, size}, {row.workload, row.peer, size}} {
					if len(r[c]) > run {
						continue
					}
					figure, err := measureApart(c)
					if err != nil {
						return fmt.Errorf("%v: %w", c, err)
					}
					fmt.Fprintf(os.Stderr, "run %d %v %.0f\n", run+1, c, figure)
					r[c] = append(r[c], figure)
				}
			}
		}
	}
	fmt.Print(table(rows, sizes, r))
	if chart == "" {
		return nil
	}
	return os.WriteFile(chart, []byte(barChart(rows, sizes[0], r)), 0o644)
}

func parseSize(text string) (int, error) {
	size, err := strconv.Atoi(strings.TrimSpace(text))
	if err != nil || size < 8 || size > 4096 {
		return 0, fmt.Errorf("size %q must be from 8 to 4096", text)
	}
	return size, nil
}

func measureApart(c cell) (float64, error) {
	self, err := os.Executable()
	if err != nil {
		return 0, err
	}
	cmd := exec.Command(self, "-cell", c.String())
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return 0, err
	}
	return strconv.ParseFloat(strings.TrimSpace(string(out)), 64)
}

func measureHere(name, profile string) error {
	parts := append(strings.SplitN(name, "/", 3), "", "")
	w, open := workloads[parts[0]], systems[parts[1]]
	if w.run == nil || open == nil {
		return fmt.Errorf("cell %q must be WORKLOAD/SYSTEM/SIZE, with one of %s and one of %s", name, names(workloads), names(systems))
	}
	size, err := parseSize(cmp.Or(parts[2], "128"))
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "bench")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	baseline, err := residentMiB()
	if err != nil && parts[0] == "memory" {
		return err
	}
	ordinary := strings.HasPrefix(parts[0], "ordinary-")
	b, err := open(setup{dir: dir, fsync: parts[0] == "fsync", defaults: ordinary || parts[0] == "default", ordinary: ordinary})
	if err != nil {
		return err
	}
	defer b.close()
	t := trial{broker: b, size: size, baseline: baseline}
	if t.backlog, err = t.fill(min(w.backlog, backlogBytes/size), time.Minute); err != nil {
		return err
	}
	if profile != "" {
		f, err := os.Create(profile)
		if err != nil {
			return err
		}
		defer f.Close()
		if err := pprof.StartCPUProfile(f); err != nil {
			return err
		}
		defer pprof.StopCPUProfile()
	}
	figure, err := w.run(t)
	if err == nil {
		fmt.Printf("%.1f\n", figure)
	}
	return err
}
