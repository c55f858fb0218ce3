package keyindex

import (
	"math/rand/v2"
	"slices"
	"testing"
	"unicode/utf16"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/rocketmq/javahash"
)

// The rows were made by RocketMQ's IndexFile.indexKeyHashMethod.
func TestKeyHashIsRocketMQs(t *testing.T) {
	for _, row := range []struct {
		topic, key string
		hash       uint32
	}{
		{"T", "k1", 2539445},
		{"TopicTest", "k1", 2746024},
		{"TopicTest", "0A010203123418B4AAC20123456789AB", 893093879},
		{"", "", 35},
		{"T", "polygenelubricants", 1620724593},
		{"T", "Aa", 2538191},
		{"T", "BB", 2538191},
		{"T", "订单😀", 770612379},
	} {
		assert.Equal(t, row.hash, KeyHash(TopicHash(row.topic), row.key), "%s#%s", row.topic, row.key)
	}
	for text, hash := range map[string]uint32{"": 0, "#": 35, "polygenelubricants": 0, "DESIGNING WORKHOUSES": 0} {
		assert.Equal(t, hash, KeyHash(0, text), text)
	}
}

func TestKeyHashContinuesFromAnyPrefix(t *testing.T) {
	rng := newSeed(t)
	letters := []rune("abcdefgh0123456789-_é订😀\u0000\uffff")
	for range 2000 {
		text := make([]rune, rng.IntN(40))
		for i := range text {
			text[i] = letters[rng.IntN(len(letters))]
		}
		cut := rng.IntN(len(text) + 1)
		a, b := string(text[:cut]), string(text[cut:])
		var want uint32
		for _, unit := range utf16.Encode(text) {
			want = 31*want + uint32(unit)
		}
		require.Equal(t, want, javahash.Extend(javahash.Extend(0, a), b), "%q and %q", a, b)
	}
	assert.Equal(t, javahash.Extend(0, "abcd\ufffde"), javahash.Extend(0, "abcd\xffe"), "no UTF-8")
}

func TestSortByHashKeepsTheOrderOfEqualHashes(t *testing.T) {
	rng := newSeed(t)
	for _, n := range []int{0, 1, 2, 340, 5000} {
		for _, distinct := range []uint32{3, 1 << 12, 1<<31 - 1} {
			entries := make([]Entry, n)
			for i := range entries {
				entries[i] = Entry{Hash: rng.Uint32N(distinct), Position: uint32(i), Time: rand.Uint32()}
			}
			want := slices.Clone(entries)
			slices.SortStableFunc(want, func(a, b Entry) int { return int(int64(a.Hash) - int64(b.Hash)) })
			assert.Equal(t, want, sortByHash(entries, make([]Entry, n)))
		}
	}
}
