package main

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

func TestTotalsContinueAfterARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		require.NoError(t, run(t.Context(), &out))
		require.Equal(t, `started with 0 customers
  customer-1 total  1500 cents, payments 2
  customer-2 total   500 cents, payments 1
started with 2 customers
  customer-1 total  1500 cents, payments 2
  customer-2 total   750 cents, payments 2
  customer-3 total   999 cents, payments 1
`, out.String())
	})
}
