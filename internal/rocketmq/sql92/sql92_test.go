package sql92

import (
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/message"
)

func TestTrailingTextIsReported(t *testing.T) {
	for src, want := range map[string]string{
		"a LIKE 'x'": "position 3", "a = 007": "position 6", "a = 1)": "position 6", "a - 1 = 0": "position 3",
		"a = 1 ": "", "a = 1 -- c": "", "a = 1 /* c */": "",
	} {
		e, err := Compile(src)
		require.NoError(t, err, src)
		if want == "" {
			assert.NoError(t, e.Trailing(), src)
		} else {
			assert.ErrorContains(t, e.Trailing(), want, src)
		}
	}
}

func TestMatchDoesNotAllocate(t *testing.T) {
	e, err := Compile("a > 1 AND b < 2.5 AND c IN ('x', 'y') AND d = TRUE")
	require.NoError(t, err)
	for a, want := range map[string]bool{"2": true, "1": false, "text": false} {
		properties := []byte(message.EncodeProperties(map[string]string{"a": a, "b": "1.5", "c": "y", "d": "true"}))
		assert.Equal(t, want, e.Match(properties))
		assert.Zero(t, testing.AllocsPerRun(100, func() { e.Match(properties) }))
	}
}

// An expression compiles or fails with a position. It evaluates alike on encoded and
// decoded properties, and NOT inverts it.
func FuzzExpression(f *testing.F) {
	for _, src := range []string{
		"a = 5 AND NOT (b <> 'it''s') OR c IS NOT NULL", "a NOT BETWEEN -1.5E3 AND +9L", "a > b = TRUE -- c\n",
		"b NOT IN ('x', 'y') /* c */", "b CONTAINS 'x' OR b STARTSWITH 'x' OR b NOT ENDSWITH 'x'",
		"c OR d OR e OR f OR g OR h OR i OR j OR a = 5", "c IS NULL", "a <= 3000000000", "(a",
	} {
		f.Add(src, "a\x014\x02b\x01x\x02c\x01\x02\x01v\x02a\x015")
	}
	f.Fuzz(func(t *testing.T, src, encoded string) {
		e, err := Compile(src)
		if err != nil {
			if len(src) <= MaxLength {
				require.ErrorContains(t, err, "at position")
			}
			return
		}
		require.LessOrEqual(t, len(e.String()), 10*len(src))
		properties := message.DecodeProperties(encoded)
		got := e.Eval(properties).Kind
		inverse, ok := map[Kind]Kind{Null: Null, True: False, False: True, kindError: kindError}[got]
		require.True(t, ok, "kind %d", got)
		require.Equal(t, got == True, e.Match([]byte(encoded)))
		if e.Trailing() == nil && len(src) < MaxDepth && !strings.Contains(src, "--") {
			not, err := Compile("NOT (" + src + ")")
			require.NoError(t, err)
			require.Equal(t, inverse, not.Eval(properties).Kind)
		}
	})
}

func TestIntegersParseAsInStrconv(t *testing.T) {
	for _, s := range []string{"", "-", "+", "-0", "+-1", "007", "1_0", "1/", "1:", "9223372036854775807", "9223372036854775808",
		"-9223372036854775808", "-9223372036854775809", "18446744073709551617"} {
		want, err := strconv.ParseInt(s, 10, 64)
		if got, ok := parseInt([]byte(s)); assert.Equal(t, err == nil, ok, s) && ok {
			assert.Equal(t, want, got)
		}
	}
}
