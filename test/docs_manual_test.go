package pocketmq_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var fencedBlock = regexp.MustCompile("(?ms)^```(\\w*)\n(.*?)^```$")

// markdownPages returns the text of every Markdown file by its path in the repository.
func markdownPages(t *testing.T) map[string]string {
	t.Helper()
	repo := os.DirFS("..")
	pages := make(map[string]string)
	require.NoError(t, fs.WalkDir(repo, ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || path.Ext(name) != ".md" {
			return err
		}
		text, err := fs.ReadFile(repo, name)
		pages[name] = string(text)
		return err
	}))
	require.NotEmpty(t, pages["README.md"])
	return pages
}

func goBlocks(page string) (blocks []string) {
	for _, m := range fencedBlock.FindAllStringSubmatch(page, -1) {
		if m[1] == "go" {
			blocks = append(blocks, m[2])
		}
	}
	return blocks
}

// runSnippets builds files as a package of this module, runs the binary and returns
// its output. build is "build" or "test -c". An overlay keeps the files out of the tree.
func runSnippets(t *testing.T, files map[string]string, build string, args ...string) string {
	t.Helper()
	dir := t.TempDir()
	replace := make(map[string]string)
	for name, text := range files {
		file := filepath.Join(dir, name)
		require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
		replace[filepath.Join("snippets", name)] = file
	}
	config, err := json.Marshal(map[string]map[string]string{"Replace": replace})
	require.NoError(t, err)
	overlay, binary := filepath.Join(dir, "overlay.json"), filepath.Join(dir, "snippets.exe")
	require.NoError(t, os.WriteFile(overlay, config, 0o600))

	flags := append(strings.Fields(build), "-buildvcs=false", "-ldflags=-s -w", "-overlay", overlay, "-o", binary, "./snippets")
	out, err := exec.CommandContext(t.Context(), "go", flags...).CombinedOutput()
	require.NoError(t, err, "%s", out)
	run := exec.CommandContext(t.Context(), binary, args...)
	run.Dir = dir
	out, err = run.CombinedOutput()
	require.NoError(t, err, "%s", out)
	return string(out)
}

// warningsScope declares StartCluster, which prints the warnings that the manual's clusters would log.
const warningsScope = `
import (
	"context"
	"log/slog"
	"os"

	"github.com/pocketmq/pocketmq"
)

func startCluster(ctx context.Context, cfg pocketmq.ClusterConfig) (*pocketmq.Cluster, error) {
	if cfg.Transport == nil {
		cfg.Logger = slog.New(slog.NewTextHandler(os.Stdout, &slog.HandlerOptions{Level: slog.LevelWarn}))
	}
	return pocketmq.StartCluster(ctx, cfg)
}
`

// printingWarnings returns the files of a package with source in one of them. Its clusters without a socket print their warnings.
func printingWarnings(pkg, file, source string) map[string]string {
	return map[string]string{
		file:          strings.ReplaceAll(source, "pocketmq.StartCluster(", "startCluster("),
		"warnings.go": "package " + pkg + warningsScope,
	}
}

// ownErrorWarning matches the warning about an error that a program's own handler returns.
var ownErrorWarning = regexp.MustCompile(`(?m)^.* level=WARN msg="(handler failed|popped messages failed).*\n`)

// runProgram returns the output of a program of the manual, with its warnings other than ownErrorWarning.
func runProgram(t *testing.T, source string) string {
	t.Helper()
	return ownErrorWarning.ReplaceAllString(runSnippets(t, printingWarnings("main", "main.go", source), "build"), "")
}

// testSnippets runs the tests in files. Vet is off because it needs a real directory.
func testSnippets(t *testing.T, files map[string]string) string {
	t.Helper()
	return runSnippets(t, files, "test -c -vet=off", "-test.v", "-test.timeout=2m")
}

func TestREADMEIsShort(t *testing.T) {
	readme := markdownPages(t)["README.md"]
	assert.LessOrEqual(t, len(readme), 9000, "bytes")
	assert.LessOrEqual(t, strings.Count(readme, "\n"), 150, "lines")
	for line := range strings.Lines(readme) {
		assert.LessOrEqual(t, len(line), 120, "bytes in %q", line)
	}
}

func TestDocsDesignIsShort(t *testing.T) {
	pages := markdownPages(t)
	assert.LessOrEqual(t, len(strings.Fields(pages["DESIGN.md"])), 1800, "reasons that concern one package belong in that package")
}

