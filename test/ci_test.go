package pocketmq_test

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// go test passes when a pattern selects nothing, so a renamed or moved test would drop
// out of CI unnoticed. In .ci/, a command with a pattern names its packages as ./dir.
func TestCIPatternsMatchTests(t *testing.T) {
	repo := os.DirFS("..")
	declared := declaredTests(t, repo)
	patternFlag := regexp.MustCompile(`\s-(?:test\.)?(run|skip|bench)[ =]['"]?([^\s'"]+)`)
	scripts, err := fs.Glob(repo, ".ci/*")
	require.NoError(t, err)
	checked := 0
	for _, script := range scripts {
		text, err := fs.ReadFile(repo, script)
		require.NoError(t, err)
		for line := range strings.Lines(strings.ReplaceAll(string(text), "\\\n", " ")) {
			if line = strings.TrimSpace(line); strings.HasPrefix(line, "#") {
				continue
			}
			for _, m := range patternFlag.FindAllStringSubmatch(line, -1) {
				kind, pattern := m[1], m[2]
				if pattern == "^$" || regexp.MustCompile(`\$\w`).MatchString(pattern) { // no test, or a variable
					continue
				}
				matches := func(pattern, pkg string) bool {
					re := regexp.MustCompile(pattern)
					return slices.ContainsFunc(declared[pkg], func(name string) bool {
						return strings.HasPrefix(name, "Benchmark") == (kind == "bench") && re.MatchString(name)
					})
				}
				pkgs := slices.DeleteFunc(strings.Fields(patternFlag.ReplaceAllString(line, " ")), func(w string) bool { return w != "." && !strings.HasPrefix(w, "./") })
				for _, pkg := range pkgs {
					assert.True(t, matches(pattern, pkg), "%s: -%s %s matches nothing in %s", script, kind, pattern, pkg)
				}
				for _, alt := range alternatives(pattern) {
					found := slices.ContainsFunc(pkgs, func(pkg string) bool { return matches(alt, pkg) })
					assert.True(t, found, "%s: -%s %s matches nothing in %v", script, kind, alt, pkgs)
					checked++
				}
			}
		}
	}
	assert.Positive(t, checked)
}

// declaredTests maps "./dir" and "./..." to the test functions of the main module and of bench,
// whatever their build tags.
func declaredTests(t *testing.T, repo fs.FS) map[string][]string {
	declared := map[string][]string{}
	function := regexp.MustCompile(`(?m)^func ((?:Test|Benchmark|Fuzz|Example)\w*)\(`)
	require.NoError(t, fs.WalkDir(repo, ".", func(name string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && name != "." && name != "bench" {
			if _, err := fs.Stat(repo, name+"/go.mod"); err == nil || d.Name()[0] == '.' {
				return fs.SkipDir
			}
		}
		if err != nil || !strings.HasSuffix(name, "_test.go") {
			return err
		}
		text, err := fs.ReadFile(repo, name)
		for _, m := range function.FindAllStringSubmatch(string(text), -1) {
			for _, pkg := range []string{strings.TrimSuffix("./"+path.Dir(name), "/."), "./..."} {
				declared[pkg] = append(declared[pkg], m[1])
			}
		}
		return err
	}))
	return declared
}

// alternatives expands a(b|c)|d to ab, ac and d.
func alternatives(pattern string) (all []string) {
	head, tail, ok := strings.Cut(pattern, ")")
	if !ok {
		return strings.Split(pattern, "|")
	}
	open := strings.LastIndex(head, "(")
	for alt := range strings.SplitSeq(head[open+1:], "|") {
		all = append(all, alternatives(head[:open]+alt+tail)...)
	}
	return all
}
