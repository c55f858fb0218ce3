package escape

import (
	"bytes"
	"fmt"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// JSON escapes the characters of encoded JSON that the format allows but terminals act on.
// It returns its argument if there are none.
func JSON(encoded []byte) []byte {
	var escaped []byte
	for {
		i := bytes.IndexFunc(encoded, controlsTerminal)
		if i < 0 {
			break
		}
		r, size := utf8.DecodeRune(encoded[i:])
		escaped = append(escaped, encoded[:i]...)
		for _, unit := range utf16.AppendRune(nil, r) {
			escaped = fmt.Appendf(escaped, `\u%04x`, unit)
		}
		encoded = encoded[i+size:]
	}
	if escaped == nil {
		return encoded
	}
	return append(escaped, encoded...)
}

// controlsTerminal excludes line breaks, which JSON has only between values.
func controlsTerminal(r rune) bool { return r != '\n' && !unicode.IsGraphic(r) }
