package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/pocketmq/pocketmq/examples/exercises/internal/judge"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
)

func TestMain(m *testing.M) { testenv.Main(m) }

func TestEachSolutionPasses(t *testing.T) {
	for _, name := range []string{"allocate", "pick", "charge", "check", "route"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var out strings.Builder
			code := judge.Run(t, "x", solutions(), []string{name, "-lang", "en", "-seeds", testenv.Size("2", "200")}, &out)
			assert.Zero(t, code)
			assert.Contains(t, out.String(), "PASS")
			t.Log(out.String())
		})
	}
}
