// These tests check the source of the module against the rules in CONTRIBUTING.md. They do not compile it.
package architecture_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

const modulePath = "github.com/pocketmq/pocketmq"

// TestMain runs the tests in the module's root.
func TestMain(m *testing.M) {
	if err := os.Chdir("../.."); err != nil {
		panic(err)
	}
	m.Run()
}

// source is one Go file of this module.
type source struct {
	path    string // from the root of the module, with slashes
	pkg     string // its package's directory; "." = the root
	test    bool
	lines   int
	imports []string
	names   map[string]string // of an imported package in this file -> its path
	ast     *ast.File
	fset    *token.FileSet
}

// parsed reads all files of the module once; the tests do not modify them.
var parsed = sync.OnceValues(func() ([]*source, error) {
	var out []*source
	fset := token.NewFileSet()
	err := filepath.WalkDir(".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() {
			if base := d.Name(); name != "." && (strings.HasPrefix(base, ".") || strings.HasPrefix(base, "_") || base == "testdata") {
				return fs.SkipDir
			}
			if name == "interop" {
				return fs.SkipDir // nested modules, and a helper of their tests
			}
			if _, err := os.Stat(filepath.Join(name, "go.mod")); err == nil && name != "." {
				return fs.SkipDir // a module of its own
			}
			return nil
		}
		if !strings.HasSuffix(name, ".go") {
			return nil
		}
		text, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		name = filepath.ToSlash(name)
		file, err := parser.ParseFile(fset, name, text, parser.ParseComments)
		if err != nil {
			return err
		}
		s := &source{
			path: name, pkg: path.Dir(name), test: strings.HasSuffix(name, "_test.go") || path.Dir(name) == "test/internal/rig",
			lines: strings.Count(string(text), "\n"), names: make(map[string]string), ast: file, fset: fset,
		}
		for _, spec := range file.Imports {
			imported, err := strconv.Unquote(spec.Path.Value)
			if err != nil {
				return err
			}
			s.imports = append(s.imports, imported)
			local := path.Base(imported)
			if spec.Name != nil {
				local = spec.Name.Name
			} else if strings.Trim(local, "0123456789") == "v" {
				local = path.Base(path.Dir(imported)) // math/rand/v2
			}
			s.names[local] = imported
		}
		out = append(out, s)
		return nil
	})
	return out, err
})

func sources(t *testing.T) []*source {
	t.Helper()
	all, err := parsed()
	require.NoError(t, err)
	require.NotEmpty(t, all)
	return all
}

// libraryFiles are those that users link into their programs: no tests, no
// examples, no commands.
func libraryFiles(t *testing.T) []*source {
	t.Helper()
	return slices.DeleteFunc(slices.Clone(sources(t)), func(f *source) bool {
		return f.test || isProgram(f.pkg) || f.pkg == "internal/testutil/testenv" || strings.HasPrefix(f.pkg, "internal/testutil/differential")
	})
}

func isProgram(pkg string) bool {
	return strings.HasPrefix(pkg, "examples/") || strings.HasPrefix(pkg, "cmd/") || unitOf(pkg) == "internal/cli"
}

// inModule returns the directory of an imported package of this module.
func inModule(imported string) (pkg string, ours bool) {
	if imported == modulePath {
		return ".", true
	}
	return strings.CutPrefix(imported, modulePath+"/")
}

func (f *source) line(p token.Pos) int { return f.fset.Position(p).Line }

func (f *source) at(n ast.Node) string { return fmt.Sprintf("%s:%d", f.path, f.line(n.Pos())) }

// packageOf returns the import path of a selector whose left side is an
// imported package.
func (f *source) packageOf(s *ast.SelectorExpr) (string, bool) {
	id, ok := s.X.(*ast.Ident)
	if !ok {
		return "", false
	}
	imported, ok := f.names[id.Name]
	return imported, ok
}

// isSentinel accepts errors made by errors.New or fmt.Errorf, and other names
// for sentinels of another package.
func (f *source) isSentinel(name string, value ast.Expr) bool {
	if !strings.HasPrefix(name, "Err") && !strings.HasPrefix(name, "err") {
		return false
	}
	switch v := value.(type) {
	case *ast.CallExpr:
		s, ok := v.Fun.(*ast.SelectorExpr)
		if !ok {
			return false
		}
		pkg, _ := f.packageOf(s)
		return pkg == "errors" && s.Sel.Name == "New" || pkg == "fmt" && s.Sel.Name == "Errorf"
	case *ast.SelectorExpr:
		_, ok := f.packageOf(v)
		return ok && strings.HasPrefix(v.Sel.Name, "Err")
	}
	return false
}

// rootIdent returns v of v, v.f, v[i], *v and mixtures.
func rootIdent(e ast.Expr) *ast.Ident {
	for {
		switch x := e.(type) {
		case *ast.Ident:
			return x
		case *ast.SelectorExpr:
			e = x.X
		case *ast.IndexExpr:
			e = x.X
		case *ast.StarExpr:
			e = x.X
		case *ast.ParenExpr:
			e = x.X
		default:
			return nil
		}
	}
}

func receiver(d *ast.FuncDecl) string {
	e := d.Recv.List[0].Type
	for {
		switch x := e.(type) {
		case *ast.StarExpr:
			e = x.X
		case *ast.IndexExpr:
			e = x.X
		case *ast.IndexListExpr:
			e = x.X
		case *ast.Ident:
			return x.Name
		default:
			return ""
		}
	}
}

// isEnum reports whether a const group holds the values of a type, whose comment documents them.
func isEnum(d *ast.GenDecl) bool {
	return d.Tok == token.CONST && len(d.Specs) > 0 && d.Specs[0].(*ast.ValueSpec).Type != nil
}
