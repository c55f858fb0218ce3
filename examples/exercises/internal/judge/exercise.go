package judge

import (
	"fmt"
	"testing"

	"github.com/pocketmq/pocketmq/examples/internal/walk"
	"github.com/pocketmq/pocketmq/internal/i18n"
)

// exercise is a task, and the scenarios that judge it.
type exercise struct {
	name              string // also that of its file
	title, goal, hint i18n.Text
	rules             []i18n.Text
	java              string    // the corresponding classes
	unit              i18n.Text // of the score
	target            float64   // the highest mean score that passes

	yours   func(*run) error
	builtIn []entry
	draw    func([]result, i18n.Catalog) *walk.Chart // from one seed of yours and builtIn; nil = it has no chart
}

// entry is a strategy with its scenario.
type entry struct {
	name string
	play func(*run) error
}

func exercises(s Solutions) []exercise {
	return []exercise{allocateExercise(s), pickExercise(s), chargeExercise(s), checkExercise(s), routeExercise(s)}
}

// standing is the outcome of an entry over all seeds.
type standing struct {
	name           string
	score          float64 // the mean
	broken, costly *finding
	results        map[uint64]result // by seed
}

// judge plays each seed. It stops at a fatal finding.
func (e entry) judge(t *testing.T, seeds []uint64) (standing, error) {
	s, worst := standing{name: e.name, results: make(map[uint64]result)}, -1.0
	for _, seed := range seeds {
		res, err := play(t, seed, e.play)
		if err != nil {
			return s, fmt.Errorf("%s with seed %d: %w", e.name, seed, err)
		}
		res.sender.Name = e.name
		s.results[seed] = res
		if res.score > worst {
			worst, s.costly = res.score, res.costly
		}
		s.score += res.score / float64(len(seeds))
		if s.broken = shorter(s.broken, res.broken); s.broken != nil && s.broken.fatal {
			break
		}
	}
	return s, nil
}
