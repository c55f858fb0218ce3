package main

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
	"unicode/utf16"
	"unicode/utf8"
)

// writeJSON prints one indented value.
func writeJSON(w io.Writer, v any) error { return encodeJSON(w, v, "  ") }

// writeJSONLine prints one value of a stream.
func writeJSONLine(w io.Writer, v any) error { return encodeJSON(w, v, "") }

// encodeJSON also escapes the control characters that JSON allows but terminals act on.
func encodeJSON(w io.Writer, v any, indent string) error {
	var encoded, out bytes.Buffer
	enc := json.NewEncoder(&encoded)
	enc.SetIndent("", indent)
	if err := enc.Encode(v); err != nil {
		return err
	}
	for _, r := range encoded.String() {
		if r == '\n' || unicode.IsGraphic(r) {
			out.WriteRune(r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			fmt.Fprintf(&out, `\u%04x`, unit)
		}
	}
	_, err := w.Write(out.Bytes())
	return err
}

// escaped returns text unchanged, or as a quoted Go string if it holds control characters
// or is not UTF-8.
func escaped(text string) string {
	if utf8.ValidString(text) && !strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsGraphic(r) }) {
		return text
	}
	return strconv.QuoteToGraphic(text)
}

// table collects rows for people. Its cells are escaped.
type table struct{ rows [][]string }

// newTable takes the column names, separated by " | ". "" means no header.
func newTable(header string) *table {
	if header == "" {
		return new(table)
	}
	return &table{[][]string{strings.Split(header, " | ")}}
}

func (t *table) add(cells ...any) *table {
	row := make([]string, len(cells))
	for i, c := range cells {
		row[i] = cell(c)
	}
	t.rows = append(t.rows, row)
	return t
}

// cell shows an absent value as "-".
func cell(v any) (text string) {
	switch v := v.(type) {
	case time.Time:
		return stamp(v)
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
	return escaped(text)
}

// writeTables prints tables with an empty line between them.
func writeTables(w io.Writer, tables ...*table) error {
	var out bytes.Buffer
	for i, t := range tables {
		if i > 0 {
			out.WriteByte('\n')
		}
		columns := tabwriter.NewWriter(&out, 0, 0, 2, ' ', 0)
		for _, row := range t.rows {
			fmt.Fprintln(columns, strings.Join(row, "\t"))
		}
		_ = columns.Flush() // a buffer takes everything
	}
	_, err := w.Write(out.Bytes())
	return err
}

// orEmpty makes JSON show [] instead of null.
func orEmpty[T any](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}
