package advice

import (
	"go/scanner"
	"go/token"
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestEveryGoNameThatReachesOtherUsersHasARule(t *testing.T) {
	goName := regexp.MustCompile(`\b(\w*Config|\w+Options|Admin|Cluster|Message)\.[A-Z]\w+`)
	goOnly := []string{"ProducerConfig.MaxInFlight", "ProducerConfig.CheckTransaction", "NameServerConfig.Dir"}
	root := os.DirFS("../../..")
	for dir := range strings.FieldsSeq(`message migrate internal/broker internal/client internal/cluster internal/namesrv`) {
		require.NoError(t, fs.WalkDir(root, dir, func(path string, _ fs.DirEntry, err error) error {
			if path == "internal/client/consume" || path == "internal/client/table" {
				return fs.SkipDir // only Go programs see their texts
			}
			if !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			source, err := fs.ReadFile(root, path)
			var s scanner.Scanner
			s.Init(token.NewFileSet().AddFile(path, -1, len(source)), source, nil, 0)
			for _, kind, text := s.Scan(); kind != token.EOF; _, kind, text = s.Scan() {
				if kind == token.STRING {
					assert.Subset(t, goOnly, goName.FindAllString(WithFlags(text, "--cluster"), -1), "%s: %s", path, text)
				}
			}
			return err
		}))
	}
}

func TestOtherTextsStayAndAllocateNothing(t *testing.T) {
	const text = "topic KeepUnconsumed of group Failover"
	var got string
	assert.Zero(t, testing.AllocsPerRun(10, func() { got = ReplaceGoNames(text) }))
	assert.Equal(t, text, got)
}
