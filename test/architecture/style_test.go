package architecture_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// undocumented lists the methods whose meaning the standard library defines.
var undocumented = []string{"String", "Error", "Unwrap", "Is", "Len", "Less", "Swap", "Push", "Pop", "Info"}

func TestEveryPackageCommentIsInDocGo(t *testing.T) {
	docs, program := make(map[string][]string), make(map[string]bool)
	for _, f := range sources(t) {
		if f.test {
			continue
		}
		docs[f.pkg] = append(docs[f.pkg], []string{}...)
		if f.ast.Doc != nil {
			docs[f.pkg] = append(docs[f.pkg], path.Base(f.path))
		}
		program[f.pkg] = f.ast.Name.Name == "main"
	}
	for pkg, files := range docs {
		want := "doc.go"
		if program[pkg] {
			want = "main.go"
		}
		assert.Equal(t, []string{want}, files, "package %s: its only package comment belongs in %s", pkg, want)
	}
}

func TestFilesHaveAtMost800Lines(t *testing.T) {
	for _, f := range sources(t) {
		if !f.test {
			assert.LessOrEqual(t, f.lines, 800, "%s has %d lines: split it so that each file has one job", f.path, f.lines)
		}
	}
}

func TestEverythingExportedIsDocumented(t *testing.T) {
	for _, f := range libraryFiles(t) {
		if strings.HasPrefix(f.pkg, "internal/") {
			continue
		}
		missing := func(n ast.Node, name string) {
			t.Errorf("%s: exported %s has no comment. Its comment is the contract that users and outside implementations rely on", f.at(n), name)
		}
		for _, d := range f.ast.Decls {
			switch d := d.(type) {
			case *ast.FuncDecl:
				if d.Doc != nil || !d.Name.IsExported() || slices.Contains(undocumented, d.Name.Name) && d.Recv != nil {
					continue
				}
				if d.Recv == nil || ast.IsExported(receiver(d)) {
					missing(d, d.Name.Name)
				}
			case *ast.GenDecl:
				for _, s := range d.Specs {
					switch s := s.(type) {
					case *ast.TypeSpec:
						if s.Name.IsExported() && d.Doc == nil && s.Doc == nil && s.Comment == nil {
							missing(s, s.Name.Name)
						}
					case *ast.ValueSpec:
						if d.Doc != nil || s.Doc != nil || s.Comment != nil || isEnum(d) {
							continue
						}
						for _, name := range s.Names {
							if name.IsExported() {
								missing(s, name.Name)
							}
						}
					}
				}
			}
		}
	}
}

func TestEveryMutexDocumentsWhatItGuards(t *testing.T) {
	for _, f := range libraryFiles(t) {
		commented := make(map[int]bool) // lines with a comment
		for _, group := range f.ast.Comments {
			for line := f.line(group.Pos()); line <= f.line(group.End()); line++ {
				commented[line] = true
			}
		}
		ast.Inspect(f.ast, func(n ast.Node) bool {
			s, ok := n.(*ast.StructType)
			if !ok {
				return true
			}
			for _, field := range s.Fields.List {
				sel, ok := field.Type.(*ast.SelectorExpr)
				if !ok || sel.Sel.Name != "Mutex" && sel.Sel.Name != "RWMutex" {
					continue
				}
				if len(field.Names) == 0 && len(s.Fields.List) > 1 {
					continue // mu struct { sync.Mutex; what it guards }
				}
				line := f.line(field.Pos())
				if !commented[line] && !commented[line-1] {
					t.Errorf("%s: the mutex needs a comment that names what it guards", f.at(field))
				}
			}
			return true
		})
	}
}

func TestConsumerTypesStaySmall(t *testing.T) {
	methods := make(map[string]int)
	for _, f := range libraryFiles(t) {
		for _, d := range f.ast.Decls {
			if d, ok := d.(*ast.FuncDecl); ok && d.Recv != nil && f.pkg == "internal/client/consume" {
				methods[receiver(d)]++
			}
		}
	}
	require.NotEmpty(t, methods)
	for name, n := range methods {
		assert.LessOrEqual(t, n, 80, "consume.%s has too many methods: give one of its jobs a type", name)
	}
}

