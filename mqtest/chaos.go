package mqtest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/pocketmq/pocketmq"
)

// The environment variables with a setting for all tests.
const (
	chaosVariable  = "POCKETMQ_CHAOS"
	strictVariable = "POCKETMQ_STRICT"
)

func variable(name string) string { return strings.TrimSpace(os.Getenv(name)) }

func strictFromEnvironment(t testing.TB) bool {
	t.Helper()
	text := variable(strictVariable)
	on, err := strconv.ParseBool(cmp.Or(text, "false"))
	if err != nil {
		t.Fatalf("mqtest: %s=%s: want true, false, 1 or 0", strictVariable, text)
	}
	return on
}

// Chaos makes a cluster inject duplicates, failed sends, rebalances and the other faults of
// production. Call it before the test's first send:
//
//	mqtest.Chaos(t, c, "random")
//
// [pocketmq.Cluster.SetChaos] describes the setting. An error fails the test immediately. A failed
// test prints what was done to which message, and how to repeat the run.
//
// The environment variable POCKETMQ_CHAOS turns chaos on in every [Run]. This call overrides it,
// but takes the variable's seed in place of "random".
func Chaos(t testing.TB, c *pocketmq.Cluster, setting string) {
	t.Helper()
	if kinds, random := strings.CutPrefix(setting, "random"); random && (kinds == "" || kinds[0] == ':') {
		if general := variable(chaosVariable); general == "off" || general != "" && kinds == "" {
			setting = general
		} else if seed, _, _ := strings.Cut(general, ":"); seed != "" {
			setting = seed + kinds
		}
	}
	if err := setChaos(t, c, setting); err != nil {
		t.Fatalf("mqtest: %v", err)
	}
}

// chaosFromEnvironment fails a test whose cluster refuses the variable, but only at its end: it may
// still choose a setting of its own.
func (r *run) chaosFromEnvironment(t testing.TB) {
	t.Helper()
	setting := variable(chaosVariable)
	if setting == "" {
		return
	}
	if err := setChaos(t, r.cluster, setting); errors.Is(err, pocketmq.ErrNotSupported) {
		t.Cleanup(func() {
			if !r.chaosSet.Load() {
				t.Errorf(`mqtest: %s: %v. To exempt this test, call mqtest.Chaos(t, c, "off")`, chaosVariable, err)
			}
		})
	} else if err != nil {
		t.Fatalf("mqtest: %s: %v", chaosVariable, err)
	}
}

func setChaos(t testing.TB, c *pocketmq.Cluster, setting string) error {
	t.Helper()
	if err := c.SetChaos(context.WithoutCancel(t.Context()), setting); err != nil {
		return err
	}
	if setting = c.Chaos().Setting; setting != "off" {
		t.Logf("mqtest: chaos is on. %s", howToRepeat(t, setting))
	}
	return nil
}

func howToRepeat(t testing.TB, setting string) string {
	if strict := variable(strictVariable); strict != "" {
		setting += " " + strictVariable + "=" + strict
	}
	return fmt.Sprintf("To repeat this run: %s=%s go test -run '%s'", chaosVariable, setting, runPattern(t.Name()))
}

// runPattern returns the -run pattern of one test, for a shell's single quotes.
func runPattern(name string) string {
	return "^" + strings.NewReplacer("/", "$/^", "'", ".").Replace(regexp.QuoteMeta(name)) + "$"
}

// showChaos ends the output of a failed test. setting is the last one before the cleanup.
func (r *run) showChaos(t testing.TB, setting string) {
	t.Helper()
	text := r.cluster.Chaos().Report
	if !t.Failed() || text == "" {
		return
	}
	if setting != "off" {
		text += "\n" + howToRepeat(t, setting)
	}
	t.Logf("mqtest: chaos:\n%s", text)
}
