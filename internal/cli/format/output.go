package format

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/pocketmq/pocketmq/internal/text/escape"
)

// WriteJSON prints one indented value.
func WriteJSON(w io.Writer, v any) error { return encodeJSON(w, v, "  ") }

// WriteJSONLine prints one value of a stream.
func WriteJSONLine(w io.Writer, v any) error { return encodeJSON(w, v, "") }

// encodeJSON also escapes the control characters that JSON allows but terminals act on.
func encodeJSON(w io.Writer, v any, indent string) error {
	var encoded bytes.Buffer
	enc := json.NewEncoder(&encoded)
	enc.SetIndent("", indent)
	if err := enc.Encode(v); err != nil {
		return err
	}
	_, err := w.Write(escape.JSON(encoded.Bytes()))
	return err
}

// Escaped returns text unchanged, or as a quoted Go string if it holds control characters
// or is not UTF-8.
func Escaped(text string) string {
	if utf8.ValidString(text) && !strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsGraphic(r) }) {
		return text
	}
	return strconv.QuoteToGraphic(text)
}

// Table collects rows of human-readable output. Its cells are escaped.
type Table struct{ Rows [][]string }

// NewTable takes the column names, separated by " | ". "" means no header.
func NewTable(header string) *Table {
	if header == "" {
		return new(Table)
	}
	return &Table{[][]string{strings.Split(header, " | ")}}
}

func (t *Table) Add(cells ...any) *Table {
	row := make([]string, len(cells))
	for i, c := range cells {
		row[i] = Cell(c)
	}
	t.Rows = append(t.Rows, row)
	return t
}

// Cell shows an absent value as "-".
func Cell(v any) (text string) {
	switch v := v.(type) {
	case time.Time:
		return Stamp(v)
	case []string:
		text = strings.Join(v, ",")
	case bool:
		text = map[bool]string{true: "yes", false: "no"}[v]
	default:
		text = fmt.Sprint(v)
	}
	if text == "" {
		return "-"
	}
	return Escaped(text)
}

// WriteTables prints tables with an empty line between them.
func WriteTables(w io.Writer, tables ...*Table) error {
	var out bytes.Buffer
	for i, t := range tables {
		if i > 0 {
			out.WriteByte('\n')
		}
		columns := tabwriter.NewWriter(&out, 0, 0, 2, ' ', 0)
		for _, row := range t.Rows {
			fmt.Fprintln(columns, strings.Join(row, "\t"))
		}
		_ = columns.Flush() // a write to a buffer cannot fail
	}
	_, err := w.Write(out.Bytes())
	return err
}

// OrEmpty makes JSON show [] instead of null.
func OrEmpty[T any](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}
