//go:build unix

package testenv

import (
	"flag"
	"os"
	"os/exec"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

var stall = flag.String("stall", "", "what holds up the clock of TestStallingChild")

// TestStallingChild is the process that TestOnlyASpinTriggersTheWatchdog starts.
func TestStallingChild(t *testing.T) {
	if *stall == "" {
		t.Skip("needs -stall")
	}
	spinLimit = 150 * time.Millisecond
	Histories(t, []uint64{7}, func(t *testing.T, _ *Run) {
		if *stall == "spin" {
			go spinForever()
		} else { // like a process that a loaded machine does not run
			assert.NoError(t, exec.Command("sleep", "1").Run())
		}
		time.Sleep(time.Minute)
	})
}

func spinForever() {
	for {
		runtime.Gosched()
	}
}

func TestOnlyASpinTriggersTheWatchdog(t *testing.T) {
	run := func(stall string) (string, error) {
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestStallingChild$", "-stall="+stall)
		child.Env = append(os.Environ(), failuresVariable+"="+t.TempDir())
		output, err := child.CombinedOutput()
		return string(output), err
	}
	output, err := run("spin")
	assert.Error(t, err)
	assert.Regexp(t, `(?s)a goroutine spins.*seed 7 .*spinForever`, output)
	output, err = run("wait")
	assert.NoError(t, err, output)
}
