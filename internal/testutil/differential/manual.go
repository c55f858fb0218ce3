package differential

import (
	"fmt"
	"strings"
)

const (
	sectionBegin = "<!-- differences: made by go test ./internal/testutil/differential -update -->\n"
	sectionEnd   = "<!-- end of differences -->"
)

// manual returns the page as it is, and as the list and the recordings require it.
func manual() (got, want string, err error) {
	if got, err = read(manualFile); err != nil {
		return "", "", err
	}
	before, rest, _ := strings.Cut(got, sectionBegin)
	_, after, ok := strings.Cut(rest, sectionEnd)
	if !ok {
		return "", "", fmt.Errorf("%s lacks the section from %q to %q", manualFile, sectionBegin, sectionEnd)
	}
	l, err := readList()
	if err != nil {
		return "", "", err
	}
	var b strings.Builder
	b.WriteString("\n| Protocol | Mode | Scenarios | Equal | Different by design | Different by fault |\n|---|---|---|---|---|---|\n")
	for _, p := range []struct {
		Protocol
		title string
	}{{Remoting, "remoting"}, {GRPC, "gRPC"}} {
		recorded, err := Recorded(p.Protocol)
		if err != nil {
			return "", "", err
		}
		for _, mode := range Modes() {
			if design, faults := l.count(p.Protocol, mode); len(recorded) > 0 {
				fmt.Fprintf(&b, "| %s | %s | %d | %d | %d | %d |\n", p.title, mode, len(recorded), len(recorded)-design-faults, design, faults)
			}
		}
	}
	b.WriteString("\n| Difference | Modes | Scenarios | Reason |\n|---|---|---|---|\n")
	for _, e := range l {
		fmt.Fprintf(&b, "| %s | %s | %d | %s |\n", e.name, joinModes(e.modes, ", "), len(e.scenarios()), strings.ReplaceAll(e.reason, "|", `\|`))
	}
	return got, before + sectionBegin + b.String() + "\n" + sectionEnd + after, nil
}

func updateManual() error {
	_, want, err := manual()
	if err != nil {
		return err
	}
	return write(manualFile, want)
}

// count returns the numbers of scenarios that differ. A scenario with a fault counts only as that.
func (l list) count(p Protocol, mode Mode) (design, faults int) {
	faulty := make(map[string]bool)
	for _, e := range l {
		for _, listed := range e.pins {
			if p.has(listed.scenario) && listed.mode == mode {
				faulty[listed.scenario] = faulty[listed.scenario] || e.name == fault
			}
		}
	}
	for _, f := range faulty {
		if f {
			faults++
		}
	}
	return len(faulty) - faults, faults
}
