package mqtest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/pocketmq/pocketmq"
)

// chaosVariable names the environment variable with a setting for all tests.
const chaosVariable = "POCKETMQ_CHAOS"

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
		if general := os.Getenv(chaosVariable); general == "off" || general != "" && kinds == "" {
			setting = general
		} else if seed, _, _ := strings.Cut(general, ":"); seed != "" {
			setting = seed + kinds
		}
	}
	if err := setChaos(t, c, setting); err != nil {
		t.Fatalf("mqtest: %v", err)
	}
}

// chaosFromEnvironment leaves out a cluster with a directory, so that the variable suits a whole suite.
func chaosFromEnvironment(t testing.TB, c *pocketmq.Cluster) {
	t.Helper()
	setting := os.Getenv(chaosVariable)
	if setting == "" {
		return
	}
	if err := setChaos(t, c, setting); errors.Is(err, pocketmq.ErrNotSupported) {
		fmt.Fprintf(os.Stderr, "%s: mqtest: %s is refused, so this cluster runs without it: %v\n", t.Name(), chaosVariable, err)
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
		t.Logf("mqtest: chaos is on. To repeat this run: %s=%s go test -run '%s'", chaosVariable, setting, runPattern(t.Name()))
	}
	return nil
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
		text += fmt.Sprintf("\nTo repeat this run: %s=%s go test -run '%s'", chaosVariable, setting, runPattern(t.Name()))
	}
	t.Logf("mqtest: chaos:\n%s", text)
}
