package recall

import (
	"encoding/base64"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// example is "v1 orders broker-a 1700000000001 a key?>".
const example = "djEgb3JkZXJzIGJyb2tlci1hIDE3MDAwMDAwMDAwMDEgYSBrZXk_Pg=="

func TestAHandleHasRocketMQsFormat(t *testing.T) {
	want := Handle{Topic: "orders", Broker: "broker-a", Due: 1700000000001, UniqKey: "a key?>"}
	assert.Equal(t, example, want.String())
	for _, s := range []string{example, strings.TrimRight(example, "=")} {
		got, err := Parse(s)
		require.NoError(t, err)
		assert.Equal(t, want, got)
	}
}

func TestParseRefusesMalformedHandles(t *testing.T) {
	for _, text := range []string{"", "v1 T b 1", "v2 T b 1 k", "v1 T b soon k"} {
		_, err := Parse(base64.URLEncoding.EncodeToString([]byte(text)))
		assert.ErrorIs(t, err, errMalformed, text)
	}
	_, err := Parse(example + "!")
	assert.ErrorIs(t, err, errMalformed)
}

func FuzzParseHandle(f *testing.F) {
	f.Add(example)
	f.Add(Handle{}.String())
	f.Fuzz(func(t *testing.T, s string) {
		h, err := Parse(s)
		if err != nil {
			return
		}
		again, err := Parse(h.String())
		require.NoError(t, err)
		assert.Equal(t, h, again)
	})
}