// A header may declare variables, or assign the results of one call if its condition reads one of them.
func TestHeadersHideNoStatement(t *testing.T) {
	for _, f := range sources(t) {
		for n := range ast.Preorder(f.ast) {
			if hidesStatement(n) {
				t.Errorf("%s: give the statement in this header its own line", f.at(n))
			}
		}
	}
}

func TestHiddenStatementsAreRecognized(t *testing.T) {
	for code, want := range map[string]bool{
		"if err := f(); err != nil {}":     false,
		"if s.v, err = f(); err != nil {}": false,
		"switch v = f(); { case v > 0: }":  false,
		"if mu.Unlock(); ok {}":            true,
		"if n++; n > 1 {}":                 true,
		"if list = nil; ok {}":             true,
		"if a, b = 1, 2; a > 0 {}":         true,
		"for f(); ok; {}":                  true,
		"switch f(); v.(type) {}":          true,
	} {
		function, err := parser.ParseExpr("func() { " + code + " }")
		require.NoError(t, err)
		assert.Equal(t, want, hidesStatement(function.(*ast.FuncLit).Body.List[0]), code)
	}
}

func hidesStatement(n ast.Node) bool {
	statement, conditions := headerOf(n)
	assignment, assigns := statement.(*ast.AssignStmt)
	switch {
	case !assigns:
		return statement != nil
	case assignment.Tok == token.DEFINE:
		return false
	case assignment.Tok != token.ASSIGN || len(assignment.Rhs) > 1:
		return true
	}
	for _, condition := range conditions {
		for _, target := range assignment.Lhs {
			if condition != nil && reads(condition, target) {
				return false
			}
		}
	}
	return true
}

func headerOf(n ast.Node) (statement ast.Stmt, conditions []ast.Node) {
	switch n := n.(type) {
	case *ast.IfStmt:
		return n.Init, []ast.Node{n.Cond}
	case *ast.ForStmt:
		return n.Init, []ast.Node{n.Cond}
	case *ast.TypeSwitchStmt:
		return n.Init, []ast.Node{n.Assign}
	case *ast.SwitchStmt:
		for _, clause := range n.Body.List {
			for _, value := range clause.(*ast.CaseClause).List {
				conditions = append(conditions, value)
			}
		}
		return n.Init, append(conditions, n.Tag)
	}
	return nil, nil
}

func reads(condition ast.Node, variable ast.Expr) bool {
	for n := range ast.Preorder(condition) {
		if e, ok := n.(ast.Expr); ok && types.ExprString(e) == types.ExprString(variable) {
			return true
		}
	}
	return false
}

func TestALineHasOneStatement(t *testing.T) {
	for _, f := range sources(t) {
		if f.test {
			continue
		}
		for n := range ast.Preorder(f.ast) {
			switch n := n.(type) {
			case *ast.BlockStmt:
				if len(n.List) > 1 && f.line(n.Lbrace) == f.line(n.Rbrace) {
					t.Errorf("%s: give each statement its own line", f.at(n))
				}
			case *ast.AssignStmt:
				if len(n.Rhs) > 3 {
					t.Errorf("%s: give each assignment its own line", f.at(n))
				}
			}
		}
	}
}

func TestMixedConditionsHaveAtMostFourTerms(t *testing.T) {
	for _, f := range sources(t) {
		if f.test {
			continue
		}
		for n := range ast.Preorder(f.ast) {
			condition, ok := n.(*ast.BinaryExpr)
			if !ok {
				continue
			}
			operators := logicalOperators(condition)
			mixed := slices.Contains(operators, token.LAND) && slices.Contains(operators, token.LOR)
			if terms := len(operators) + 1; mixed && terms > 4 {
				t.Errorf("%s mixes && and || in %d terms: name some of them", f.at(n), terms)
			}
		}
	}
}

func logicalOperators(e ast.Expr) []token.Token {
	switch e := ast.Unparen(e).(type) {
	case *ast.UnaryExpr:
		return logicalOperators(e.X)
	case *ast.BinaryExpr:
		if e.Op == token.LAND || e.Op == token.LOR {
			return slices.Concat(logicalOperators(e.X), []token.Token{e.Op}, logicalOperators(e.Y))
		}
	}
	return nil
}
