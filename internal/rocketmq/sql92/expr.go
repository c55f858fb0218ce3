package sql92

import (
	"math"
	"strconv"
	"strings"
)

// Type is the expression type on the wire. Java: ExpressionType.SQL92.
const Type = "SQL92"

// Limits of an expression. Differs: RocketMQ has none.
const (
	MaxLength = 16 << 10 // bytes
	MaxDepth  = 100      // parentheses, prefix operators and chained comparisons
)

// Expr is a compiled expression. It is immutable and safe for concurrent use.
type Expr struct {
	root     *node
	names    []string       // the properties that it reads, by slot
	slots    map[string]int // the inverse of names
	trailing error
}

// Trailing returns a syntax error if text follows the expression. RocketMQ ignores such
// text, so it reads "a LIKE 'x'" as "a".
func (e *Expr) Trailing() error { return e.trailing }

// String returns the fully bracketed form. Java: Expression.toString.
func (e *Expr) String() string {
	var b strings.Builder
	e.root.format(&b)
	return b.String()
}

// ComparedProperties returns the first two properties that are compared with each other, or "".
// The right one is often a string that lacks its quotes.
func (e *Expr) ComparedProperties() (left, right string) { return e.root.comparedProperties() }

func (n *node) comparedProperties() (left, right string) {
	if n.op >= opEqual && len(n.args) == 2 && n.args[0].op == opProperty && n.args[1].op == opProperty {
		return string(n.args[0].value.text), string(n.args[1].value.text)
	}
	for _, arg := range n.args {
		if left, right = arg.comparedProperties(); left != "" {
			break
		}
	}
	return left, right
}

type op uint8

const (
	opLiteral op = iota
	opProperty
	opNegate
	// The rest are conditions.
	opCast // a property used as a condition
	opNot
	opAnd
	opOr
	opEqual
	opIsNull
	opLess
	opLessEqual
	opGreater
	opGreaterEqual
	opIn
	opContains
	opStartsWith
	opEndsWith
)

func (o op) String() string {
	return [...]string{
		opNegate: "-", opNot: "NOT", opAnd: "&&", opOr: "||", opEqual: "==", opIsNull: "==",
		opLess: "<", opLessEqual: "<=", opGreater: ">", opGreaterEqual: ">=",
		opIn: "IN", opContains: "CONTAINS", opStartsWith: "STARTSWITH", opEndsWith: "ENDSWITH",
	}[o]
}

// node is an operator with its operands. AND, OR and IN take any number, so that a long
// list does not make the tree deep.
type node struct {
	op      op
	negated bool  // NOT IN, NOT CONTAINS and so on
	at      int32 // byte offset of its first token
	slot    int   // of a property
	value   Value // of a literal; the name of a property
	args    []*node
}

func apply(o op, args ...*node) *node { return &node{op: o, at: args[0].at, args: args} }

func (n *node) isLiteral(k Kind) bool { return n.op == opLiteral && n.value.Kind == k }

func (n *node) isCondition() bool {
	return n.op >= opCast || n.op == opLiteral && n.value.Kind <= False
}

func (n *node) format(b *strings.Builder) {
	symbol := n.op.String()
	if n.negated {
		symbol = "NOT " + symbol
	}
	switch n.op {
	case opLiteral:
		b.WriteString(n.value.literal())
	case opProperty:
		b.Write(n.value.text)
	case opCast:
		n.args[0].format(b)
	case opNegate, opNot, opContains, opStartsWith, opEndsWith:
		b.WriteString("(" + symbol + " ")
		n.args[0].format(b)
		b.WriteString(")")
	case opIn:
		n.args[0].format(b)
		separator := " " + symbol + " ( "
		for _, item := range n.args[1:] {
			b.WriteString(separator)
			b.Write(item.value.text)
			separator = ", "
		}
		b.WriteString(" )")
	default:
		b.WriteString(strings.Repeat("(", len(n.args)-1))
		n.args[0].format(b)
		for _, arg := range n.args[1:] {
			b.WriteString(" " + symbol + " ")
			arg.format(b)
			b.WriteString(")")
		}
	}
}

func (v Value) literal() string {
	switch v.Kind {
	case Null:
		return "NULL"
	case True:
		return "TRUE"
	case False:
		return "FALSE"
	case kindInt32, kindInt64:
		return strconv.FormatInt(v.bits, 10)
	case kindFloat:
		return formatFloat(v.float())
	}
	return "'" + strings.ReplaceAll(string(v.text), "'", "''") + "'"
}

// formatFloat is Java's Double.toString for a finite number.
func formatFloat(f float64) string {
	notation := byte('E')
	if abs := math.Abs(f); abs >= 1e-3 && abs < 1e7 {
		notation = 'f'
	}
	digits, exponent, scientific := strings.Cut(strconv.FormatFloat(f, notation, -1, 64), "E")
	if !strings.Contains(digits, ".") {
		digits += ".0"
	}
	if scientific {
		digits += "E" + strings.TrimPrefix(exponent[:1], "+") + strings.TrimLeft(exponent[1:], "0")
	}
	return digits
}
