package pocketmq_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

func TestDocsNameTestsThatExist(t *testing.T) {
	pages := markdownPages(t)
	t.Chdir("..")
	declared := map[string]bool{}
	function := regexp.MustCompile(`(?m)^func ((?:Test|Benchmark|Fuzz)\w+)\(`)
	require.NoError(t, filepath.WalkDir(".", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, "_test.go") {
			return err
		}
		text, err := os.ReadFile(path)
		for _, m := range function.FindAllStringSubmatch(string(text), -1) {
			declared[m[1]] = true
		}
		return err
	}))
	for page, text := range pages {
		named := regexp.MustCompile("`((?:Test|Benchmark|Fuzz)\\w+)`").FindAllStringSubmatch(text, -1)
		switch page {
		case "docs/performance.md", "docs/internals/storage.md", "docs/internals/failover-safety.md":
			require.NotEmpty(t, named, page)
		}
		for _, m := range named {
			assert.True(t, declared[m[1]], "%s names %s", page, m[1])
		}
	}
}

// goNames are the exported names of the repository: package -> name -> the file
// that declares it. Fields and methods are there as Type.Member; the name of an
// alias stands for that of its type.
func goNames(t *testing.T) map[string]map[string]string {
	t.Helper()
	all := make(map[string]map[string]string)
	aliases := make(map[string]string) // of the root: MessageQueue -> message.Queue
	for _, f := range sources(t) {
		pkg := f.ast.Name.Name
		names := all[pkg]
		if names == nil {
			names = make(map[string]string)
			all[pkg] = names
		}
		add := func(parts ...string) { names[strings.Join(parts, ".")] = f.path }
		members := func(owner string, list *ast.FieldList) {
			for _, field := range list.List {
				for _, id := range field.Names {
					add(owner, id.Name)
				}
			}
		}
		for _, d := range f.ast.Decls {
			switch d := d.(type) {
			case *ast.FuncDecl:
				if d.Recv == nil {
					add(d.Name.Name)
					continue
				}
				recv := d.Recv.List[0].Type
				if star, ok := recv.(*ast.StarExpr); ok {
					recv = star.X
				}
				if id, ok := recv.(*ast.Ident); ok {
					add(id.Name, d.Name.Name)
				}
			case *ast.GenDecl:
				for _, spec := range d.Specs {
					switch spec := spec.(type) {
					case *ast.ValueSpec:
						for _, id := range spec.Names {
							add(id.Name)
						}
					case *ast.TypeSpec:
						add(spec.Name.Name)
						switch typ := spec.Type.(type) {
						case *ast.StructType:
							members(spec.Name.Name, typ.Fields)
						case *ast.InterfaceType:
							members(spec.Name.Name, typ.Methods)
						case *ast.SelectorExpr:
							if x, ok := typ.X.(*ast.Ident); ok && spec.Assign.IsValid() {
								aliases[spec.Name.Name] = x.Name + "." + typ.Sel.Name
							}
						}
					}
				}
			}
		}
	}
	for alias, of := range aliases {
		pkg, name, _ := strings.Cut(of, ".")
		for member, file := range all[pkg] {
			if rest, ok := strings.CutPrefix(member, name+"."); ok {
				all["pocketmq"][alias+"."+rest] = file
			}
		}
	}
	return all
}

// declaredIn returns the file that declares a name as pages write it: of the root,
// or with its package before it; "" for none.
func declaredIn(all map[string]map[string]string, name string) string {
	if file := all["pocketmq"][name]; file != "" {
		return file
	}
	pkg, rest, _ := strings.Cut(name, ".")
	return all[pkg][rest]
}

var (
	quotedWord = regexp.MustCompile("`([^`\n]+)`")
	goName     = regexp.MustCompile(`^(?:[a-z]+\.)?[A-Z]\w*(?:\.[A-Z]\w*)*$`)
	filePath   = regexp.MustCompile(`^[\w./-]+\.(?:go|md)$|^[\w.-]+(?:/[\w.-]+)+/?$`)
	testName   = regexp.MustCompile(`^(?:Test|Benchmark|Fuzz)[A-Z]`)
)

