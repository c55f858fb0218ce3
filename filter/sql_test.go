package filter

import (
	"encoding/json"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/rocketmq/sql92"
)

func TestSQLGoldenRows(t *testing.T) {
	text, err := os.ReadFile("testdata/sql92.json")
	require.NoError(t, err)
	var g goldenFile
	require.NoError(t, json.Unmarshal(text, &g))
	for _, row := range rows[struct{ Type, Filter string }](t, g, "filter_factory") {
		assert.Equal(t, row.Filter != "", row.Type == sql92.Type, row.Type)
	}
	type sqlCase struct {
		Expr, Parsed string
		Compile      json.RawMessage
		Evaluations  []struct {
			Properties map[string]string
			Value      json.RawMessage
			Match      bool
		}
	}
	cases, evaluations := rows[sqlCase](t, g, "cases"), 0
	for _, row := range cases {
		s, err := CompileSQL(row.Expr)
		if string(row.Compile) != `"ok"` {
			assert.ErrorIs(t, err, ErrSyntax, row.Expr)
			continue
		}
		require.NoError(t, err, row.Expr)
		assert.Equal(t, row.Parsed, s.String(), row.Expr)
		for _, e := range row.Evaluations {
			want, ok := map[string]Truth{"null": Null, "true": True, "false": False}[string(e.Value)]
			got, err := s.Eval(e.Properties)
			assert.Equal(t, ok, err == nil, "%s with %q: %v", row.Expr, e.Properties, err)
			assert.Equal(t, want, got, "%s with %q", row.Expr, e.Properties)
			assert.Equal(t, e.Match, s.Match(e.Properties), "%s with %q", row.Expr, e.Properties)
			evaluations++
		}
	}
	t.Logf("%d expressions, %d evaluations", len(cases), evaluations)
}

func TestSQLErrorsGivePositionAndCause(t *testing.T) {
	for expr, want := range map[string]string{
		"":                         "1: expected a property or a value, found the end",
		"a = '值' AND b != 1":       "15: unexpected character '!'; write <> or NOT",
		"a = 'x":                   "5: the string has no closing quote",
		"(a = 1":                   `7: expected ")", found the end`,
		"a IN (1)":                 `7: expected a string, found "1"`,
		"a = NULL":                 "5: NULL cannot be compared; write IS NULL or IS NOT NULL",
		"a BETWEEN 4 AND 2":        "11: the bounds of BETWEEN are in descending order",
		"-(a = 1) BETWEEN 1 AND 2": "2: <, <=, >, >= and BETWEEN take only numbers and properties",
	} {
		_, err := CompileSQL(expr)
		assert.EqualError(t, err, "filter syntax error: SQL expression at position "+want, expr)
	}
}

func TestSQLLimits(t *testing.T) {
	for _, nest := range []func(int) string{
		func(n int) string { return strings.Repeat("(", n) + "a = 1" + strings.Repeat(")", n) },
		func(n int) string { return strings.Repeat("NOT ", n) + "a" },
		func(n int) string { return "a = " + strings.Repeat("-", n) + "1" },
		func(n int) string { return "a = 1" + strings.Repeat(" = TRUE", n) },
		func(n int) string { return "a > 1" + strings.Repeat(" CONTAINS 'x'", n) },
	} {
		_, err := CompileSQL(nest(100))
		assert.NoError(t, err, nest(2))
		_, err = CompileSQL(nest(101))
		assert.ErrorContains(t, err, "nested more than 100 levels deep", nest(2))
	}
	longest := strings.Repeat("a =1 OR ", 2047) + "a = 1234"
	s, err := CompileSQL(longest)
	require.NoError(t, err, "a list is not nested")
	assert.True(t, s.Match(map[string]string{"a": "1234"}))
	_, err = CompileSQL(longest + "5")
	assert.ErrorContains(t, err, "16385 bytes, the limit is 16384")
}
