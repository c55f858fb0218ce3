package rpc

import (
	"bytes"
	"compress/gzip"
	"compress/zlib"
	"embed"
	"encoding/hex"
	"fmt"
	"hash/crc32"
	"io"
	"regexp"
	"strconv"
	"strings"
)

//go:embed scenarios/*.txt
var files embed.FS

type scenario struct {
	name    string // FILE/NAME
	options map[string]string
	steps   []string
}

func readScenarios() (all []*scenario, _ error) {
	entries, err := files.ReadDir("scenarios")
	if err != nil {
		return nil, err
	}
	known := make(map[string]bool)
	for _, entry := range entries {
		text, err := files.ReadFile("scenarios/" + entry.Name())
		if err != nil {
			return nil, err
		}
		var sc *scenario
		for line := range strings.Lines(string(text)) {
			switch words := strings.Fields(line); {
			case len(words) == 0 || words[0][0] == '#':
			case line[0] != '\t':
				sc = &scenario{name: strings.TrimSuffix(entry.Name(), ".txt") + "/" + words[0], options: make(map[string]string)}
				for _, option := range words[1:] {
					name, value, _ := strings.Cut(option, "=")
					sc.options[name] = value
				}
				if known[sc.name] {
					return nil, fmt.Errorf("scenario %s is defined twice", sc.name)
				}
				all, known[sc.name] = append(all, sc), true
			case sc == nil:
				return nil, fmt.Errorf("%s begins with a step", entry.Name())
			default:
				sc.steps = append(sc.steps, strings.TrimSpace(line))
			}
		}
	}
	return all, nil
}

// unique returns the scenario's own name of a topic, group, client or message.
func (sc *scenario) unique(short string) string {
	return fmt.Sprintf("%s_%08x", short, crc32.ChecksumIEEE([]byte(sc.name)))
}

func (sc *scenario) mentions(variable string) bool {
	return strings.Contains(strings.Join(sc.steps, " "), "$"+variable)
}

var (
	word     = regexp.MustCompile(`(?:[^ ']|'[^']*')+`)
	variable = regexp.MustCompile(`\$[A-Z]|\$\{[^}]*\}`)
)

// words splits a step, and replaces its quotes and variables.
func (sc *scenario) words(step string) []string {
	words := word.FindAllString(step, -1)
	for i, w := range words {
		words[i] = variable.ReplaceAllStringFunc(strings.ReplaceAll(w, "'", ""), func(v string) string { return sc.value(strings.Trim(v, "${}")) })
	}
	return words
}

func (sc *scenario) value(name string) string {
	if text, count, ok := strings.Cut(name, "*"); ok {
		return strings.Repeat(text, must(strconv.Atoi(count)))
	}
	if digits, ok := strings.CutPrefix(name, "0x"); ok {
		return string(must(hex.DecodeString(digits)))
	}
	var packed bytes.Buffer
	var w io.WriteCloser
	switch name {
	case "gzip":
		w = gzip.NewWriter(&packed)
	case "zlib":
		w = zlib.NewWriter(&packed)
	default:
		return sc.unique(name)
	}
	must(io.WriteString(w, "packed"))
	_ = w.Close() // a buffer does not fail
	return packed.String()
}

// must panics on a mistake in a scenario's text.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
