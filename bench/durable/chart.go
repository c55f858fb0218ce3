package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/bench/internal/figure"
)

// Sizes of the chart, in pixels.
const (
	chartWidth  = 720
	chartTop    = 70  // of the first bar
	barLeft     = 290 // after the titles of the workload and the system
	barWidth    = 350 // of a workload's longest bar
	barHeight   = 14
	barStep     = 18
	workloadGap = 14
)

// chartRow is a workload of the chart, with PocketMQ's way to consume.
type chartRow struct{ workload, mode, title string }

var chartRows = []chartRow{
	{"send-1", "pull", "one sender"},
	{"send-8", "pull", "8 senders"},
	{"send-64", "pull", "64 senders"},
	{"chain", "pop", "one job at a time, POP"},
	{"jobs", "pop", "8 senders, 8 workers, POP"},
}

// chart draws the median rates as SVG. It omits cells that were not measured. It has a background of its
// own, so that a page may be light or dark.
func (r results) chart() string {
	var bars strings.Builder
	y := chartTop
	for _, row := range chartRows {
		y = r.drawWorkload(&bars, row, y)
	}
	return fmt.Sprintf(`<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d"
 font-family="sans-serif" font-size="13" fill="#1b2430">
<rect x="0.5" y="0.5" width="%d" height="%d" rx="8" fill="#fff" stroke="#dbe0e8"/>
<text x="16" y="28" font-size="15" font-weight="bold">Messages per second, with each send synced to disk</text>
<text x="16" y="48" fill="#5c6878">%d-byte bodies. Longer is better, and each workload has its own scale.</text>
%s</svg>
`, chartWidth, y, chartWidth-1, y-1, bodyBytes, bars.String())
}

// drawWorkload draws one bar for each system from y on, and returns the y of the next workload.
func (r results) drawWorkload(out *strings.Builder, row chartRow, y int) int {
	var titles []string
	var rates []float64
	for _, s := range append([]system{{name: row.mode, title: ourTitle}}, peers...) {
		runs := r[row.workload+"/"+s.name]
		if len(runs) > 0 {
			titles = append(titles, s.title)
			rates = append(rates, median(runs))
		}
	}
	if len(rates) == 0 {
		return y
	}
	const baseline = barHeight - 2
	fmt.Fprintf(out, `<text x="16" y="%d" font-weight="bold">%s</text>`+"\n", y+baseline, row.title)
	for i, rate := range rates {
		width := barWidth * rate / slices.Max(rates)
		color := "#97a3b4"
		if titles[i] == ourTitle {
			color = "#1f62d0"
		}
		fmt.Fprintf(out, `<text x="%d" y="%d" text-anchor="end">%s</text>`, barLeft-8, y+baseline, titles[i])
		fmt.Fprintf(out, `<rect x="%d" y="%d" width="%.0f" height="%d" fill="%s"/>`, barLeft, y, width, barHeight, color)
		fmt.Fprintf(out, `<text x="%.0f" y="%d">%s</text>`+"\n", barLeft+width+6, y+baseline, figure.Format(rate, ""))
		y += barStep
	}
	return y + workloadGap
}
