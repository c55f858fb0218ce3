package architecture_test

import (
	"go/ast"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestTheMainFilesOpenWithTheirTypes(t *testing.T) {
	first := make(map[string]string) // by file
	for _, f := range libraryFiles(t) {
		if f.pkg != "." || len(f.ast.Decls) < 2 {
			continue
		}
		if afterImports, ok := f.ast.Decls[1].(*ast.GenDecl); ok && afterImports.Tok == token.TYPE {
			first[f.path] = afterImports.Specs[0].(*ast.TypeSpec).Name.Name
		}
	}
	assert.Subset(t, first, map[string]string{"broker.go": "Broker", "namesrv.go": "NameServer", "producer.go": "Producer", "consumer.go": "Consumer"})
}

func TestInternalHasAtMost16Entries(t *testing.T) {
	entries, err := os.ReadDir("internal")
	require.NoError(t, err)
	assert.LessOrEqual(t, len(entries), 16, "put the new package into an existing directory")
}

func TestTheDesignDrawsEveryDirectory(t *testing.T) {
	design, err := os.ReadFile("DESIGN.md")
	require.NoError(t, err)
	diagram := strings.Fields(strings.Split(string(design), "```")[1])
	assert.Subset(t, diagram, slices.Concat(layers...))
}

func TestAPackageWithoutTestsNamesThem(t *testing.T) {
	testFiles := regexp.MustCompile(`\btest/[\w*/]+_test\.go`)
	for _, f := range libraryFiles(t) {
		if f.ast.Doc == nil || !within(f.pkg, "internal/broker", "internal/client", "internal/namesrv", "internal/cluster/controller") {
			continue
		}
		patterns := testFiles.FindAllString(f.ast.Doc.Text(), -1)
		if len(patterns) == 0 {
			patterns = []string{f.pkg + "/*_test.go"}
		}
		for _, pattern := range patterns {
			files, err := filepath.Glob(pattern)
			require.NoError(t, err)
			assert.NotEmpty(t, files, "%s: no file matches %s: name the package's tests in its comment", f.path, pattern)
		}
	}
}

// Package x_test is built against x with its internal tests, and so is every package between them.
func TestNoTestCompilesTheLibraryAgain(t *testing.T) {
	hasInternalTests := make(map[string]bool)
	for _, f := range sources(t) {
		if f.test && !strings.HasSuffix(f.ast.Name.Name, "_test") {
			hasInternalTests[f.pkg] = true
		}
	}
	for _, f := range sources(t) {
		belowRoot := rowOf(layers, entryOf(t, f.pkg)) > rowOf(layers, ".")
		if belowRoot && hasInternalTests[f.pkg] && f.pkg != "remoting" { // only the root imports remoting
			assert.NotContains(t, f.imports, modulePath, "%s: move this file to the directory test", f.path)
		}
	}
}

func TestTheReadingOrderNamesExistingFunctions(t *testing.T) {
	design, err := os.ReadFile("DESIGN.md")
	require.NoError(t, err)
	steps := regexp.MustCompile("(?m)^\\| `(\\S+\\.go)` \\| `(\\w+)` ").FindAllStringSubmatch(string(design), -1)
	require.NotEmpty(t, steps)
	for _, step := range steps {
		code, err := os.ReadFile(step[1])
		require.NoError(t, err)
		assert.True(t, regexp.MustCompile(`\nfunc (\(.*\) )?`+step[2]+`\(`).Match(code), "%s has no function %s", step[1], step[2])
	}
}