func TestDocsNameWhatExists(t *testing.T) {
	pages := markdownPages(t)
	t.Chdir("..")
	all := goNames(t)
	anywhere := make(map[string]bool) // fields and methods by their bare names
	for _, names := range all {
		for name := range names {
			anywhere[name[strings.LastIndex(name, ".")+1:]] = true
		}
	}
	foreign := regexp.MustCompile(`^(?:errors\.|tls\.|testing/)|^[A-Z_]+$`) // standard library and wire names
	runtimePath := regexp.MustCompile(`^(?:commitlog|config|DIR|test/testdata)/`)
	for page, text := range pages {
		// The interop pages name the APIs of other clients.
		if !strings.HasPrefix(page, "README.") && !strings.HasPrefix(page, "docs/") || strings.HasPrefix(page, "docs/interop") {
			continue
		}
		qualified := page == "docs/concepts.md" || page == "docs/glossary.md"
		for _, m := range quotedWord.FindAllStringSubmatch(text, -1) {
			switch word := strings.TrimSuffix(m[1], "()"); {
			case testName.MatchString(word) || foreign.MatchString(word) || runtimePath.MatchString(word):
			case filePath.MatchString(word):
				_, err := os.Stat(word)
				assert.NoError(t, err, "%s names %s", page, word)
			case goName.MatchString(word):
				assert.True(t, declaredIn(all, word) != "" || !qualified && anywhere[word], "%s names %s, which does not exist", page, word)
			}
		}
	}
	rows := regexp.MustCompile("(?m)^\\|[^|\n]+\\|([^|\n]+)\\|([^|\n]+)\\| `([^`\n]+)` \\|$").FindAllStringSubmatch(pages["docs/glossary.md"], -1)
	assert.Greater(t, len(rows), 60)
	for _, row := range rows {
		assert.NotEmpty(t, strings.TrimSpace(row[1]), "the meaning of %s", row[3])
		assert.NotEmpty(t, strings.TrimSpace(row[2]), "the Chinese for %s", row[3])
		assert.NotEmpty(t, declaredIn(all, row[3]), "the declaration of %s", row[3])
	}
}

func TestDocsGiveEveryDefaultTiming(t *testing.T) {
	page := markdownPages(t)["docs/configuration.md"]
	for field, value := range reflect.ValueOf(pocketmq.DefaultTimings()).Fields() {
		want, ok := value.Interface().(time.Duration)
		if !ok {
			continue
		}
		row := regexp.MustCompile("`" + field.Name + "` \\| (\\d+) (m?s) \\|").FindStringSubmatch(page)
		require.NotNil(t, row, field.Name)
		got, err := time.ParseDuration(row[1] + row[2])
		require.NoError(t, err)
		assert.Equal(t, want, got, field.Name)
	}
}

func TestDocsTroubleshootingIsTested(t *testing.T) {
	page, err := os.ReadFile(troublePage)
	require.NoError(t, err)
	lines := make(map[string][]string) // of each test, by the entry that it reproduces
	for _, name := range []string{"docs_troubleshooting_test.go", "docs_troubleshooting_embedded_test.go", "../examples/jobs/troubleshooting_test.go"} {
		source, err := os.ReadFile(name)
		require.NoError(t, err)
		file, err := parser.ParseFile(token.NewFileSet(), name, source, 0)
		require.NoError(t, err)
		for _, d := range file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && strings.HasPrefix(f.Name.Name, "TestTrouble") {
				text := string(source[f.Pos()-file.FileStart : f.End()-file.FileStart])
				entry := regexp.MustCompile(`(?:inTrouble\(t, |title = )"(.+)"`).FindStringSubmatch(text)
				require.NotNil(t, entry, "%s names its entry", f.Name.Name)
				for line := range strings.Lines(text) {
					lines[entry[1]] = append(lines[entry[1]], strings.TrimSpace(line))
				}
			}
		}
	}
	entries := strings.Split(string(page), "\n## ")[1:]
	assert.Len(t, entries, len(lines), "one test for each entry")
	for _, entry := range entries {
		title, _, _ := strings.Cut(entry, "\n")
		body := lines[title]
		if !assert.NotEmpty(t, body, "%q has a test", title) {
			continue
		}
		assert.Contains(t, entry, "```text\n", "%q says what is seen", title)
		for _, block := range regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(entry, -1) {
			for _, line := range strings.Split(strings.TrimSpace(block[1]), "\n") {
				assert.True(t, slices.Contains(body, strings.TrimSpace(line)), "the test of %q does not run\n%s", title, line)
			}
		}
	}
}

type source struct {
	path string
	ast  *ast.File
}

// sources parses the non-test files of the module in the working directory.
func sources(t *testing.T) (all []source) {
	t.Helper()
	require.NoError(t, filepath.WalkDir(".", func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && path != "." {
			if _, err := os.Stat(filepath.Join(path, "go.mod")); err == nil || d.Name() == "testdata" || d.Name()[0] == '.' {
				return fs.SkipDir
			}
		}
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
		all = append(all, source{filepath.ToSlash(path), file})
		return err
	}))
	return all
}

func TestDocsForContributorsNameFilesThatExist(t *testing.T) {
	sourcePath := regexp.MustCompile("`(internal/[\\w/]+|[\\w/]+\\.go)`")
	for _, page := range []string{"DESIGN.md", "CONTRIBUTING.md"} {
		text, err := os.ReadFile(filepath.Join("..", page))
		require.NoError(t, err)
		named := sourcePath.FindAllStringSubmatch(string(text), -1)
		require.NotEmpty(t, named, page)
		for _, m := range named {
			_, err := os.Stat(filepath.Join("..", m[1]))
			assert.NoError(t, err, page)
		}
	}
}
