package sql92

import (
	"fmt"
	"math"
	"strconv"
	"strings"
)

// Compile parses src, which the result retains. An error gives the position and the
// cause. Java: SelectorParser.
//
//	or         = and {OR and}
//	and        = equality {AND equality}
//	equality   = comparison {("=" | "<>") comparison | IS [NOT] NULL}
//	comparison = unary {("<" | "<=" | ">" | ">=") unary | [NOT] predicate}
//	predicate  = BETWEEN unary AND unary | IN "(" string {"," string} ")"
//	           | (CONTAINS | STARTSWITH | ENDSWITH) string
//	unary      = ("+" | "-" | NOT) unary | "(" or ")" | property | literal
func Compile(src string) (*Expr, error) {
	if len(src) > MaxLength {
		return nil, fmt.Errorf("SQL expression has %d bytes, the limit is %d", len(src), MaxLength)
	}
	e := &Expr{slots: make(map[string]int)}
	p := parser{scanner: scanner{src: src}, expr: e}
	p.next()
	e.root = p.condition(p.or())
	if p.err != nil {
		return nil, p.err
	}
	if p.kind != tokenEnd && !strings.HasPrefix(src[p.at:], "--") {
		e.trailing = p.errorAt(p.at, "expected AND, OR or the end, found "+p.found()+"; there is no LIKE, arithmetic or function")
	}
	return e, nil
}

// parser methods return a node even after an error.
type parser struct {
	scanner
	expr  *Expr
	depth int
}

func (p *parser) or() *node  { return p.list("OR", opOr, p.and) }
func (p *parser) and() *node { return p.list("AND", opAnd, p.equality) }

func (p *parser) list(keyword string, o op, operand func() *node) *node {
	n := operand()
	if p.kind != keyword {
		return n
	}
	n = apply(o, p.condition(n))
	for p.accept(keyword) {
		n.args = append(n.args, p.condition(operand()))
	}
	return n
}

func (p *parser) equality() *node {
	n := p.comparison()
	for chained := 0; ; chained++ {
		at := p.at
		switch {
		case p.accept("="):
			n = p.equal(n, p.comparison())
		case p.accept("<>"):
			n = apply(opNot, p.equal(n, p.comparison()))
		case p.accept("IS"):
			n = apply(opIsNull, n, &node{op: opLiteral})
			if p.accept("NOT") {
				n = apply(opNot, n)
			}
			p.expect("NULL")
		default:
			return n
		}
		p.checkDepth(at, p.depth+chained)
	}
}

func (p *parser) equal(a, b *node) *node {
	for _, n := range []*node{a, b} {
		if n.isLiteral(Null) {
			p.reject(n, "NULL cannot be compared; write IS NULL or IS NOT NULL")
		}
	}
	if a.op == opLiteral && b.op == opLiteral && a.isCondition() && !b.isCondition() {
		p.reject(b, "a boolean cannot be compared with a number or string")
	}
	return apply(opEqual, a, b)
}

func (p *parser) comparison() *node {
	n := p.unary()
	for chained := 0; ; chained++ {
		at := p.at
		switch not := p.accept("NOT"); {
		case p.accept("BETWEEN"):
			n = p.between(n, not)
		case p.accept("IN"):
			n = p.in(n, not)
		case p.accept("CONTAINS"):
			n = p.search(opContains, n, not)
		case p.accept("STARTSWITH"):
			n = p.search(opStartsWith, n, not)
		case p.accept("ENDSWITH"):
			n = p.search(opEndsWith, n, not)
		case not:
			p.expected("BETWEEN, IN, CONTAINS, STARTSWITH or ENDSWITH")
		case p.accept("<"):
			n = p.order(opLess, n, p.unary())
		case p.accept("<="):
			n = p.order(opLessEqual, n, p.unary())
		case p.accept(">"):
			n = p.order(opGreater, n, p.unary())
		case p.accept(">="):
			n = p.order(opGreaterEqual, n, p.unary())
		default:
			return n
		}
		p.checkDepth(at, p.depth+chained)
	}
}

func (p *parser) order(o op, a, b *node) *node {
	p.checkOrdered(a)
	p.checkOrdered(b)
	return apply(o, a, b)
}

func (p *parser) checkOrdered(n *node) {
	if n.isCondition() || n.isLiteral(kindString) {
		p.reject(n, "<, <=, >, >= and BETWEEN take only numbers and properties")
	}
}

