package i18n

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Catalog maps English formats to those of another language. nil is English.
type Catalog map[string]string

// Parse reads a catalog, which is one JSON object.
func Parse(data []byte) (Catalog, error) {
	var c Catalog
	err := json.Unmarshal(data, &c)
	return c, err
}

// Text is a formatted text. It prints and marshals in English. The zero value is empty.
type Text struct {
	English string
	format  string
	args    *[]any // a pointer keeps Text comparable
}

// T formats a text. format must be a constant, so that tests can find it. Arguments that are
// texts are translated with it.
func T(format string, args ...any) Text { return Text{fmt.Sprintf(format, args...), format, &args} }

// Verbatim returns a text that is the same in every language, such as a name or an error.
func Verbatim(s string) Text { return Text{English: s} }

// Count is T for a format such as "%d queues", whose English drops the final s for 1.
func Count[N int | int64](n N, format string) Text {
	t := T(format, n)
	if n == 1 {
		t.English = strings.TrimSuffix(t.English, "s")
	}
	return t
}

// List joins items, such as "a, b and c".
func List[S string | Text](items []S) Text {
	if len(items) == 0 {
		return Text{}
	}
	list := T("%s", items[0])
	for i, item := range items[1:] {
		if i < len(items)-2 {
			list = T("%s, %s", list, item)
		} else {
			list = T("%s and %s", list, item)
		}
	}
	return list
}

// In returns the text in the language of c, or in English if c lacks it.
func (t Text) In(c Catalog) string {
	format, ok := c[t.format]
	if !ok {
		return t.English
	}
	args := slices.Clone(*t.args)
	for i, arg := range args {
		if inner, ok := arg.(Text); ok {
			args[i] = inner.In(c)
		}
	}
	return fill(format, args)
}

// fill is fmt.Sprintf, but drops a space of the format that ends up between two Chinese characters.
func fill(format string, args []any) string {
	const space = "\uFDD0" // a noncharacter, which tells the format's spaces from those of the arguments
	marked := strings.ReplaceAll(format, " ", space)
	parts := strings.Split(fmt.Sprintf(marked, args...), space)
	for i := 1; i < len(parts); i++ {
		before, _ := utf8.DecodeLastRuneInString(parts[i-1])
		after, _ := utf8.DecodeRuneInString(parts[i])
		isStray := unicode.Is(unicode.Han, before) && unicode.Is(unicode.Han, after)
		if !isStray {
			parts[i-1] += " "
		}
	}
	return strings.Join(parts, "")
}

// Translated returns a text that prints and marshals in the language of c.
func (t Text) Translated(c Catalog) Text { return Verbatim(t.In(c)) }

// String returns the English.
func (t Text) String() string { return t.English }

// MarshalText returns the English.
func (t Text) MarshalText() ([]byte, error) { return []byte(t.English), nil }

// UnmarshalText sets a verbatim text.
func (t *Text) UnmarshalText(data []byte) error {
	*t = Verbatim(string(data))
	return nil
}
