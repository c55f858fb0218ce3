package operate

import (
	"bytes"
	"io"
	"slices"
	"strings"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
)

type markedEncoding struct {
	mark string
	encoding.Encoding
}

// markedEncodings has each byte order mark before its prefixes.
func markedEncodings() []markedEncoding {
	return []markedEncoding{
		{"\xff\xfe\x00\x00", utf32.UTF32(utf32.LittleEndian, utf32.IgnoreBOM)},
		{"\x00\x00\xfe\xff", utf32.UTF32(utf32.BigEndian, utf32.IgnoreBOM)},
		{"\xff\xfe", unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM)},
		{"\xfe\xff", unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM)},
		{"\xef\xbb\xbf", encoding.Nop},
	}
}

// decodeMarked converts text with a byte order mark to UTF-8 without one. Other input is unchanged.
// It reads ahead only while a mark is possible, so it does not hold back a short line.
func decodeMarked(in io.Reader) (io.Reader, error) {
	encodings := markedEncodings()
	var head []byte
	mayContinue := func(e markedEncoding) bool { return len(head) < len(e.mark) && strings.HasPrefix(e.mark, string(head)) }
	for slices.ContainsFunc(encodings, mayContinue) {
		var next [1]byte
		_, err := io.ReadFull(in, next[:])
		if err == io.EOF {
			in = bytes.NewReader(nil) // a terminal would wait again
			break
		}
		if err != nil {
			return nil, err
		}
		head = append(head, next[0])
	}
	for _, e := range encodings {
		if rest, marked := bytes.CutPrefix(head, []byte(e.mark)); marked {
			return e.NewDecoder().Reader(io.MultiReader(bytes.NewReader(rest), in)), nil
		}
	}
	return io.MultiReader(bytes.NewReader(head), in), nil
}
