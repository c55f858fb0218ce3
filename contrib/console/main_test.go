package console_test

import (
	"testing"

	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
)

func TestMain(m *testing.M) { testenv.Main(m) }
