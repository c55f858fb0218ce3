package differential

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// fault is the entry for differences that no other entry explains.
const fault = "fault"

// entry is one kind of difference.
type entry struct {
	name, reason string
	modes        []Mode
	pins         []pin
	claims       []claim
}

// pin is one differing line of a scenario in one mode.
type pin struct {
	scenario string // PROTOCOL/NAME
	mode     Mode
	change
}

// claim is a scenario line without pins, which Update fills in.
type claim struct {
	pattern string
	modes   []Mode
}

type list []*entry

func readList() (list, error) {
	text, err := read(listFile)
	if err != nil {
		return nil, err
	}
	var l list
	for rest := lines(text); len(rest) > 0; {
		n := 1
		for n < len(rest) && rest[n][0] == '\t' {
			n++
		}
		if name, ok := strings.CutPrefix(rest[0], "difference "); ok && n == 1 {
			l = append(l, &entry{name: name})
		} else if len(l) == 0 {
			return nil, fmt.Errorf("%s: %q precedes the first entry", listFile, rest[0])
		} else if err := l[len(l)-1].parse(rest[0], rest[1:n]); err != nil {
			return nil, fmt.Errorf("%s: %q: %w", listFile, rest[0], err)
		}
		rest = rest[n:]
	}
	return l, nil
}

// parse adds a line and the numbered lines below it.
func (e *entry) parse(line string, numbered []string) (err error) {
	key, value, _ := strings.Cut(line, " ")
	words := strings.Fields(value)
	switch {
	case key == "reason" && len(numbered) == 0:
		e.reason = value
	case key == "modes" && len(numbered) == 0:
		e.modes, err = parseModes(words, Modes())
	case key == "scenario" && len(words) > 0:
		modes, err := parseModes(words[1:], e.modes)
		if err != nil {
			return err
		}
		if len(numbered) == 0 {
			e.claims = append(e.claims, claim{words[0], modes})
		}
		for pair := range slices.Chunk(numbered, 2) {
			c, err := parseChange(pair)
			if err != nil {
				return err
			}
			for _, mode := range modes {
				e.pins = append(e.pins, pin{words[0], mode, c})
			}
		}
	default:
		return errors.New("expected difference, reason, modes or scenario")
	}
	return err
}

// parseModes returns all allowed modes if there are no words.
func parseModes(words []string, allowed []Mode) ([]Mode, error) {
	modes := slices.DeleteFunc(slices.Clone(allowed), func(m Mode) bool { return len(words) > 0 && !slices.Contains(words, string(m)) })
	if len(modes) == 0 || len(modes) < len(words) {
		return nil, fmt.Errorf("the modes must be among %v", allowed)
	}
	return modes, nil
}

func parseChange(pair []string) (c change, err error) {
	apache, minus := strings.CutPrefix(pair[0], "\t- ")
	number, apache, _ := strings.Cut(apache, " ")
	ours, plus := strings.CutPrefix(pair[len(pair)-1]+" ", "\t+ "+number+" ")
	if c.line, err = strconv.Atoi(number); err != nil || !minus || !plus {
		return c, fmt.Errorf("%q is not a pair of numbered lines", pair)
	}
	c.apache, c.ours = apache, strings.TrimSuffix(ours, " ")
	return c, nil
}

func (l list) text() string {
	var b strings.Builder
	b.WriteString("# Where PocketMQ differs from Apache RocketMQ. The package comment in ../doc.go explains the format.\n")
	for _, e := range l {
		fmt.Fprintf(&b, "\ndifference %s\nreason %s\nmodes %s\n", e.name, e.reason, joinModes(e.modes, " "))
		for _, scenario := range e.scenarios() {
			var blocks []string // one for each mode
			for _, mode := range e.modes {
				blocks = append(blocks, e.block(scenario, mode))
			}
			if len(slices.Compact(slices.Clone(blocks))) == 1 {
				fmt.Fprintf(&b, "scenario %s\n%s", scenario, blocks[0])
				continue
			}
			for i, block := range blocks {
				if block != "" {
					fmt.Fprintf(&b, "scenario %s %s\n%s", scenario, e.modes[i], block)
				}
			}
		}
		for _, c := range e.claims {
			fmt.Fprintf(&b, "scenario %s %s\n", c.pattern, joinModes(c.modes, " "))
		}
	}
	return b.String()
}

func (e *entry) scenarios() (names []string) {
	for _, p := range e.pins {
		names = append(names, p.scenario)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func (e *entry) block(scenario string, mode Mode) string {
	pins := slices.DeleteFunc(slices.Clone(e.pins), func(p pin) bool { return p.scenario != scenario || p.mode != mode })
	slices.SortFunc(pins, func(a, b pin) int { return cmp.Compare(a.line, b.line) })
	var b strings.Builder
	for _, p := range pins {
		b.WriteString(p.change.String())
	}
	return b.String()
}

func joinModes(modes []Mode, separator string) string {
	var words []string
	for _, m := range modes {
		words = append(words, string(m))
	}
	return strings.Join(words, separator)
}
