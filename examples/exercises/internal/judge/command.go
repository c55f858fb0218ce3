package judge

import (
	"cmp"
	_ "embed"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/pocketmq/pocketmq/examples/internal/walk"
	"github.com/pocketmq/pocketmq/internal/text/i18n"
)

//go:embed zh.json
var chinese []byte

// Exit codes.
const passed, failed, misused = 0, 1, 2

// Main is Run as the whole process. synctest needs a test, so it starts one.
// Unlike Run, it also compares the results of allocate with those of a second process.
func Main(dir string, s Solutions) {
	args := os.Args[1:]
	os.Args = os.Args[:1] // package testing parses them
	testing.Main(func(_, _ string) (bool, error) { return true, nil }, []testing.InternalTest{{Name: "judge", F: func(t *testing.T) {
		if path := os.Getenv(sharesVariable); path != "" {
			if err := writeShares(t, path, s.Allocate); err != nil {
				t.Fatal(err)
			}
			os.Exit(passed)
		}
		temp, err := os.MkdirTemp("", "pocketmq-judge-") // a solution that hangs leaves its cluster's files
		if err == nil {
			err = errors.Join(os.Setenv("TMPDIR", temp), os.Setenv("TMP", temp))
		}
		if err != nil {
			t.Fatal(err)
		}
		c := &command{out: os.Stdout, dir: dir, args: args, isProcess: true}
		code := c.run(t, s)
		_ = os.RemoveAll(temp) // the verdict stands
		os.Exit(code)
	}}}, nil, nil)
}

// command is one invocation.
type command struct {
	out     io.Writer
	dir     string // of the solutions
	catalog i18n.Catalog

	args      []string
	isProcess bool // starting the program again with args calls Main with the same solutions

	name, lang, svg string
	seed            uint64
	seeds           int
	hint            bool
}

// Run judges the solution that args name, and returns the exit code. dir is the directory of the solutions' files.
func Run(t *testing.T, dir string, s Solutions, args []string, out io.Writer) int {
	c := &command{out: out, dir: dir, args: args}
	return c.run(t, s)
}

func (c *command) run(t *testing.T, s Solutions) int {
	all := exercises(s)
	err := c.parse(c.args)
	i := slices.IndexFunc(all, func(e exercise) bool { return e.name == c.name })
	switch {
	case errors.Is(err, flag.ErrHelp) || err == nil && c.name == "":
		c.usage(all)
		return passed
	case err != nil:
	case i < 0:
		err = fmt.Errorf("there is no exercise %q", c.name)
	case c.svg != "" && all[i].draw == nil:
		err = errors.New("-svg: only allocate and pick have a chart")
	default:
		var code int
		if code, err = c.judge(t, all[i]); err == nil {
			return code
		}
	}
	fmt.Fprintf(c.out, "exercises: %v; -h lists the exercises and flags\n", err)
	return misused
}

func (c *command) parse(args []string) (err error) {
	c.lang = "en"
	if strings.HasPrefix(cmp.Or(os.Getenv("LC_ALL"), os.Getenv("LC_MESSAGES"), os.Getenv("LANG")), "zh") {
		c.lang = "zh"
	}
	flags := flag.NewFlagSet("", flag.ContinueOnError) // usage describes the flags
	flags.SetOutput(io.Discard)
	flags.StringVar(&c.lang, "lang", c.lang, "")
	flags.StringVar(&c.svg, "svg", "", "")
	flags.Uint64Var(&c.seed, "seed", 0, "")
	flags.IntVar(&c.seeds, "seeds", 5, "")
	flags.BoolVar(&c.hint, "hint", false, "")
	if err = flags.Parse(args); err == nil && flags.NArg() > 0 {
		c.name = flags.Arg(0)
		err = flags.Parse(flags.Args()[1:])
	}
	given := make(map[string]bool)
	flags.Visit(func(f *flag.Flag) { given[f.Name] = true })
	switch {
	case given["seed"] && (given["seeds"] || c.seed == 0):
		return errors.New("-seed is a number from 1, and excludes -seeds")
	case c.lang != "en" && c.lang != "zh":
		return fmt.Errorf("-lang is %q, must be en or zh", c.lang)
	case err == nil && flags.NArg() > 0:
		return fmt.Errorf("%q is not a flag: name one exercise", flags.Arg(0))
	case c.seeds < 1 || c.seeds > 100_000:
		return fmt.Errorf("-seeds is %d, must be from 1 to 100000", c.seeds)
	case c.lang == "zh":
		var invalid error
		c.catalog, invalid = i18n.Parse(chinese)
		return cmp.Or(invalid, err)
	}
	return err
}

// say prints a line, and wraps it at spaces if it is English.
func (c *command) say(indent string, text i18n.Text) {
	line := indent
	for i, word := range strings.Split(text.In(c.catalog), " ") {
		if i > 0 && c.catalog == nil && len(line)+len(word) >= 100 {
			fmt.Fprintln(c.out, line)
			line = strings.Repeat(" ", len(indent))
		} else if i > 0 {
			line += " "
		}
		line += word
	}
	fmt.Fprintln(c.out, line)
}

func (c *command) paragraph(text i18n.Text) {
	fmt.Fprintln(c.out)
	c.say("", text)
}

