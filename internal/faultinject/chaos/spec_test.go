package chaos

import (
	"math/bits"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/protocol"
)

func TestParseNormalizesASetting(t *testing.T) {
	for text, want := range map[string]string{
		"off": "off", "0": "0", " 7 ": "7", "7:busy, duplicate": "7:duplicate,busy", "7:-restart,-busy": "7:-busy,-restart",
	} {
		s, err := Parse(text)
		require.NoError(t, err)
		assert.Equal(t, want, s.String())
	}
	s, err := Parse("random:busy")
	require.NoError(t, err)
	assert.Regexp(t, `^\d+:busy$`, s.String())
}

func TestParseNamesTheMistake(t *testing.T) {
	for text, want := range map[string]string{
		"": "the seed must", "-1": "the seed must", "duplicate": "7:duplicate", "off:busy": "the seed must", "7:": `unknown kind ""`,
		"7:dup": `unknown kind "dup"; use duplicate, busy`, "7:busy,-restart": "both selects and excludes",
		"7:-duplicate,-busy,-lost-response,-slow-queue,-rebalance,-early-check,-disconnect,-restart": "use off",
	} {
		_, err := Parse(text)
		assert.ErrorIs(t, err, protocol.ErrInvalidConfig, text)
		assert.ErrorContains(t, err, want)
	}
}

func FuzzParse(f *testing.F) {
	f.Add("7:busy,restart")
	f.Add("random:-duplicate")
	f.Fuzz(func(t *testing.T, text string) {
		if s, err := Parse(text); err == nil {
			again, err := Parse(s.String())
			require.NoError(t, err)
			assert.Equal(t, s, again)
		}
	})
}

func TestEachRangeHasEachFaultOnceAndExcludingOneMovesNoOther(t *testing.T) {
	for seed := range uint64(100) {
		for n := 1; n <= lastNumber; {
			first, last := rangeOf(n)
			fewer, count := Spec{seed: seed, kinds: allKinds &^ busy}.plan("orders", n), 0
			for number, k := range (Spec{seed: seed, kinds: allKinds}).plan("orders", n) {
				require.True(t, first <= number && number <= last)
				require.LessOrEqual(t, bits.OnesCount8(uint8(k&sendFailure)), 1)
				require.Equal(t, k&^busy, fewer[number])
				count += bits.OnesCount8(uint8(k))
			}
			if first == 1 && seed%5 == 0 {
				require.Equal(t, 3, count, "none that repeats a message")
			} else {
				require.Equal(t, 6, count, "all but the early check and one of the two outages")
			}
			n = last + 1
		}
	}
}
