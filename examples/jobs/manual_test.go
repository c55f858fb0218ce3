//go:build unix

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// manual returns the Go blocks of docs/jobs.md: its program, its test and the other snippets.
func manual(t *testing.T) (program, test string, snippets []string) {
	page, err := os.ReadFile("../../docs/jobs.md")
	require.NoError(t, err)
	var files []string
	for _, block := range regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(string(page), -1) {
		if strings.HasPrefix(block[1], "package main") {
			files = append(files, block[1])
		} else {
			snippets = append(snippets, block[1])
		}
	}
	require.Len(t, files, 2)
	return files[0], files[1], snippets
}

// paste does what a reader does. Statements go where their first comment says, and a function replaces the one of its name.
func paste(t *testing.T, program, snippet string) string {
	precedingLines := map[string]string{"// In main, after startJobs:": "defer relay.Close()\n", "// At the end of main:": "// serve HTTP here\n"}
	comment, _, _ := strings.Cut(snippet, "\n")
	line, inMain := precedingLines[comment]
	if inMain {
		require.Contains(t, program, line)
		return strings.Replace(program, line, line+snippet, 1)
	}
	for _, head := range regexp.MustCompile(`(?m)^func \w+\(`).FindAllString(snippet, -1) {
		program = regexp.MustCompile(`(?ms)^`+regexp.QuoteMeta(head)+`.*?^}\n`).ReplaceAllString(program, "")
	}
	return program + "\n" + snippet
}

// addImports adds the standard packages that an editor would.
func addImports(program string) string {
	for _, path := range []string{"errors", "fmt", "io", "net/http", "strconv"} {
		used := regexp.MustCompile(`\b` + filepath.Base(path) + `\.[A-Z]`).MatchString(program)
		missing := used && !strings.Contains(program, `"`+path+`"`)
		if missing {
			program = strings.Replace(program, "import (\n", "import (\n\t\""+path+"\"\n", 1)
		}
	}
	return program
}

// testManual runs tests with a program, and in a long run also the program itself.
func testManual(t *testing.T, program string, tests map[string]string) {
	dir := t.TempDir()
	write := func(name, content string) string {
		file := filepath.Join(dir, name)
		require.NoError(t, os.WriteFile(file, []byte(content), 0o600))
		return file
	}
	source := write("main.go", program)
	args := []string{"test", "-vet=off", "-v", source}
	for name, test := range tests {
		args = append(args, write(name, test))
	}
	out, err := exec.Command("go", args...).CombinedOutput()
	require.NoError(t, err, "%s", out)
	assert.Contains(t, string(out), "welcome ann@example.com")
	assert.NotContains(t, string(out), "WARN")
	if !long {
		return
	}
	p := start(t, dir, build(t, source))
	p.await(t, "welcome ann@example.com")
	require.NoError(t, p.Process.Signal(syscall.SIGTERM))
	for p.next() {
	}
	assert.NoError(t, p.Wait())
	assert.NotContains(t, strings.Join(p.log, "\n"), "WARN")
}

func TestProgramOfTheManualRunsItsJob(t *testing.T) {
	if !long {
		t.Skip("needs POCKETMQ_LONG=1")
	}
	program, test, _ := manual(t)
	testManual(t, program, map[string]string{"main_test.go": test})
}

func TestSnippetsOfTheManualWorkTogetherInItsProgram(t *testing.T) {
	t.Parallel()
	program, test, snippets := manual(t)
	for _, snippet := range snippets {
		program = paste(t, program, snippet)
	}
	ofSnippets, err := os.ReadFile("testdata/snippets_test.go")
	require.NoError(t, err)
	testManual(t, addImports(program), map[string]string{"main_test.go": test, "snippets_test.go": string(ofSnippets)})
}