// isGuide reports whether a page teaches a task. The other pages are for looking things up.
func isGuide(name string) bool {
	reference := []string{"cli.md", "configuration.md", "compatibility.md", "glossary.md", "performance.md"}
	return path.Dir(name) == "docs" && !slices.Contains(reference, path.Base(name)) && !strings.Contains(name, ".zh-CN.")
}

func TestDocsStayShort(t *testing.T) {
	const maxGuideWords = 2500
	longer := map[string]int{"docs/troubleshooting.md": 2800} // a reader needs one of its entries
	for name, page := range markdownPages(t) {
		if isGuide(name) {
			assert.LessOrEqual(t, len(strings.Fields(page)), cmp.Or(longer[name], maxGuideWords), "%s: move its rare cases to the reference or to a comment", name)
		}
	}
}

func TestDocsIndexLinksToEveryPage(t *testing.T) {
	pages := markdownPages(t)
	_, lists, _ := strings.Cut(pages["docs/README.md"], "\n## Guide\n")
	for name := range pages {
		dir, link := path.Dir(name), "]("+strings.TrimPrefix(name, "docs/")+")"
		isListed := dir == "docs" || dir == "docs/reference" || name == "docs/internals/README.md"
		if isListed && name != "docs/README.md" {
			assert.True(t, strings.Contains(lists, link), name)
		}
	}
}

func TestDocsProgramOfLiteTopicsPrintsItsOutput(t *testing.T) {
	t.Parallel()
	page := markdownPages(t)["docs/lite-topics.md"]
	assert.Contains(t, page, "```text\n"+runProgram(t, goBlocks(page)[0])+"```")
}

func TestDocsTutorialPrintsItsOutput(t *testing.T) {
	t.Parallel()
	pages := markdownPages(t)
	page, translation := pages["docs/tutorial.md"], pages["docs/tutorial.zh-CN.md"]
	assert.Equal(t, fencedBlock.FindAllString(page, -1), fencedBlock.FindAllString(translation, -1))
	out := runProgram(t, strings.Join(goBlocks(page), "\n"))
	assert.Contains(t, page, "```text\n"+out+"```")
}

// .ci/kits runs the README's pytest example.
func TestREADMEProgramRuns(t *testing.T) {
	t.Parallel()
	pages := markdownPages(t)
	comment := regexp.MustCompile(`(//|#) .*`)
	code := func(page string) string {
		return comment.ReplaceAllString(strings.Join(fencedBlock.FindAllString(page, -1), ""), "")
	}
	assert.Equal(t, code(pages["README.md"]), code(pages["README.zh-CN.md"]), "the translation differs only in its comments")
	blocks := goBlocks(pages["README.md"])
	require.Len(t, blocks, 1)
	assert.Equal(t, "hello\n", runProgram(t, blocks[0]))
}

