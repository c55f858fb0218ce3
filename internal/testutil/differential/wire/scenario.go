package wire

import (
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
)

//go:embed scenarios/*.txt
var files embed.FS

type scenario struct {
	name  string // FILE/NAME
	steps []step
}

type step struct {
	text         string
	client       string
	times        int
	until, start bool
	verb         string
	args         []string
}

// runsAlone reports whether a scenario changes a topic and reads its route. Apache's name server
// misses such a change if a concurrent registration has already brought its data version.
// PocketMQ's removes the route of a deleted topic if another scenario causes a full registration.
func (s scenario) runsAlone() bool {
	has := func(verbs ...string) bool {
		return slices.ContainsFunc(s.steps, func(s step) bool { return slices.Contains(verbs, s.verb) })
	}
	return has("topic", "deletetopic", "deleteroute") && has("route", "assignment")
}

// scenarios fails if two have the same name or the same steps.
func scenarios() ([]scenario, error) {
	names, err := fs.Glob(files, "scenarios/*.txt")
	if err != nil {
		return nil, err
	}
	var all []scenario
	for _, file := range names {
		text, err := files.ReadFile(file)
		if err != nil {
			return nil, err
		}
		first := len(all)
		for line := range strings.Lines(string(text)) {
			switch trimmed := strings.TrimSpace(line); {
			case trimmed == "" || trimmed[0] == '#':
			case line[0] != '\t':
				all = append(all, scenario{name: strings.TrimSuffix(path.Base(file), ".txt") + "/" + trimmed})
			case len(all) == first:
				return nil, fmt.Errorf("%s: step %q precedes the first name", file, trimmed)
			default:
				s, err := parseStep(trimmed)
				if err != nil {
					return nil, fmt.Errorf("%s: %s: %w", file, trimmed, err)
				}
				all[len(all)-1].steps = append(all[len(all)-1].steps, s)
			}
		}
	}
	for i, s := range all {
		for _, earlier := range all[:i] {
			if s.name == earlier.name || slices.EqualFunc(s.steps, earlier.steps, func(a, b step) bool { return a.text == b.text }) {
				return nil, fmt.Errorf("scenario %s repeats %s", s.name, earlier.name)
			}
		}
	}
	return all, nil
}

func parseStep(text string) (step, error) {
	if strings.Count(text, "'")%2 != 0 {
		return step{}, errors.New("a quote is not closed")
	}
	s := step{text: text, client: "a", times: 1}
	words := split(text)
	for i, word := range words {
		times, err := strconv.Atoi(strings.TrimSuffix(word, "x"))
		switch {
		case strings.HasSuffix(word, ":"):
			s.client = strings.TrimSuffix(word, ":")
		case err == nil:
			s.times = times
		case word == "until":
			s.until = true
		case word == "start":
			s.start = true
		default:
			s.verb, s.args = word, words[i+1:]
			return s, nil
		}
	}
	return step{}, errors.New("the verb is missing")
}

// split splits at spaces outside single quotes, and removes the quotes.
func split(text string) []string {
	quoted := false
	words := strings.FieldsFunc(text, func(r rune) bool {
		quoted = quoted != (r == '\'')
		return r == ' ' && !quoted
	})
	for i := range words {
		words[i] = strings.ReplaceAll(words[i], "'", "")
	}
	return words
}