func (p *parser) between(n *node, not bool) *node {
	// Differs: RocketMQ accepts "-(condition) BETWEEN", which is never true. n is
	// evaluated twice, so nesting that form would take exponential time.
	unsigned := n
	for unsigned.op == opNegate {
		unsigned = unsigned.args[0]
	}
	p.checkOrdered(unsigned)

	low := p.unary()
	p.expect("AND")
	high := p.unary()
	if not {
		return apply(opOr, p.order(opLess, n, low), p.order(opGreater, n, high))
	}
	n = apply(opAnd, p.order(opGreaterEqual, n, low), p.order(opLessEqual, n, high))
	if low.op == opLiteral && high.op == opLiteral && compare(opGreater, low.value, high.value).Kind == True {
		p.reject(low, "the bounds of BETWEEN are in descending order")
	}
	return n
}

func (p *parser) in(n *node, not bool) *node {
	if n.op != opProperty {
		p.reject(n, "IN needs a property on its left")
	}
	p.expect("(")
	n = p.search(opIn, n, not)
	for p.accept(",") {
		n.args = append(n.args, p.stringLiteral())
	}
	p.expect(")")
	return n
}

func (p *parser) search(o op, n *node, not bool) *node {
	n = apply(o, n, p.stringLiteral())
	n.negated = not
	return n
}

func (p *parser) stringLiteral() *node {
	if p.kind != tokenString {
		p.expected(tokenString)
	}
	return p.primary()
}

func (p *parser) unary() (n *node) {
	at := p.at
	p.checkDepth(at, p.depth)
	p.depth++
	switch {
	case p.accept("+"):
		n = p.unary()
	case p.accept("-"):
		n = apply(opNegate, p.unary())
	case p.accept("NOT"):
		n = apply(opNot, p.condition(p.unary()))
	case p.accept("("):
		n = p.or()
		p.expect(")")
	default:
		n = p.primary()
	}
	p.depth--
	n.at = int32(at)
	return n
}

func (p *parser) primary() *node {
	n := &node{op: opLiteral, at: int32(p.at)}
	switch text := p.text(); p.kind {
	case tokenName:
		e := p.expr
		if _, known := e.slots[text]; !known {
			e.slots[text] = len(e.names)
			e.names = append(e.names, text)
		}
		n.op, n.slot, n.value.text = opProperty, e.slots[text], []byte(text)
	case tokenString:
		n.value = Value{Kind: kindString, text: []byte(strings.ReplaceAll(text[1:len(text)-1], "''", "'"))}
	case tokenInteger:
		i, err := strconv.ParseInt(strings.TrimRight(text, "lL"), 10, 64)
		if err != nil {
			p.reject(n, "the integer does not fit in 64 bits")
		}
		n.value = Value{Kind: kindInt32, bits: i}
		if i > math.MaxInt32 {
			n.value.Kind = kindInt64
		}
	case tokenFloat:
		f, err := strconv.ParseFloat(text, 64)
		if err != nil || f == 0 {
			p.reject(n, "a float must be between 4.9E-324 and 1.79E308; for zero write 0 or 4.9E-324")
		}
		n.value = floatValue(f)
	case "TRUE", "FALSE":
		n.value = boolValue(p.kind == "TRUE")
	case "NULL":
	default:
		p.expected("a property or a value")
	}
	p.next()
	return n
}

// condition returns n as an operand of AND, OR or NOT, or as the whole expression.
func (p *parser) condition(n *node) *node {
	if n.op == opProperty {
		return apply(opCast, n)
	}
	if !n.isCondition() {
		p.reject(n, "expected a condition, found a value")
	}
	return n
}

func (p *parser) checkDepth(at, depth int) {
	if depth > MaxDepth {
		p.fail(at, fmt.Sprintf("nested more than %d levels deep", MaxDepth))
	}
}

func (p *parser) accept(kind string) (found bool) {
	if p.kind != kind {
		return false
	}
	p.next()
	return true
}

func (p *parser) expect(kind string) {
	if !p.accept(kind) {
		p.expected(strconv.Quote(kind))
	}
}

func (p *parser) expected(what string) { p.fail(p.at, "expected "+what+", found "+p.found()) }

func (p *parser) reject(n *node, cause string) { p.fail(int(n.at), cause) }

func (p *parser) found() string {
	if p.kind == tokenEnd {
		return tokenEnd
	}
	return fmt.Sprintf("%.40q", p.text())
}
