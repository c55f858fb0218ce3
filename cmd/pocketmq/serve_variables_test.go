package main

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/cli"
	"github.com/pocketmq/pocketmq/internal/cli/command"
)

// runWithVars runs a command that ends by itself. vars is a list of NAME=VALUE.
func runWithVars(ctx context.Context, vars string, args ...string) (code int, output string) {
	var out strings.Builder
	env := &command.Env{In: strings.NewReader(""), Out: &out, Err: &out, Vars: map[string]string{}}
	for _, entry := range strings.Fields(vars) {
		name, value, _ := strings.Cut(entry, "=")
		env.Vars[name] = value
	}
	return cli.Run(ctx, env, args), out.String()
}

func TestVariablesAreTheDefaultsOfStrictAndChaos(t *testing.T) {
	t.Parallel()
	nameServer := filepath.Join(t.TempDir(), "namesrv.conf")
	require.NoError(t, os.WriteFile(nameServer, []byte("listenPort=9876\n"), 0o600))
	const strict, chaos = "pocketmq.strict=true", "add -chaos 7"
	for _, c := range []struct {
		vars, flags, has, lacks string
		code                    int
	}{
		{vars: "POCKETMQ_STRICT=1", has: strict},
		{vars: "POCKETMQ_STRICT=false", lacks: strict},
		{vars: "POCKETMQ_STRICT= POCKETMQ_CHAOS=", lacks: strict},
		{vars: "POCKETMQ_STRICT=true", flags: "-strict=false", lacks: strict},
		{vars: "POCKETMQ_STRICT=yes", has: "POCKETMQ_STRICT=yes: want true, false, 1 or 0", code: command.ExitUsage},
		{vars: "POCKETMQ_CHAOS=7", has: chaos},
		{vars: "POCKETMQ_CHAOS=7", flags: "-chaos off -dir data", lacks: chaos},
		{vars: "POCKETMQ_CHAOS=7", flags: "-dir data", has: "POCKETMQ_CHAOS=7 sets -chaos", code: command.ExitUsage},
		{vars: "POCKETMQ_CHAOS=sometimes", has: "POCKETMQ_CHAOS", code: command.ExitUsage},
		{vars: "POCKETMQ_STRICT=1 POCKETMQ_CHAOS=7", flags: "-c " + nameServer, has: "listenPort=9876"},
	} {
		code, output := runWithVars(t.Context(), c.vars, append([]string{"serve", "-print-config"}, strings.Fields(c.flags)...)...)
		assert.Equal(t, c.code, code, "%+v: %s", c, output)
		assert.Contains(t, output, c.has, "%+v", c)
		if c.lacks != "" {
			assert.NotContains(t, output, c.lacks, "%+v", c)
		}
	}
}
