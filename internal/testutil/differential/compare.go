package differential

import (
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
)

// Check compares PocketMQ's outcomes in every mode with the recordings and the list. It reports
// each difference that is not listed, each listed one that is gone, and each scenario or recording
// that lacks the other.
func Check(p Protocol, ours map[Mode]Outcomes) error {
	l, found, err := load(p, ours)
	if err != nil {
		return err
	}
	var problems []error
	for _, e := range l {
		if e.reason == "" || len(e.pins) == 0 || len(e.claims) > 0 {
			problems = append(problems, fmt.Errorf("entry %q needs a reason, and scenarios with their numbered lines", e.name))
		}
		for _, listed := range e.pins {
			if p.has(listed.scenario) && !found.take(listed) {
				problems = append(problems, fmt.Errorf("%s, %s mode: this difference of entry %q is gone or listed twice:\n%s",
					listed.scenario, listed.mode, e.name, listed.change))
			}
		}
	}
	for _, f := range found {
		problems = append(problems, fmt.Errorf("%s, %s mode: this difference is not listed (- Apache, + PocketMQ):\n%s", f.scenario, f.mode, f.change))
	}
	if len(problems) > 0 {
		problems = append(problems, fmt.Errorf("fix PocketMQ, or edit %s and run this test with -update", listFile))
	}
	return errors.Join(problems...)
}

// Update rewrites the list for these outcomes, and the manual with it. It leaves the scenarios of
// other protocols unchanged, and deletes entries that become empty. A new entry "fault" has no
// reason, so Check fails until its differences are fixed or explained.
func Update(p Protocol, ours map[Mode]Outcomes) error {
	l, found, err := load(p, ours)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(l, func(e *entry) bool { return e.name == fault })
	if i < 0 {
		i, l = len(l), append(l, &entry{name: fault, modes: Modes()})
	}
	faults := l[i]
	for _, e := range l {
		e.pins = slices.DeleteFunc(e.pins, func(listed pin) bool { return p.has(listed.scenario) && (e == faults || !found.take(listed)) })
	}
	for _, e := range l {
		for _, c := range e.claims {
			for _, f := range slices.Clone(found) {
				matches, err := path.Match(c.pattern, f.scenario)
				if err != nil {
					return fmt.Errorf("scenario %s of entry %q: %w", c.pattern, e.name, err)
				}
				if matches && slices.Contains(c.modes, f.mode) && found.take(f) {
					e.pins = append(e.pins, f)
				}
			}
		}
		e.claims = slices.DeleteFunc(e.claims, func(c claim) bool { return p.has(c.pattern) })
	}
	faults.pins = append(faults.pins, found...)
	l = slices.DeleteFunc(l, func(e *entry) bool { return len(e.pins)+len(e.claims) == 0 })
	if err := write(listFile, l.text()); err != nil {
		return err
	}
	return updateManual()
}

func (p Protocol) has(scenario string) bool { return strings.HasPrefix(scenario, string(p)+"/") }

// differences are the differing lines that no entry has taken yet.
type differences []pin

func (d *differences) take(p pin) bool {
	i := slices.Index(*d, p)
	if i >= 0 {
		*d = slices.Delete(*d, i, i+1)
	}
	return i >= 0
}

func load(p Protocol, ours map[Mode]Outcomes) (l list, found differences, err error) {
	recorded, err := Recorded(p)
	if err != nil {
		return nil, nil, err
	}
	for _, mode := range Modes() {
		if err := sameScenarios(recorded, ours[mode]); err != nil {
			return nil, nil, fmt.Errorf("%s, %s mode: %w", p, mode, err)
		}
		for _, name := range slices.Sorted(maps.Keys(recorded)) {
			for _, c := range changes(recorded[name], ours[mode][name]) {
				found = append(found, pin{string(p) + "/" + name, mode, c})
			}
		}
	}
	l, err = readList()
	return l, found, err
}
