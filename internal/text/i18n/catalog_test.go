package i18n

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestATextIsTranslatedWithItsArguments(t *testing.T) {
	c := Catalog{"%s has %s": "%[2]s属于%[1]s", "%d queues": "%d 个队列", "%s, %s": "%s、%s", "%s and %s": "%s 和 %s"}
	text := T("%s has %s", List([]string{"a", "%d", "c"}), Count(1, "%d queues"))
	assert.Equal(t, "a, %d and c has 1 queue", text.In(nil))
	assert.Equal(t, "1 个队列属于a、%d 和 c", text.In(c))
	assert.Equal(t, "%d queues", Verbatim("%d queues").In(c))
	data, err := json.Marshal([]Text{text, Count(2, "%d queues").Translated(c)})
	require.NoError(t, err)
	assert.JSONEq(t, `["a, %d and c has 1 queue", "2 个队列"]`, string(data))
}

func TestOnlyAnArgumentKeepsASpaceBetweenChineseCharacters(t *testing.T) {
	assert.Equal(t, "a 和甲 乙", T("%s and %s", "a", "甲 乙").In(Catalog{"%s and %s": "%s 和 %s"}))
}

func files(t *testing.T, patterns ...string) map[string]string {
	sources := make(map[string]string)
	for _, pattern := range patterns {
		paths, err := filepath.Glob("../../../" + pattern)
		require.NoError(t, err)
		require.NotEmpty(t, paths, pattern)
		for _, path := range slices.DeleteFunc(paths, func(path string) bool { return strings.HasSuffix(path, "_test.go") }) {
			data, err := os.ReadFile(path)
			require.NoError(t, err)
			sources[path] = string(data)
		}
	}
	return sources
}

func constant(e ast.Expr) (string, bool) {
	switch e := e.(type) {
	case *ast.BasicLit:
		s, err := strconv.Unquote(e.Value)
		return s, err == nil
	case *ast.BinaryExpr:
		x, okX := constant(e.X)
		y, okY := constant(e.Y)
		return x + y, okX && okY
	}
	return "", false
}

// goTexts returns the formats of T, Count and their wrappers.
func goTexts(t *testing.T, patterns ...string) (texts []string) {
	formatAt := map[string]int{"T": 0, "&{i18n T}": 0, "&{i18n Count}": 1, "say": 0, "sayIf": 1, "some": 1, "report": 0}
	for path, source := range files(t, append(patterns, "internal/text/i18n/*.go")...) {
		set := token.NewFileSet()
		file, err := parser.ParseFile(set, path, source, 0)
		require.NoError(t, err)
		for n := range ast.Preorder(file) {
			call, ok := n.(*ast.CallExpr)
			if !ok {
				continue
			}
			if i, ok := formatAt[fmt.Sprint(call.Fun)]; ok && fmt.Sprint(call.Args[i]) != "format" {
				text, ok := constant(call.Args[i])
				assert.True(t, ok, "%s: the format must be a literal", set.Position(call.Pos()))
				texts = append(texts, text)
			}
		}
	}
	return texts
}

// pageTexts returns those of the console's scripts and HTML, and fails for a sentence or label outside tr.
func pageTexts(t *testing.T) (texts []string) {
	comment, literal := regexp.MustCompile(`(?s:/\*\*.*?\*/)|(?m:(^|\s)// .*)`), regexp.MustCompile(`(tr\(\s*)?'((?:[^'\\\n]|\\.)*)'`)
	prose := regexp.MustCompile(`^[A-Z][a-z]+( |\.|$)|\w+ \w+ \w+`)
	for path, source := range files(t, "contrib/console/assets/*.js") {
		source = comment.ReplaceAllString(source, "")
		for _, m := range literal.FindAllStringSubmatch(source, -1) {
			if m[1] != "" {
				texts = append(texts, strings.ReplaceAll(m[2], `\'`, "'"))
			} else if prose.MatchString(m[2]) && !slices.Contains([]string{"Action", "Elected", "1s 10s 1m", "0 0 400 128"}, m[2]) {
				t.Errorf("%s: pass %s to tr", path, m[0])
			}
		}
		for _, template := range regexp.MustCompile("`[A-Z][a-z]+ .*?`").FindAllString(source, -1) {
			assert.Regexp(t, "^`(Bearer|The page has no element)", template, "%s: use tr", path)
		}
	}
	for _, source := range files(t, "contrib/console/assets/index.html") {
		for _, m := range regexp.MustCompile(`>\s*([A-Za-z][^<]*?)\s*<|placeholder="([a-z]+ [a-z][^"]*)"`).FindAllStringSubmatch(source, -1) {
			if text := m[1] + m[2]; text != "PocketMQ" && text != "English" {
				texts = append(texts, text)
			}
		}
	}
	return texts
}

// slots returns the placeholders of a format of Go or of the page, each with the number of its argument.
func slots(format string) (list []string) {
	next := 1
	for _, m := range regexp.MustCompile(`%%|%(?:\[(\d+)\])?([a-z])|\{\d\}`).FindAllStringSubmatch(format, -1) {
		if m[1] != "" {
			next, _ = strconv.Atoi(m[1])
		}
		if m[2] != "" {
			list, next = append(list, fmt.Sprint(next, m[2])), next+1
		} else if m[0] != "%%" {
			list = append(list, m[0])
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(list)))
}

func TestEveryTextHasItsTranslation(t *testing.T) {
	for path, texts := range map[string][]string{
		"contrib/console/assets/zh.json":            append(pageTexts(t), goTexts(t, "contrib/console/*.go", "contrib/console/internal/lesson/*.go", "contrib/internal/sentence/*.go")...),
		"examples/exercises/internal/judge/zh.json": goTexts(t, "examples/exercises/internal/judge/*.go"),
	} {
		data, err := os.ReadFile("../../../" + path)
		require.NoError(t, err)
		catalog, err := Parse(data)
		require.NoError(t, err)
		for _, text := range slices.Compact(slices.Sorted(slices.Values(texts))) {
			chinese, ok := catalog[text]
			delete(catalog, text)
			if !ok {
				t.Errorf("%s lacks %q", path, text)
				continue
			}
			assert.Equal(t, slots(text), slots(chinese), text)
			assert.NotContains(t, regexp.MustCompile(`%%|%(\[\d+\])?[a-z]`).ReplaceAllString(chinese, ""), "%", text)
			if regexp.MustCompile(`[a-z]{3}`).MatchString(text) {
				assert.Regexp(t, `\p{Han}`, chinese, text)
			}
		}
		assert.Empty(t, slices.Collect(maps.Keys(catalog)), "%s has texts that no code uses", path)
	}
}
