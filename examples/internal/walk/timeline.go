package walk

import (
	"fmt"
	"time"
)

// Timeline prints rows of one letter per cell of time.
type Timeline struct {
	Cell          time.Duration
	story         *Story
	indent, cells int
}

// Timeline prints the scale of a timeline. It doubles cell until the rows fit width.
func (s *Story) Timeline(until, cell time.Duration, indent, width int) Timeline {
	for int(until/cell) > width {
		cell *= 2
	}
	t, scale := Timeline{cell, s, indent, int(until/cell) + 1}, ""
	for i := 0; i < t.cells; i += 10 {
		scale += fmt.Sprintf("%-10s", fmt.Sprintf("%d s", int((time.Duration(i)*cell).Seconds())))
	}
	s.Line("")
	s.Line("%-*s%s", indent, "", scale)
	return t
}

// Row prints one row.
func (t Timeline) Row(title string, letterAt func(from, till time.Duration) byte) {
	line := make([]byte, t.cells)
	for i := range line {
		from := time.Duration(i) * t.Cell
		line[i] = letterAt(from, from+t.Cell)
	}
	t.story.Line("%-*s%s", t.indent, title, line)
}
