package testenv

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var ending = flag.String("ending", "", "how seed 8 of TestChild ends")

// TestChild is the process that TestOnlyAFailedRunKeepsItsRecord starts.
func TestChild(t *testing.T) {
	if *ending == "" {
		t.Skip("needs -ending")
	}
	Histories(t, Seeds(7, 3), func(t *testing.T, run *Run) {
		run.Op("kill member %d", run.Seed)
		run.Logger().Debug("broker killed")
		switch {
		case run.Seed != 8:
		case *ending == "failure":
			t.Fail()
		case *ending == "leak":
			go func() { select {} }()
		case *ending == "crash":
			os.Exit(3)
		}
	})
}

func TestOnlyAFailedRunKeepsItsRecord(t *testing.T) {
	for _, ending := range []string{"success", "failure", "leak", "crash"} {
		t.Run(ending, func(t *testing.T) {
			dir := t.TempDir()
			child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestChild$", "-test.parallel=1", "-ending="+ending)
			child.Env = append(os.Environ(), failuresVariable+"="+dir, "POCKETMQ_LONG=", "POCKETMQ_SEED=", "POCKETMQ_SEEDS=")
			output, err := child.CombinedOutput()
			require.Equal(t, ending == "success", err == nil, "%s", output)
			files, err := filepath.Glob(filepath.Join(dir, "*"))
			require.NoError(t, err)
			if ending == "success" {
				assert.Empty(t, files)
				return
			}
			require.Len(t, files, 1)
			record, err := os.ReadFile(files[0])
			require.NoError(t, err)
			replay := `replay: POCKETMQ_SEED=8 go test (\S+ )?\./internal/testutil/testenv -run '\^TestChild\$/\^8\$' -count=20 -failfast '-ending=` + ending + `'\n`
			assert.Regexp(t, `^test: TestChild/8\nseed: 8\n`+replay+`op \S+ kill member 8\n.*msg="broker killed"\n$`, string(record))
			if ending != "crash" {
				assert.Contains(t, string(output), files[0])
				assert.Regexp(t, replay, string(output))
			}
		})
	}
}

func TestTheEnvironmentSelectsTheSeeds(t *testing.T) {
	set := func(seed, seeds string) {
		t.Setenv("POCKETMQ_SEED", seed)
		t.Setenv("POCKETMQ_SEEDS", seeds)
	}
	set("", "")
	assert.Equal(t, []uint64{1, 2}, Seeds(1, 2))
	assert.NotEqual(t, Seeds(Random, 1), Seeds(Random, 1))
	set("", "3")
	assert.Equal(t, []uint64{1, 2, 3}, Seeds(1, 2))
	set("40", "")
	assert.Equal(t, []uint64{40}, Seeds(1, 2))
	assert.EqualValues(t, 40, Seed(t))
	set("40", "2")
	assert.Equal(t, []uint64{40, 41}, Seeds(Random, 5))
	for _, bad := range [][2]string{{"x", ""}, {"", "-1"}, {"", "0"}} {
		set(bad[0], bad[1])
		assert.Panics(t, func() { Seeds(1, 2) }, "%q", bad)
	}
}
