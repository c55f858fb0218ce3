package sql92

import "bytes"

// fewNames is how many properties Match keeps on the stack and finds without hashing.
const fewNames = 8

// Eval evaluates the expression. The result is Null, True, False or an error.
func (e *Expr) Eval(properties map[string]string) Value {
	slots := make([][]byte, len(e.names))
	for i, name := range e.names {
		if text, ok := properties[name]; ok {
			slots[i] = []byte(text)
		}
	}
	return e.root.eval(slots)
}

// Match reports whether the expression is true for the encoded properties of a record.
// It reads them once, by the rules of message.Properties.
func (e *Expr) Match(properties []byte) bool {
	const nameEnd, valueEnd = 1, 2
	var few [fewNames][]byte
	slots := few[:]
	if len(e.names) > fewNames {
		slots = make([][]byte, len(e.names))
	}
	for len(properties) > 0 {
		entry := properties
		properties = nil
		if i := bytes.IndexByte(entry, valueEnd); i >= 0 {
			entry, properties = entry[:i], entry[i+1:]
		}
		if i := bytes.IndexByte(entry, nameEnd); i > 0 && i+1 < len(entry) {
			if slot, ok := e.slot(entry[:i]); ok {
				slots[slot] = entry[i+1:]
			}
		}
	}
	return e.root.eval(slots).Kind == True
}

func (e *Expr) slot(name []byte) (int, bool) {
	if len(e.names) > fewNames {
		i, ok := e.slots[string(name)]
		return i, ok
	}
	for i, known := range e.names {
		if known == string(name) {
			return i, true
		}
	}
	return 0, false
}

// eval evaluates n from left to right and stops at the first error. A nil slot is a
// missing property.
func (n *node) eval(slots [][]byte) Value {
	switch n.op {
	case opLiteral:
		return n.value
	case opProperty:
		if text := slots[n.slot]; text != nil {
			return Value{Kind: kindString, text: text}
		}
		return Value{}
	case opAnd:
		return n.evalList(slots, True)
	case opOr:
		return n.evalList(slots, False)
	}
	a := n.args[0].eval(slots)
	if a.Kind == kindError {
		return a
	}
	switch n.op {
	case opIsNull:
		return boolValue(a.Kind == Null)
	case opEqual:
		return equal(a, n.args[1].eval(slots))
	case opContains, opStartsWith, opEndsWith:
		part := n.args[1].value.text
		return boolValue(a.Kind == kindString && len(part) > 0 && search(n.op, a.text, part) != n.negated)
	}
	if a.Kind == Null {
		return a
	}
	switch n.op {
	case opCast: // a string is never true, not even "true"
		return Value{Kind: False}
	case opNot:
		return boolValue(a.Kind == False)
	case opNegate:
		return a.negate()
	case opIn:
		for _, item := range n.args[1:] {
			if bytes.Equal(a.text, item.value.text) {
				return boolValue(!n.negated)
			}
		}
		return boolValue(n.negated)
	}
	b := n.args[1].eval(slots)
	if b.Kind == Null || b.Kind == kindError {
		return b
	}
	return compare(n.op, a, b)
}

// evalList evaluates AND, whose identity is True, or OR, whose identity is False.
func (n *node) evalList(slots [][]byte, identity Kind) Value {
	result := identity
	for _, arg := range n.args {
		switch v := arg.eval(slots); v.Kind {
		case identity:
		case Null:
			result = Null
		default:
			return v
		}
	}
	return Value{Kind: result}
}

func search(o op, text, part []byte) bool {
	switch o {
	case opStartsWith:
		return bytes.HasPrefix(text, part)
	case opEndsWith:
		return bytes.HasSuffix(text, part)
	}
	return bytes.Contains(text, part)
}
