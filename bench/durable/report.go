package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/bench/internal/figure"
)

// results has each cell's rates in the order of the runs.
type results map[string][]float64

// table returns the rates and ratios in Markdown. Cells that were not measured stay empty.
func (r results) table() string {
	header := []string{"Workload", ourTitle, "Ratio to disk"}
	for _, peer := range peers {
		header = append(header, peer.title, "Ratio")
	}
	lines := []string{tableRow(header), "|" + strings.Repeat("---|", len(header))}
	for _, w := range workloads {
		for _, mode := range w.modes {
			columns := r.columns(w, mode)
			measured := strings.Join(columns[1:], "") != ""
			if measured {
				lines = append(lines, tableRow(columns))
			}
		}
	}
	if len(r[diskCell]) > 0 {
		lines = append(lines, "", fmt.Sprintf("The disk appends and syncs %s records per second, one at a time.", r.rate(diskCell)))
	}
	return strings.Join(lines, "\n") + "\n"
}

func (r results) columns(w workload, mode system) []string {
	title := w.title
	if len(w.modes) > 1 {
		title += ", " + mode.title
	}
	ours := cellName(w, mode)
	columns := []string{title, r.rate(ours), r.ratio(ours, diskCell)}
	for _, peer := range peers {
		theirs := cellName(w, peer)
		columns = append(columns, r.rate(theirs), r.ratio(ours, theirs))
	}
	return columns
}

func (r results) rate(name string) string {
	if len(r[name]) == 0 {
		return ""
	}
	return figure.Format(median(r[name]), "")
}

// ratio divides the median rates, so that it agrees with the other columns.
func (r results) ratio(ours, theirs string) string {
	if len(r[ours]) == 0 || len(r[theirs]) == 0 {
		return ""
	}
	ratio := median(r[ours]) / median(r[theirs])
	if ratio >= 10 {
		return figure.Format(ratio, "")
	}
	return fmt.Sprintf("%.2g", ratio)
}

func median(values []float64) float64 {
	return slices.Sorted(slices.Values(values))[len(values)/2]
}

func tableRow(columns []string) string { return "| " + strings.Join(columns, " | ") + " |" }
