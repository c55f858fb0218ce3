package replication_test

import (
	"testing"

	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
)

func TestMain(m *testing.M) {
	testenv.Parallel(4) // some tests wait in real time
	testenv.Main(m)
}
