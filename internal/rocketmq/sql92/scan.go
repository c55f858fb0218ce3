package sql92

import (
	"fmt"
	"strings"
	"unicode/utf8"
)

// The kind of a keyword or symbol is its upper-case text. These are the other kinds.
const (
	tokenEnd     = "the end"
	tokenName    = "a property"
	tokenString  = "a string"
	tokenInteger = "an integer"
	tokenFloat   = "a float"
)

// scanner holds the current token, src[at:end]. After an error that is always tokenEnd,
// which ends every loop of the parser.
type scanner struct {
	src     string
	kind    string
	at, end int
	err     error // the first
}

func (s *scanner) text() string { return s.src[s.at:s.end] }

// errorAt reports a byte offset as a position in characters, from 1.
func (s *scanner) errorAt(at int, cause string) error {
	return fmt.Errorf("SQL expression at position %d: %s", utf8.RuneCountInString(s.src[:at])+1, cause)
}

func (s *scanner) fail(at int, cause string) {
	if s.err == nil {
		s.err = s.errorAt(at, cause)
	}
	s.kind = tokenEnd
	s.at = len(s.src)
	s.end = len(s.src)
}

func (s *scanner) next() {
	rest := skipSpace(s.src[s.end:])
	s.at = len(s.src) - len(rest)
	n := 0
	switch {
	case rest == "":
		s.kind = tokenEnd
	case isLetter(rest[0]):
		s.kind, n = scanWord(rest)
	case isDigit(rest[0]), rest[0] == '.' && skipDigits(rest, 1) > 1:
		s.kind, n = scanNumber(rest)
	case rest[0] == '\'':
		for oneOf(rest, n, "'") { // a doubled quote continues the string
			i := strings.IndexByte(rest[n+1:], '\'')
			if i < 0 {
				s.fail(s.at, "the string has no closing quote")
				return
			}
			n += i + 2
		}
		s.kind = tokenString
	case rest[0] == '<' && oneOf(rest, 1, "=>"), strings.HasPrefix(rest, ">="):
		s.kind, n = rest[:2], 2
	case oneOf(rest, 0, "=<>(),+-"):
		s.kind, n = rest[:1], 1
	default:
		r, _ := utf8.DecodeRuneInString(rest)
		s.fail(s.at, fmt.Sprintf("unexpected character %q%s", r, hint(r)))
		return
	}
	s.end = s.at + n
}

func hint(r rune) string {
	switch r {
	case '!':
		return "; write <> or NOT"
	case '"':
		return "; put strings in single quotes"
	case '&', '|':
		return "; write AND or OR"
	}
	return ""
}

// skipSpace removes leading spaces and comments. As in RocketMQ, "--" without a later line break is
// two minus signs.
func skipSpace(s string) string {
	for {
		s = strings.TrimLeft(s, " \t\n\r\f")
		switch {
		case strings.HasPrefix(s, "--") && strings.ContainsAny(s, "\n\r"):
			s = s[strings.IndexAny(s, "\n\r"):]
		case strings.HasPrefix(s, "/*") && strings.Contains(s[2:], "*/"):
			_, s, _ = strings.Cut(s[2:], "*/")
		default:
			return s
		}
	}
}

func scanWord(s string) (kind string, n int) {
	for n < len(s) && (isLetter(s[n]) || isDigit(s[n])) {
		n++
	}
	switch word := strings.ToUpper(s[:n]); word {
	case "NOT", "AND", "OR", "BETWEEN", "IN", "TRUE", "FALSE", "NULL", "IS", "CONTAINS", "STARTSWITH", "ENDSWITH":
		return word, n
	}
	return tokenName, n
}

func scanNumber(s string) (kind string, n int) {
	whole := skipDigits(s, 0)
	n = whole
	if oneOf(s, n, ".") {
		n = skipDigits(s, n+1)
	}
	if oneOf(s, n, "eE") {
		first := n + 1
		if oneOf(s, first, "+-") {
			first++
		}
		if end := skipDigits(s, first); end > first {
			n = end
		}
	}
	if n > whole {
		return tokenFloat, n
	}
	if s[0] == '0' { // "07" is two integers
		n = 1
	}
	if oneOf(s, n, "lL") {
		n++
	}
	return tokenInteger, n
}

func skipDigits(s string, i int) int {
	for i < len(s) && isDigit(s[i]) {
		i++
	}
	return i
}

func oneOf(s string, i int, set string) bool { return i < len(s) && strings.IndexByte(set, s[i]) >= 0 }

func isDigit(c byte) bool { return '0' <= c && c <= '9' }

func isLetter(c byte) bool {
	alphabetic := 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z'
	return alphabetic || c == '_' || c == '$'
}
