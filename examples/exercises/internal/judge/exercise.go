package judge

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"testing"

	"github.com/pocketmq/pocketmq/examples/internal/walk"
	"github.com/pocketmq/pocketmq/internal/text/i18n"
)

// exercise is a task, and the scenarios that judge it.
type exercise struct {
	name              string // also that of its file
	title, goal, hint i18n.Text
	rules             []i18n.Text
	java              string    // the corresponding classes
	unit              i18n.Text // of the score
	target            float64   // the highest mean score that passes

	fixed   int // the number of its fixed scenarios; see run.fixed
	yours   func(*run) error
	builtIn []entry
	draw    func([]result, i18n.Catalog) *walk.Chart // from one seed of yours and builtIn; nil = it has no chart

	// inSecondProcess starts the program with args, and compares the solution's results. It may be nil.
	inSecondProcess func(t *testing.T, seed uint64, args []string) (*finding, error)
}

// rule is the number of one of exercise.rules, from 1.
type rule int

// entry is a strategy with its scenario.
type entry struct {
	name  string
	about i18n.Text // may be empty
	play  func(*run) error
}

func exercises(s Solutions) []exercise {
	return []exercise{allocateExercise(s), pickExercise(s), chargeExercise(s), checkExercise(s), routeExercise(s)}
}

// standing is the outcome of an entry over all seeds.
type standing struct {
	name           string
	score          float64 // the mean
	broken, costly *finding
	rules          []rule            // that it has broken
	results        map[uint64]result // by seed
}

// judge plays each seed, and then the fixed scenarios, which have no score. It stops at a fatal finding.
func (e entry) judge(t *testing.T, seeds []uint64, fixed int) (standing, error) {
	s, worst := standing{name: e.name, results: make(map[uint64]result)}, -1.0
	for _, seed := range seeds {
		res, err := play(t, seed, seeded, e.play)
		if err != nil {
			return s, fmt.Errorf("%s with seed %d: %w", e.name, seed, err)
		}
		res.sender.Name = e.name
		s.results[seed] = res
		if res.score > worst {
			worst, s.costly = res.score, res.costly
		}
		s.score += res.score / float64(len(seeds))
		s.rules = append(s.rules, res.rules...)
		s.broken = shorter(s.broken, res.broken)
		if s.broken.isFatal() {
			return s, nil
		}
	}
	return e.addFixed(t, s, seeds[0], fixed)
}

// addFixed plays the fixed scenarios. The seed only names a command that repeats them.
func (e entry) addFixed(t *testing.T, s standing, seed uint64, fixed int) (standing, error) {
	for scenario := 1; scenario <= fixed; scenario++ {
		res, err := play(t, seed, scenario, e.play)
		if err != nil {
			return s, fmt.Errorf("%s in fixed scenario %d: %w", e.name, scenario, err)
		}
		if res.broken.isFatal() {
			s.broken = res.broken
			break
		}
		s.rules = append(s.rules, res.rules...)
		s.broken = cmp.Or(s.broken, res.broken) // prefer a story that the chart shows
	}
	return s, nil
}

// label returns the name, with the rules that it has broken.
func (s standing) label() i18n.Text {
	var numbers []string
	for _, broken := range slices.Compact(slices.Sorted(slices.Values(s.rules))) {
		numbers = append(numbers, strconv.Itoa(int(broken)))
	}
	switch len(numbers) {
	case 0:
		return i18n.Verbatim(s.name)
	case 1:
		return i18n.T("%s (breaks rule %s)", s.name, numbers[0])
	}
	return i18n.T("%s (breaks rules %s)", s.name, i18n.List(numbers))
}
