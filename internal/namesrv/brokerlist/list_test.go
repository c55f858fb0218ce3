package brokerlist

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestTheOrderOfMergesDoesNotMatter(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	random := func() List {
		e := Entry{State: State{Version: rng.Int64N(3), Removed: rng.IntN(2) == 0}}
		for range rng.IntN(2 * maxApplied) {
			e.Changes, e.Applied = append(e.Changes, Change{ID: rng.Int64N(300)}), append(e.Applied, rng.Int64N(300))
		}
		return List{}.Merge(List{"a": e})
	}
	encode := func(l List) string {
		data, err := l.Encode()
		require.NoError(t, err)
		return string(data)
	}
	for range 200 {
		a, b, c := random(), random(), random()
		require.Equal(t, encode(a.Merge(b).Merge(c)), encode(c.Merge(b.Merge(a)).Merge(b)))
	}
}

func TestAChangeMayArriveAfterALaterOneWasApplied(t *testing.T) {
	l := List{"a": {Applied: []int64{2}}}.Merge(List{"a": {Changes: []Change{{ID: 2}, {ID: 1}}}})
	assert.Equal(t, []Change{{ID: 1}}, l["a"].Changes)
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte(`{"a":{"version":1,"changes":[{"id":1,"code":215,"body":{"Topic":"T"}}],"applied":[3,2]}}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		l, _ := Decode(data)
		for _, e := range l {
			for _, c := range e.Changes {
				if q, err := c.Request(); err == nil {
					assert.Equal(t, c.Code, q.Info().Code)
				}
			}
		}
	})
}
