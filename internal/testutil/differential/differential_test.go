package differential

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var update = flag.Bool("update", false, "rewrite the section of docs/compatibility.md")

func TestManualShowsTheListAndTheCounts(t *testing.T) {
	if *update {
		require.NoError(t, updateManual())
	}
	got, want, err := manual()
	require.NoError(t, err)
	assert.Equal(t, want, got, "run: go test ./internal/testutil/differential -update")
}

const listed = `difference Refusal
reason Another code.
modes default
scenario remoting/b
	- 2 pull => 1
	+ 2 pull => 29
`

// repository changes to a new one with two recordings and this list.
func repository(t *testing.T, list string) {
	t.Chdir(t.TempDir())
	require.NoError(t, os.MkdirAll(dataDir, 0o700))
	require.NoError(t, os.MkdirAll(filepath.Dir(manualFile), 0o700))
	require.NoError(t, write(manualFile, sectionBegin+sectionEnd))
	require.NoError(t, write(listFile, list))
	require.NoError(t, Record(Remoting, outcomes("1")))
}

func outcomes(code string) Outcomes {
	return Outcomes{"a": {"send => 0"}, "b": {"send => 0", "pull => " + code}}
}

func inModes(byDefault, strict Outcomes) map[Mode]Outcomes {
	return map[Mode]Outcomes{Default: byDefault, Strict: strict}
}

func TestCheckAcceptsExactlyTheListedDifferences(t *testing.T) {
	same, other := outcomes("1"), outcomes("29")
	repository(t, listed)
	require.NoError(t, Check(Remoting, inModes(other, same)))
	for name, c := range map[string]struct {
		list string
		ours map[Mode]Outcomes
		want string
	}{
		"unlisted":        {"", inModes(other, same), "default mode: this difference is not listed"},
		"in another mode": {listed, inModes(other, other), "strict mode: this difference is not listed"},
		"gone":            {listed, inModes(same, same), "is gone"},
		"changed":         {listed, inModes(outcomes("13"), same), "+ 2 pull => 13"},
		"listed twice":    {listed + listed, inModes(other, same), "listed twice"},
		"shorter":         {"", inModes(Outcomes{"a": same["a"], "b": same["a"]}, same), "- 2 pull => 1"},
		"no recording":    {"", inModes(Outcomes{"a": same["a"], "b": same["b"], "c": {"x"}}, same), "c has no recording"},
		"no scenario":     {"", inModes(same, Outcomes{"a": same["a"]}), "b has no scenario"},
		"no reason":       {strings.Replace(listed, "Another code.", "", 1), inModes(other, same), "needs a reason"},
		"not pinned":      {listed + "scenario remoting/a\n", inModes(other, same), "numbered lines"},
		"half a pin":      {listed + "\t- 1 send => 0\n", inModes(other, same), "not a pair"},
		"excluded mode":   {listed + "scenario remoting/a strict\n", inModes(other, same), "must be among [default]"},
	} {
		t.Run(name, func(t *testing.T) {
			repository(t, c.list)
			assert.ErrorContains(t, Check(Remoting, c.ours), c.want)
		})
	}
}

func TestUpdateFillsInClaimsAndLeavesTheRestAsFaults(t *testing.T) {
	const grpc = "scenario grpc/x\n\t- 1 a\n\t+ 1 \n"
	repository(t, "difference Refusal\nreason Another code.\nmodes default\nscenario remoting/*\n"+grpc)
	ours := inModes(outcomes("29"), outcomes("13"))
	require.NoError(t, Update(Remoting, ours))
	text, err := read(listFile)
	require.NoError(t, err)
	assert.Equal(t, lines(strings.Replace(listed, "scenario", grpc+"scenario", 1)+
		"difference fault\nreason \nmodes default strict\nscenario remoting/b strict\n\t- 2 pull => 1\n\t+ 2 pull => 13\n"), lines(text))
	assert.ErrorContains(t, Check(Remoting, ours), `"fault" needs a reason`)
	page, err := read(manualFile)
	require.NoError(t, err)
	assert.Contains(t, page, "| remoting | default | 2 | 1 | 1 | 0 |\n| remoting | strict | 2 | 1 | 0 | 1 |\n")

	ours[Strict] = outcomes("1")
	require.NoError(t, Update(Remoting, ours))
	assert.NoError(t, Check(Remoting, ours))
}

func TestCheckRecordingReportsAChangeAtApache(t *testing.T) {
	repository(t, "")
	assert.NoError(t, CheckRecording(Remoting, outcomes("1")))
	assert.ErrorContains(t, CheckRecording(Remoting, outcomes("2")), "\t  1 send => 0\n\t- 2 pull => 1\n\t+ 2 pull => 2\n")
}
