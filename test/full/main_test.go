package full_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestMain(m *testing.M) {
	testenv.Parallel(4) // some tests wait in real time
	testenv.Main(m)
}

// eachVariant runs f for every variant of a scenario in a long run, and otherwise only for the one named quick.
func eachVariant[T any](t *testing.T, quick string, variants map[string]T, f func(*testing.T, T)) {
	require.Contains(t, variants, quick)
	rig.EachInBubble(t, testenv.Size(map[string]T{quick: variants[quick]}, variants), f)
}
