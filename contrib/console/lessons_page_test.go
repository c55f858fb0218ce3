package console_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/contrib/console"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
)

// pageStep is a step as the page shows it.
type pageStep struct {
	button string
	during [2]string // a selector and its text while the step runs
	result string    // a regular expression
}

func TestBrowserShowsThatAPageIsLoading(t *testing.T) {
	b := openBrowser(t)
	d, err := console.StartDemo(t.Context(), console.DemoConfig{})
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, d.Close()) })
	address := serve(t, d.Cluster(), console.Config{Demo: d})
	for held, title := range map[string]string{"overview": "PocketMQ", "lessons": "PocketMQ Demo"} {
		b.call("Fetch.enable", fmt.Sprintf(`{"patterns": [{"urlPattern": "*/api/%s"}]}`, held))
		b.open(address + "/?" + held + "#lessons")
		b.until(fmt.Sprintf(`location.search === '?%s' && document.readyState !== 'loading'`, held))
		b.see("h1", title)
		assert.Equal(t, "Loading…", b.text("#view"), held)
	}
}

// All lessons take five minutes, so only a long run takes more than the first.
func TestBrowserTakesTheLessons(t *testing.T) {
	const round = "Add dora, then stop anna"
	joined := [2]string{".owner", "dora"}
	lessons := []struct {
		id, lost string
		steps    []pageStep
	}{
		{"hang", "0", []pageStep{
			{"Hang bert", [2]string{".owner", "handler hangs"}, `and [1-9]\d+ held up.* owns 2 queues`},
			{"Release bert", [2]string{}, `had [1-9]\d+ waiting messages, and caught up`},
			{"Switch to POP and hang bert", [2]string{".owner", "pops from any queue"}, `and \d held up.* owns no queue`},
			{"Release bert", [2]string{}, `caused [1-9]\d* duplicate`},
		}},
		{"strategies", "0", []pageStep{
			{round, joined, `6 moved when dora joined and 6 when anna left`},
			{round, [2]string{}, `9 moved when dora joined and 9 when anna left`},
			{round, [2]string{}, `Moves between consumers that stayed: 0\.`},
			{round, [2]string{}, `bert 4, carla 4 and dora 4`},
			{round, [2]string{}, `bert 3, carla 6 and dora 3`},
			{round, [2]string{".owner", "no owner"}, `3 queues with no owner`},
			{"Start anna", [2]string{}, `for [1-9]\d* waiting message`},
		}},
		{"owners", "0", []pageStep{
			{"Count the duplicates", [2]string{}, `Each of the 12 queues has one owner.* had no duplicate`},
			{"Add dora without telling carla", [2]string{".contested", "2 owners"}, `3 queues have two owners: carla and dora\. Both handled order`},
			{"Tell carla", [2]string{}, `Every queue had one owner.* had no duplicate`},
		}},
		{"slow", "0", []pageStep{
			{"Slow down broker-a", [2]string{`[data-key="broker-a/0"]`, "+800 ms"}, `broker-a 2\d%.* avoided no broker`},
			{"Use V5", [2]string{"[data-to=broker-a]", "avoided"}, `broker-a 1?\d%.* avoided broker-a\.`},
			{"Use Breaker", [2]string{"[data-to=broker-a]", "avoided"}, `broker-a \d%.* avoided broker-a\.`},
			{"Slow down broker-b too", [2]string{`[data-key="broker-b/0"]`, "+800 ms"}, `broker-a 2\d%, broker-b 2\d%.* avoided no broker`},
			{"Use V5", [2]string{"[data-to=broker-b]", "avoided"}, `broker-a 1?\d%, broker-b 1?\d%.* avoided broker-a and broker-b\.`},
			{"Use Breaker", [2]string{".share", "avoided in turns"}, `[1-9]\d+ took 550 ms.* in turns, 1 at a time`},
			{"Speed both up", [2]string{}, `broker-a 2\d%, broker-b 2\d%`},
		}},
		{"nameservers", "0", []pageStep{
			{"Kill ns-0", [2]string{"[data-key=ns-0]", "stopped"}, `With 1 name server running.* new producer succeeded`},
			{"Kill ns-1", [2]string{"[data-key=ns-1]", "stopped"}, `With no name server running.* no failure.* new producer failed`},
			{"Restart both", [2]string{}, `new producer succeeded`},
			{"Freeze broker-b", [2]string{"[data-key=ns-0]", "broker-b: expires"}, `route expired after.* broker-a got (9\d|100)%`},
			{"Resume broker-b", [2]string{}, `then got [45]\d%`},
		}},
		{"failover", `[1-9]\d+`, []pageStep{
			{"Kill the master of broker-async", [2]string{".lease", "runs out"}, `took over.* [1-9]\d* never reached`},
			{"Kill the master of broker-sync", [2]string{".controller", "no renewal from broker-sync/"}, `took over.* 0 never reached`},
			{"Cut off the master of broker-async", [2]string{".replica", "cut off from its master"}, `took over.* [1-9]\d* never reached`},
			{"Cut off the master of broker-sync", [2]string{".controller", "cut off from broker-sync/"}, `took over.* 0 never reached`},
			{"Cut off a slave, then try to elect it", [2]string{".replica", "cut off from its master"}, `refused to elect`},
			{"Kill the master of broker-sync", [2]string{".lease", "runs out"}, `was not in the in-sync set.* 0 never reached`},
			{"Kill the master of broker-async", [2]string{".lease", "runs out"}, `won with the longest log`},
		}},
		{"duplicates", "0", []pageStep{
			{"Charge every delivery", [2]string{".events", "is delivered twice"}, `paid \d+ extra charges`},
			{"Deduplicate by offset", [2]string{}, `paid \d+ extra charges`},
			{"Deduplicate by order number", [2]string{}, `\d+ duplicates.* paid no extra charge`},
		}},
	}
	for _, l := range lessons[:testenv.Size(1, len(lessons))] {
		t.Run(l.id, func(t *testing.T) {
			b := openBrowser(t)
			b.resize(1280, 800)
			b.call("Emulation.setEmulatedMedia", `{"features": [{"name": "prefers-reduced-motion", "value": "reduce"}]}`) // saves CPU
			d, err := console.StartDemo(t.Context(), console.DemoConfig{})
			require.NoError(t, err)
			t.Cleanup(func() { assert.NoError(t, d.Close()) })
			d.Silence()
			b.open(serve(t, d.Cluster(), console.Config{AllowChanges: true, Demo: d, Token: "secret"}) + "/#token=secret")
			b.click("nav", "Lessons")
			b.see(".lessons", "A consumer hangs")
			b.screenshot("lessons")
			assert.Equal(t, `"1"`, b.eval(`getComputedStyle(document.querySelector('[data-lesson]')).opacity`), "an enabled button looks enabled")
			b.click("[data-key="+l.id+"]", "Start")
			events := 0
			for i, s := range l.steps {
				b.see(".step h3", fmt.Sprintf("Step %d of %d", i+1, len(l.steps)))
				if i == 1 { // by keyboard
					b.until(fmt.Sprintf(`{ const e = document.querySelector('.step button'); e.focus(); e.innerText === %q }`, s.button))
					b.call("Input.dispatchKeyEvent", `{"type": "keyDown", "key": "Enter", "text": "\r", "windowsVirtualKeyCode": 13}`)
				} else {
					b.click(".step", s.button)
				}
				if s.during[0] != "" {
					b.see(s.during[0], s.during[1])
					b.screenshot(fmt.Sprintf("lesson-%s-%d-during", l.id, i+1))
				}
				if i == 0 {
					b.eval("window.old = true; location.reload()")
				}
				b.until(fmt.Sprintf(`!window.old && !document.querySelector('.step h3').innerText.startsWith('Step %d ')`, i+1))
				b.until(fmt.Sprintf(`new RegExp(%q).test(document.querySelector('.result').innerText)`, s.result))
				if i == 1 {
					assert.Equal(t, "true", b.eval(`document.activeElement.matches('.step button')`), "the next step's button has the focus")
				}
				events = b.checkAgreement(events)
				b.checkBothLanguages(fmt.Sprintf("lesson-%s-%d", l.id, i+1))
			}
			b.see(".step", "Lesson complete")
			assert.NotContains(t, b.text(".share"), "%", "a producer that has stopped shows no shares")
			assert.Regexp(t, `^"`+l.lost+` 0"$`, b.eval(`['lost', 'waiting'].map(c => document.querySelector('[data-count=' + c + '] dd').innerText).join(' ')`))
			b.resize(390, 900)
			b.call("Emulation.setEmulatedMedia", `{"features": [{"name": "prefers-color-scheme", "value": "dark"}]}`)
			b.screenshot("lesson-" + l.id + "-narrow")
			assert.Equal(t, "390", b.eval("Math.max(390, document.documentElement.scrollWidth)"), "nothing is wider than a phone")
			b.click(".lesson-title", "End lesson")
			b.see(".lessons", "A consumer hangs")
		})
	}
}