func (c *command) usage(all []exercise) {
	c.say("", i18n.T("Usage: go run ./%s EXERCISE [flags]", c.dir))
	c.paragraph(i18n.T("Each exercise is the file of its name in %s. Run it to see its task and your score, then edit it.", c.dir))
	fmt.Fprintln(c.out)
	for _, e := range all {
		c.say(fmt.Sprintf("  %-11s", e.name), e.title)
	}
	fmt.Fprintln(c.out)
	c.say("  -hint      ", i18n.T("print a hint"))
	c.say("  -lang zh   ", i18n.T("print in Chinese, or with en in English. The translation is model-made"))
	c.say("  -seed N    ", i18n.T("repeat one run, and judge only its rules"))
	c.say("  -seeds N   ", i18n.T("play the seeds from 1 to N; the default is 5"))
	c.say("  -svg FILE  ", i18n.T("draw a run of allocate or pick"))
	c.paragraph(i18n.T("The solutions are in examples/exercises/solutions, which runs in the same way. The exit code is 1 if an exercise is not solved."))
}

func (c *command) describe(e exercise) {
	c.say("", e.title)
	c.paragraph(e.goal)
	fmt.Fprintln(c.out)
	for i, rule := range e.rules {
		c.say(fmt.Sprintf("  %d. ", i+1), rule)
	}
	c.paragraph(i18n.T("Edit %s/%s.go. -hint prints a hint.", c.dir, e.name))
	c.say("", i18n.T("In RocketMQ's Java source: %s", e.java))
}

func (c *command) judge(t *testing.T, e exercise) (int, error) {
	if c.hint {
		c.say("", e.hint)
		return passed, nil
	}
	c.describe(e)
	seeds := []uint64{c.seed}
	if c.seed == 0 {
		seeds = nil
		for seed := range uint64(c.seeds) {
			seeds = append(seeds, seed+1)
		}
	}
	yours, err := entry{name: i18n.T("yours").In(c.catalog), play: e.yours}.judge(t, seeds, e.fixed)
	needsSecondProcess := c.isProcess && e.inSecondProcess != nil
	if err == nil && yours.broken == nil && needsSecondProcess {
		yours.broken, err = e.inSecondProcess(t, seeds[0], c.args)
	}
	if err == nil && !yours.broken.isFatal() {
		err = c.compare(t, e, yours, seeds)
	}
	switch {
	case err != nil:
		return misused, err
	case yours.broken != nil:
		c.paragraph(i18n.T("FAIL: %s", yours.broken.verdict))
		c.narrate(e, yours.broken)
	case c.seed != 0:
		c.paragraph(i18n.T("This run keeps the rules. Leave out -seed to judge the score too."))
		return passed, nil
	case yours.score > e.target:
		c.paragraph(i18n.T("FAIL: You keep the rules, but your score is above the target of %v.", e.target))
		if yours.costly != nil {
			c.paragraph(yours.costly.verdict)
			c.narrate(e, yours.costly)
		}
	default:
		c.paragraph(i18n.T("PASS: You keep the rules, and reach the target."))
		return passed, nil
	}
	return failed, nil
}

// compare prints the scores, and draws the chart.
func (c *command) compare(t *testing.T, e exercise, yours standing, seeds []uint64) error {
	c.paragraph(i18n.T("Score: %s, as the mean of %s. Lower is better, and the target is %v.", e.unit, i18n.Count(len(seeds), "%d runs"), e.target))
	fmt.Fprintln(c.out)
	seed := cmp.Or(yours.broken, yours.costly, &finding{seed: seeds[0]}).seed // that of the story
	drawn := []result{yours.results[seed]}
	c.say(fmt.Sprintf("%8.1f  ", yours.score), yours.label())
	if len(e.builtIn) > 0 {
		c.say("          ", i18n.T("Built in, for comparison:"))
	}
	for _, other := range e.builtIn {
		s, err := other.judge(t, seeds, e.fixed)
		if err != nil {
			return err
		}
		drawn = append(drawn, s.results[seed])
		label := s.label()
		if other.about.English != "" {
			label = i18n.T("%s: %s", label, other.about)
		}
		c.say(fmt.Sprintf("%8.1f  ", s.score), label)
	}
	if c.svg == "" {
		return nil
	}
	chart := e.draw(drawn, c.catalog)
	chart.Title, chart.Subtitle = e.title.In(c.catalog), i18n.T("Seed %d", seed).In(c.catalog)
	chart.Axis = i18n.T("cluster time in seconds").In(c.catalog)
	if err := chart.Write(c.svg); err != nil {
		return fmt.Errorf("-svg: %w", err)
	}
	c.paragraph(i18n.T("%s shows the run with seed %d.", c.svg, seed))
	return nil
}

// narrate prints a story. Of a long one it keeps both ends.
func (c *command) narrate(e exercise, f *finding) {
	const head, tail = 14, 6
	if len(f.story) > 0 {
		fmt.Fprintln(c.out)
	}
	for i, l := range f.story {
		if i < head || i >= len(f.story)-tail {
			c.say(fmt.Sprintf("%9s  ", walk.Seconds(l.at)), l.text)
		} else if i == head {
			fmt.Fprintf(c.out, "%9s\n", "...")
		}
	}
	c.paragraph(i18n.T("To repeat this run: go run ./%s %s -seed %d", c.dir, e.name, f.seed))
	if c.seed == 0 && f.seed > 1 {
		c.say("", i18n.T("If that has another result, your code uses a package variable, which keeps its value between runs."))
	}
}
