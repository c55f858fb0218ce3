package mqtest_test

import (
	"testing"

	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
)

func TestMain(m *testing.M) {
	testenv.Parallel(8) // the suites of the transports wait in real time
	testenv.Main(m)
}