// headingAnchors returns the anchors that GitHub gives the headings of a page.
func headingAnchors(page string) (anchors []string) {
	punctuation := regexp.MustCompile(`[^\pL\pN _-]`)
	for _, m := range regexp.MustCompile(`(?m)^#+ (.+)$`).FindAllStringSubmatch(fencedBlock.ReplaceAllString(page, ""), -1) {
		anchors = append(anchors, strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-"))
	}
	return anchors
}

func TestDocsLinksResolve(t *testing.T) {
	link, code := regexp.MustCompile(`\]\(([^)\s]+)\)`), regexp.MustCompile("`[^`\n]+`")
	pages, checked := markdownPages(t), 0
	for name, page := range pages {
		prose := code.ReplaceAllString(fencedBlock.ReplaceAllString(page, ""), "")
		for _, m := range link.FindAllStringSubmatch(prose, -1) {
			if strings.Contains(m[1], "://") {
				continue
			}
			checked++
			target := name
			file, anchor, _ := strings.Cut(m[1], "#")
			if file != "" {
				target = path.Join(path.Dir(name), file)
			}
			_, err := fs.Stat(os.DirFS(".."), target)
			if assert.NoError(t, err, "%s links to %s", name, m[1]) && anchor != "" {
				assert.Contains(t, headingAnchors(pages[target]), anchor, "%s links to %s", name, m[1])
			}
		}
	}
	assert.Positive(t, checked)
}

// snippetScope declares what the manual's snippets may use without declaring it.
const snippetScope = `package snippets

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/contrib/console"
	"github.com/pocketmq/pocketmq/contrib/msgtrace"
	"github.com/pocketmq/pocketmq/contrib/otel"
	"github.com/pocketmq/pocketmq/contrib/prometheus"
	"github.com/pocketmq/pocketmq/fault"
	"github.com/pocketmq/pocketmq/migrate"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/rebalance"
	"github.com/stretchr/testify/require"
)

var (
	ctx    context.Context
	c      *pocketmq.Cluster
	admin  *pocketmq.Admin
	p      *pocketmq.Producer
	m      *pocketmq.Message
	db     *sql.DB
	handle = func(*pocketmq.MessageExt) error { return nil }
)

// runFragment gives statements a running cluster in virtual time. An endless loop ends with ctx.
func runFragment(t *testing.T, fragment func(own func(*pocketmq.Cluster), check func(error)) error) {
	t.Chdir(t.TempDir())
	synctest.Test(t, func(t *testing.T) {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		cluster, err := pocketmq.StartCluster(ctx, pocketmq.ClusterConfig{
			Groups: []pocketmq.BrokerGroup{{Name: "broker-a", Slaves: 1}}, ACL: &acl.Config{TrustedAddrs: []string{"*"}},
			Topics: map[string]int{"orders": 4, "jobs": 4, "chat": 4, "readings": 1},
			Subscriptions: map[string][]string{"billing": {"orders"}, "workers": {"jobs"}},
		})
		require.NoError(t, err)
		defer cluster.Close()
		c, admin, m = cluster, cluster.Admin(), &pocketmq.Message{Topic: "orders", Keys: []string{"order-17"}, Body: []byte("{}")}
		p, err = c.StartProducer(ctx, pocketmq.ProducerConfig{Credentials: c.Credentials()})
		require.NoError(t, err)
		own := func(c *pocketmq.Cluster) { t.Cleanup(func() { _ = c.Close() }) }
		if err := fragment(own, func(err error) { t.Helper(); require.NoError(t, err) }); ctx.Err() == nil {
			require.NoError(t, err)
		}
	})
}
`

// needsOutside matches statements that are only compiled: they need a fixed port, a database or a mount.
var needsOutside = regexp.MustCompile(`:9876"|db\.BeginTx|"/mnt/`)

// asDeclarations returns a block of declarations unchanged. It turns a block of statements into a test,
// which checks each error that they assign.
func asDeclarations(t *testing.T, block, name string) string {
	t.Helper()
	if _, err := parser.ParseFile(token.NewFileSet(), "", "package p\n"+block, 0); err == nil {
		return block
	}
	const prefix = "func() {\n"
	fn, err := parser.ParseExpr(prefix + block + "}")
	require.NoError(t, err, block)
	for _, stmt := range slices.Backward(fn.(*ast.FuncLit).Body.List) {
		assign, ok := stmt.(*ast.AssignStmt)
		if !ok {
			continue
		}
		end, after := int(assign.End())-1-len(prefix), ""
		for _, left := range slices.Backward(assign.Lhs) {
			switch id := left.(*ast.Ident).Name; id {
			case "_":
			case "err":
				after += "; check(err)"
			case "c":
				after += "; own(c)"
			default:
				after += "; _ = " + id
			}
		}
		block = block[:end] + after + block[end:]
	}
	if needsOutside.MatchString(block) {
		name = "_"
	}
	return "func " + name + "(t *testing.T) { runFragment(t, func(own func(*pocketmq.Cluster), check func(error)) (err error) { " + block + "return\n}) }\n"
}

func TestDocsSnippetsRun(t *testing.T) {
	t.Parallel()
	source := snippetScope
	for name, page := range markdownPages(t) {
		testedElsewhere := []string{"troubleshooting.md", "interop-go.md", "grpc.md", "jobs.md", "lite-topics.md", "tutorial.md", "tutorial.zh-CN.md"}
		if !strings.HasPrefix(name, "docs/") || slices.Contains(testedElsewhere, strings.TrimPrefix(name, "docs/")) {
			continue
		}
		for _, block := range goBlocks(page) {
			before, _, _ := strings.Cut(page, block)
			line := 1 + strings.Count(before, "\n")
			test := fmt.Sprintf("Test_%s_%d", regexp.MustCompile(`\W`).ReplaceAllString(name, "_"), line)
			source += fmt.Sprintf("//line %s:%d\n%s", name, line, asDeclarations(t, block, test))
		}
	}
	tests := strings.Count(source, "\nfunc Test")
	require.Positive(t, tests)
	out := testSnippets(t, printingWarnings("snippets", "snippets_test.go", source))
	assert.Equal(t, tests, strings.Count(out, "\n--- PASS: "), out)
	for _, ofTest := range strings.Split(out, "=== RUN") {
		if causesFaults := strings.Contains(ofTest, "Test_docs_faults_md"); !causesFaults {
			assert.NotRegexp(t, "level=(WARN|ERROR)", ofTest)
		}
	}
}
