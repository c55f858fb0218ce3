package sql92

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"unicode"
)

// Kind is a truth value, or the type of any other Value.
type Kind uint8

// The results of a condition.
const (
	Null Kind = iota
	True
	False
	kindInt32
	kindInt64
	kindFloat
	kindString
	kindError // text cannot be converted to the Kind in bits
)

// Value is an operand or a result. Errors are values, so a broker does not format one
// for each message that it skips.
type Value struct {
	Kind Kind
	bits int64 // an integer, or the bits of a float
	text []byte
}

func boolValue(b bool) Value {
	if b {
		return Value{Kind: True}
	}
	return Value{Kind: False}
}

func floatValue(f float64) Value { return Value{Kind: kindFloat, bits: int64(math.Float64bits(f))} }

func errorValue(text []byte, want Kind) Value {
	return Value{Kind: kindError, bits: int64(want), text: text}
}

// Err returns the evaluation error that v stands for, or nil.
func (v Value) Err() error {
	if v.Kind != kindError {
		return nil
	}
	cause := "is compared with a boolean on its left; swap the operands"
	switch Kind(v.bits) {
	case kindInt32:
		cause = "is not a 32-bit integer; compare with a float to accept any number"
	case kindInt64:
		cause = "is not a 64-bit integer; compare with a float to accept any number"
	case kindFloat:
		cause = "is not a number"
	}
	return fmt.Errorf("evaluate SQL expression: %.40q %s", v.text, cause)
}

func (v Value) isBool() bool { return v.Kind == True || v.Kind == False }

func (v Value) float() float64 {
	if v.Kind == kindFloat {
		return math.Float64frombits(uint64(v.bits))
	}
	return float64(v.bits)
}

func (v Value) negate() Value {
	switch v.Kind {
	case kindInt32, kindInt64:
		return Value{Kind: v.Kind, bits: -v.bits}
	case kindFloat:
		return floatValue(-v.float())
	}
	return Value{}
}

// equal is a = b. As in RocketMQ, it is not symmetric for NULL and booleans.
func equal(a, b Value) Value {
	switch {
	case b.Kind == kindError:
		return b
	case b.Kind == Null:
		return boolValue(a.Kind == Null)
	case a.Kind == Null:
		return a
	case a.Kind == kindString && b.Kind == kindString:
		return boolValue(bytes.Equal(a.text, b.text))
	case a.Kind == kindString && b.isBool():
		return boolValue(bytes.EqualFold(a.text, []byte("true")) == (b.Kind == True))
	case a.isBool() && b.Kind == kindString:
		return errorValue(b.text, a.Kind)
	case a.isBool() || b.isBool():
		return boolValue(a.Kind == b.Kind)
	}
	return compare(opEqual, a, b)
}

// compare compares numbers. A string is converted to the type of the other operand, and
// two strings to floats. Java: ComparisonExpression.
func compare(o op, a, b Value) Value {
	if a.Kind == kindString {
		if a = parseNumber(a.text, b.Kind); a.Kind == kindError {
			return a
		}
	}
	if b.Kind == kindString {
		if b = parseNumber(b.text, a.Kind); b.Kind == kindError {
			return b
		}
	}
	order := cmp.Compare(a.bits, b.bits)
	if a.Kind == kindFloat || b.Kind == kindFloat {
		order = compareFloats(a.float(), b.float())
	}
	switch o {
	case opLess:
		return boolValue(order < 0)
	case opLessEqual:
		return boolValue(order <= 0)
	case opGreater:
		return boolValue(order > 0)
	case opGreaterEqual:
		return boolValue(order >= 0)
	}
	return boolValue(order == 0)
}

// compareFloats is Java's Double.compare: NaN is the largest value, and -0 is below 0.
func compareFloats(a, b float64) int {
	if a < b || a > b {
		return cmp.Compare(a, b)
	}
	return cmp.Compare(int64(math.Float64bits(a)), int64(math.Float64bits(b)))
}

func parseNumber(text []byte, kind Kind) Value {
	if kind == kindInt32 || kind == kindInt64 {
		if i, ok := parseInt(text); ok && (kind == kindInt64 || i == int64(int32(i))) {
			return Value{Kind: kind, bits: i}
		}
		return errorValue(text, kind)
	}
	if f, ok := parseFloat(string(text)); ok {
		return floatValue(f)
	}
	return errorValue(text, kindFloat)
}

// parseInt is Java's Long.parseLong.
func parseInt(text []byte) (int64, bool) {
	negative := len(text) > 0 && text[0] == '-'
	if negative || len(text) > 0 && text[0] == '+' {
		text = text[1:]
	}
	var n int64 // negated, because that range is larger
	for _, r := range string(text) {
		d, ok := digit(r)
		if !ok || n < (math.MinInt64+d)/10 {
			return 0, false
		}
		n = n*10 - d
	}
	if negative {
		return n, len(text) > 0
	}
	return -n, len(text) > 0 && n != math.MinInt64
}

// digit returns the value of a decimal digit of any script. Java: Character.digit.
func digit(r rune) (int64, bool) {
	for _, digits := range unicode.Nd.R16 { // sorted; each range is 0 to 9
		if r <= rune(digits.Hi) {
			return int64(r - rune(digits.Lo)), r >= rune(digits.Lo)
		}
	}
	return 0, false
}

// parseFloat is Java's Double.parseDouble.
func parseFloat(s string) (float64, bool) {
	s = strings.TrimFunc(s, func(r rune) bool { return r <= ' ' })
	switch s {
	case "":
		return 0, false
	case "NaN", "+NaN", "-NaN":
		return math.NaN(), true
	case "Infinity", "+Infinity":
		return math.Inf(1), true
	case "-Infinity":
		return math.Inf(-1), true
	}
	if strings.ContainsAny(s, "_nN") { // Go also accepts 1_0, inf and nan
		return 0, false
	}
	if oneOf(s, len(s)-1, "dDfF") {
		s = s[:len(s)-1]
	}
	f, err := strconv.ParseFloat(s, 64)
	return f, err == nil || errors.Is(err, strconv.ErrRange)
}
