// Command durable compares queues that sync every send, and prints a Markdown table: PocketMQ with
// Durable, embedded NATS JetStream with SyncAlways, and goqite on SQLite with synchronous=FULL.
//
//	go -C bench run ./durable -svg ../docs/img/durable.svg
//	go -C bench run ./durable -only 'disk|drain/(lite|nats)' -runs 1 -cpuprofile /tmp/cpu.prof
//
// SQLite needs cgo, and the temporary directory must be on a real disk. Disk speed drifts, so each
// run measures every cell once, in a new directory.
//
// The consumers differ. POP, lite topics and SQLite sync each delivery before its handler runs, but
// pulls and NATS do not. Only lite topics keep order. Timing ends at the last handler, before its
// acknowledgement.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"regexp"
	"runtime/pprof"
	"slices"
	"time"
)

// cellTimeout ends a measurement that hangs. It includes storing the backlog.
const cellTimeout = 5 * time.Minute

// cell is one measurement. Its name is workload/system, and its result is a rate per second.
type cell struct {
	name    string
	measure func(ctx context.Context, dir string) (float64, error)
}

func main() {
	runs := flag.Int("runs", 3, "runs of each cell; the table has their median")
	only := flag.String("only", "", "regular expression that selects cells by workload/system")
	profile := flag.String("cpuprofile", "", "file for a CPU profile, which includes the untimed setup")
	chart := flag.String("svg", "", "file for a chart of the main rates")
	flag.Parse()
	err := run(context.Background(), *runs, *only, *profile, *chart)
	if err != nil {
		fmt.Fprintln(os.Stderr, "durable:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, runs int, only, profile, chart string) error {
	if runs < 1 {
		return fmt.Errorf("-runs is %d; use at least 1", runs)
	}
	wanted, err := regexp.Compile(only)
	if err != nil {
		return fmt.Errorf("-only: %w", err)
	}
	cells := slices.DeleteFunc(allCells(), func(c cell) bool { return !wanted.MatchString(c.name) })
	if len(cells) == 0 {
		return fmt.Errorf("-only %q matches no cell; use names such as send-8/pull or drain/nats", only)
	}
	if profile != "" {
		f, err := os.Create(profile)
		if err != nil {
			return err
		}
		defer f.Close()
		err = pprof.StartCPUProfile(f)
		if err != nil {
			return err
		}
		defer pprof.StopCPUProfile()
	}
	rates := make(results)
	for range runs {
		for _, c := range cells {
			rate, err := c.run(ctx)
			if err != nil {
				return fmt.Errorf("%s: %w", c.name, err)
			}
			fmt.Fprintf(os.Stderr, "%-16s %8.0f per second\n", c.name, rate)
			rates[c.name] = append(rates[c.name], rate)
		}
	}
	fmt.Print(rates.table())
	if chart == "" {
		return nil
	}
	return os.WriteFile(chart, []byte(rates.chart()), 0o644)
}

func allCells() []cell {
	cells := []cell{{diskCell, appendToDisk}}
	for _, w := range workloads {
		for _, s := range slices.Concat(w.modes, peers) {
			cells = append(cells, cellOf(w, s))
		}
	}
	return cells
}

func cellName(w workload, s system) string { return w.name + "/" + s.name }

func cellOf(w workload, s system) cell {
	return cell{cellName(w, s), func(ctx context.Context, dir string) (float64, error) {
		q, err := s.open(ctx, dir)
		if err != nil {
			return 0, err
		}
		rate, err := w.measure(ctx, q)
		return rate, errors.Join(err, q.close())
	}}
}

func (c cell) run(ctx context.Context) (float64, error) {
	ctx, cancel := context.WithTimeout(ctx, cellTimeout)
	defer cancel()
	dir, err := os.MkdirTemp("", "pocketmq-durable-")
	if err != nil {
		return 0, err
	}
	rate, err := c.measure(ctx, dir)
	return rate, errors.Join(err, os.RemoveAll(dir))
}
