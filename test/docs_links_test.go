package pocketmq_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// namesIn returns what a file declares. Fields and methods are there both alone and as Type.Member.
func namesIn(file *ast.File) (names []string) {
	addMembers := func(owner string, members ...*ast.Ident) {
		for _, id := range members {
			names = append(names, id.Name, owner+"."+id.Name)
		}
	}
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncDecl:
			names = append(names, n.Name.Name)
			if n.Recv != nil {
				addMembers(firstIdentifier(n.Recv.List[0].Type), n.Name)
			}
		case *ast.ValueSpec:
			for _, id := range n.Names {
				names = append(names, id.Name)
			}
		case *ast.TypeSpec:
			names = append(names, n.Name.Name)
			members := new(ast.FieldList)
			switch typ := n.Type.(type) {
			case *ast.StructType:
				members = typ.Fields
			case *ast.InterfaceType:
				members = typ.Methods
			}
			for _, field := range members.List {
				addMembers(n.Name.Name, field.Names...)
			}
		default:
			return true
		}
		return false
	})
	return names
}

// firstIdentifier returns T for the receivers T, *T and *T[K].
func firstIdentifier(expr ast.Expr) string {
	for n := range ast.Preorder(expr) {
		if id, ok := n.(*ast.Ident); ok {
			return id.Name
		}
	}
	return ""
}

func TestDocsLinksLeadToTheDeclaration(t *testing.T) {
	linkedName := regexp.MustCompile("\\[`([\\w.]+)`\\]\\(([^):]+\\.go)\\)")
	checked := 0
	for page, text := range markdownPages(t) {
		for _, m := range linkedName.FindAllStringSubmatch(text, -1) {
			name, target := m[1], path.Join("..", path.Dir(page), m[2])
			file, err := parser.ParseFile(token.NewFileSet(), target, nil, parser.SkipObjectResolution)
			require.NoError(t, err, page)
			pkg := file.Name.Name
			known := append(namesIn(file), pkg, path.Base(target))
			declared := slices.Contains(known, name) || slices.Contains(known, strings.TrimPrefix(name, pkg+"."))
			assert.True(t, declared, "%s links %s to %s, which does not declare it", page, name, m[2])
			checked++
		}
	}
	assert.Positive(t, checked)
}
