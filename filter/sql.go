package filter

import (
	"fmt"

	"github.com/pocketmq/pocketmq/internal/rocketmq/sql92"
)

// Truth is a result in SQL's three-valued logic.
type Truth int8

// The results of an SQL expression. Only True selects a message.
const (
	Null Truth = iota // unknown, as for a comparison with a missing property
	True
	False
)

// SQL is an SQL92 expression over message properties, created by CompileSQL. It is
// immutable and safe for concurrent use.
type SQL struct{ expr *sql92.Expr }

// CompileSQL compiles an expression as a broker does. It may have 16 KiB and nest 100
// levels deep. An error matches ErrSyntax and gives the position, in characters from 1.
// Java: SqlFilter.compile.
//
// As in RocketMQ, text after a complete expression is ignored, so "a LIKE 'x'" means "a".
// String shows what was read. pocketmq.SQL refuses such text.
//
// The syntax, in which TAGS is the message's tag:
//
//	values           'it''s', 42, -1.5, 2E3, TRUE, FALSE
//	property names   ASCII letters, digits, _ and $; case-sensitive, unlike keywords
//	equality         =, <>, IS [NOT] NULL
//	numbers          <, <=, >, >=, [NOT] BETWEEN 1 AND 9
//	strings          [NOT] IN ('a', 'b'), [NOT] CONTAINS 'a', [NOT] STARTSWITH 'a', [NOT] ENDSWITH 'a'
//	logic            NOT, AND, OR, parentheses
//
// The rules are RocketMQ's:
//
//   - A missing or empty property is NULL, so neither a = 1 nor a <> 1 matches. Put the property on
//     the left: 1 <> a does match.
//   - A property is converted to the type of the literal. If that fails, the message is skipped.
//     amount > 100 skips "250.5" and values beyond 32 bits, so write amount > 100.0. The literal
//     0.0 is invalid: use 0, or 4.9E-324 for a float.
//   - NOT binds tighter than comparisons. Write NOT (a = 1).
//   - A property alone is never true. Write express = TRUE.
//   - There is no LIKE, != or arithmetic.
//
// One pull examines at most 800 messages, or 256 KiB plus one message with SQL. Consumers continue
// from there.
func CompileSQL(expr string) (*SQL, error) {
	e, err := sql92.Compile(expr)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrSyntax, err)
	}
	return &SQL{e}, nil
}

// Eval evaluates the expression. A message's tag is the property "TAGS". Eval fails if a
// property cannot be converted to the type that it is compared with.
func (s *SQL) Eval(properties map[string]string) (Truth, error) {
	v := s.expr.Eval(properties)
	switch v.Kind {
	case sql92.True:
		return True, nil
	case sql92.False:
		return False, nil
	}
	return Null, v.Err()
}

// Match reports whether Eval returns True, which is when a broker delivers the message.
func (s *SQL) Match(properties map[string]string) bool {
	return s.expr.Eval(properties).Kind == sql92.True
}

// String returns RocketMQ's fully bracketed form, which shows precedence. It is not valid
// input for CompileSQL.
func (s *SQL) String() string { return s.expr.String() }
