package main

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/bench/internal/figure"
)

var variantTitles = strings.NewReplacer("-tcp", ", TCP", "-pop", ", POP", "-slave", ", synchronous slave", "-reuse", ", reuse")

func (c comparison) title() string {
	return workloads[c.workload].title + variantTitles.Replace(strings.TrimPrefix(c.ours, "pocketmq"))
}

// advantage turns a ratio into one where higher is better.
func (c comparison) advantage(ratio float64) float64 {
	if workloads[c.workload].unit != "" {
		return 1 / ratio
	}
	return ratio
}

// table returns the figures and ratios in Markdown.
func table(rows []comparison, sizes []int, r results) string {
	var b strings.Builder
	b.WriteString("| Workload | Peer |")
	for _, size := range sizes {
		fmt.Fprintf(&b, " %d B | Ratio |", size)
	}
	fmt.Fprintf(&b, "\n|%s\n", strings.Repeat("---|", 2+2*len(sizes)))
	for _, c := range rows {
		fmt.Fprintf(&b, "| %s | %s |", c.title(), c.peer)
		for _, size := range sizes {
			fmt.Fprintf(&b, " %s | %.2f |", figure.Format(r.median(cell{c.workload, c.ours, size}), workloads[c.workload].unit), r.ratio(c, size))
		}
		b.WriteString("\n")
	}
	return b.String()
}

// barChart draws each advantage over another broker from 1, on a logarithmic axis.
func barChart(rows []comparison, size int, r results) string {
	rows = slices.DeleteFunc(slices.Clone(rows), func(c comparison) bool { return strings.HasPrefix(c.peer, "pocketmq") })
	const top, step, parity, perDoubling = 58, 22, 420, 70
	x := func(advantage float64) float64 { return parity + perDoubling*min(max(math.Log2(advantage), -2), 4) }
	bottom := top + step*len(rows)
	var b strings.Builder
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 760 %d" font-family="sans-serif" font-size="12" fill="#1b2430">
<rect width="100%%" height="100%%" fill="#fff"/>
<text x="12" y="22" font-size="14" font-weight="bold">PocketMQ's advantage over its peer, with %d-byte messages</text>
<text x="12" y="40" fill="#5c6878">To the right of 1× PocketMQ is ahead: the ratios of latency and RSS are inverted.</text>
`, bottom+28, size)
	for v := 0.25; v <= 16; v *= 2 {
		fmt.Fprintf(&b, `<path d="M%.0f %dV%d" stroke="#dbe0e8"/><text x="%.0[1]f" y="%[4]d" text-anchor="middle">%v×</text>`+"\n",
			x(v), top-4, bottom, bottom+16, v)
	}
	for i, c := range rows {
		v := c.advantage(r.ratio(c, size))
		y := top + i*step
		color := "#1f62d0"
		if v < 1 {
			color = "#c9701a"
		}
		fmt.Fprintf(&b, `<text x="12" y="%d">%s <tspan fill="#5c6878">vs %s</tspan></text>`, y+12, c.title(), c.peer)
		fmt.Fprintf(&b, `<rect x="%.0f" y="%d" width="%.0f" height="15" fill="%s"/>`, min(x(v), parity), y, math.Abs(x(v)-parity), color)
		fmt.Fprintf(&b, `<text x="750" y="%d" text-anchor="end">%.2f×</text>`+"\n", y+12, v)
	}
	return b.String() + "</svg>\n"
}
