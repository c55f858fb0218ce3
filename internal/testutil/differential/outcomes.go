package differential

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Protocol names a suite and its file of recordings.
type Protocol string

const (
	Remoting Protocol = "remoting"
	GRPC     Protocol = "grpc"
)

// Mode is a mode of PocketMQ.
type Mode string

const (
	Default Mode = "default"
	Strict  Mode = "strict"
)

// Modes returns the modes that a suite replays.
func Modes() []Mode { return []Mode{Default, Strict} }

// Outcomes maps the names of scenarios to the lines of their outcomes. A name has no space. A line
// is not empty and has no line break.
type Outcomes map[string][]string

func (o Outcomes) validate() error {
	for name, lines := range o {
		if len(strings.Fields(name)) != 1 || len(lines) == 0 {
			return fmt.Errorf("scenario %q needs a name without spaces and an outcome", name)
		}
		for _, line := range lines {
			if line == "" || strings.ContainsAny(line, "\r\n") {
				return fmt.Errorf("scenario %s: %q is not one line", name, line)
			}
		}
	}
	return nil
}

func (o Outcomes) text() string {
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(o)) {
		fmt.Fprintf(&b, "%s\n\t%s\n", name, strings.Join(o[name], "\n\t"))
	}
	return b.String()
}

func parseOutcomes(text string) (Outcomes, error) {
	o, name := make(Outcomes), ""
	for _, line := range lines(text) {
		if rest, ok := strings.CutPrefix(line, "\t"); ok {
			o[name] = append(o[name], rest)
			continue
		}
		if _, ok := o[line]; ok {
			return nil, fmt.Errorf("scenario %s is recorded twice", line)
		}
		name, o[line] = line, nil
	}
	return o, o.validate()
}

// lines omits empty lines and comments.
func lines(text string) []string {
	return slices.DeleteFunc(strings.FieldsFunc(text, func(r rune) bool { return r == '\n' || r == '\r' }),
		func(line string) bool { return line[0] == '#' })
}

// change is a line in which two outcomes differ. A missing line is "".
type change struct {
	line         int // from 1
	apache, ours string
}

func (c change) String() string {
	return fmt.Sprintf("\t- %d %s\n\t+ %d %s\n", c.line, c.apache, c.line, c.ours)
}

func changes(apache, ours []string) (all []change) {
	at := func(lines []string, i int) string {
		if i < len(lines) {
			return lines[i]
		}
		return ""
	}
	for i := range max(len(apache), len(ours)) {
		if c := (change{i + 1, at(apache, i), at(ours, i)}); c.apache != c.ours {
			all = append(all, c)
		}
	}
	return all
}

// Diff shows a whole outcome. It marks the recorded lines that differ with "-", and the others with "+".
func Diff(recorded, got []string) string {
	var b strings.Builder
	changed := changes(recorded, got)
	for i := range max(len(recorded), len(got)) {
		if len(changed) > 0 && changed[0].line == i+1 {
			b.WriteString(changed[0].String())
			changed = changed[1:]
		} else {
			fmt.Fprintf(&b, "\t  %d %s\n", i+1, got[i])
		}
	}
	return b.String()
}

// Recorded returns Apache's outcomes. A protocol without a file has none.
func Recorded(p Protocol) (Outcomes, error) {
	text, err := read(recordingFile(p))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return parseOutcomes(text)
}

// Record replaces the recorded outcomes.
func Record(p Protocol, apache Outcomes) error {
	if err := apache.validate(); err != nil {
		return err
	}
	return write(recordingFile(p), "# Outcomes at Apache RocketMQ "+apacheVersion+", written by: ACCEPT=1 .ci/long differential\n"+apache.text())
}

// CheckRecording reports each scenario whose new outcome at Apache is not the recorded one.
func CheckRecording(p Protocol, apache Outcomes) error {
	recorded, err := Recorded(p)
	if err != nil {
		return err
	}
	problems := []error{sameScenarios(recorded, apache)}
	for _, name := range slices.Sorted(maps.Keys(apache)) {
		if old, ok := recorded[name]; ok && !slices.Equal(old, apache[name]) {
			problems = append(problems, fmt.Errorf("%s/%s has changed at Apache:\n%s", p, name, Diff(old, apache[name])))
		}
	}
	return errors.Join(problems...)
}

func sameScenarios(recorded, got Outcomes) error {
	problems := []error{got.validate()}
	for _, name := range slices.Sorted(maps.Keys(got)) {
		if recorded[name] == nil {
			problems = append(problems, fmt.Errorf("scenario %s has no recording: run ACCEPT=1 .ci/long differential", name))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(recorded)) {
		if got[name] == nil {
			problems = append(problems, fmt.Errorf("recording %s has no scenario: delete it", name))
		}
	}
	return errors.Join(problems...)
}

const (
	apacheVersion = "5.5.0"
	dataDir       = "internal/testutil/differential/testdata"
	listFile      = dataDir + "/differences.txt"
	manualFile    = "docs/compatibility.md"
)

func recordingFile(p Protocol) string { return dataDir + "/" + string(p) + ".txt" }

// locate resolves a path of the repository from any working directory inside it.
func locate(name string) (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, dataDir)); err == nil {
			return filepath.Join(dir, name), nil
		}
	}
	return "", fmt.Errorf("find %s: the working directory is outside the repository", name)
}

func read(name string) (string, error) {
	file, err := locate(name)
	if err != nil {
		return "", err
	}
	text, err := os.ReadFile(file)
	return string(text), err
}

func write(name, text string) error {
	file, err := locate(name)
	if err != nil {
		return err
	}
	return os.WriteFile(file, []byte(text), 0o644)
}
