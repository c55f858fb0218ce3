package console_test

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// claim is a statement in a step's result, and what the page must show with it. Its groups replace $1, $2 and so on.
type claim struct {
	text    string // a regular expression for the step's title and result
	picture string // a condition in JavaScript, with the functions of pictureQueries
	event   string // a regular expression for the events of the step, the newest first
}

const pictureQueries = `
	const all = selector => [...document.querySelectorAll(selector)];
	const has = (selector, text) => all(selector).some(e => e.innerText.includes(text));
	const node = (name, text) => has('[data-key="' + name + '"]', text);
	const queues = (name, kind = '.queue') => all('.owner').find(e => e.firstChild.innerText === name)?.querySelectorAll(kind).length ?? 0;
	const counted = name => Number(all('[data-count=' + name + '] dd')[0].innerText.replaceAll(',', ''));
	const stopped = has('.step', 'Lesson complete') && !has('.share', '%');
	const share = (name, percent) => stopped || Math.abs(parseInt(all('[data-to=' + name + '] b')[0].innerText) - percent) <= 8;
	const marked = text => all('.share').filter(e => e.innerText.includes(text)).map(e => e.dataset.to).join(' and ');
`

func claims() []claim {
	return []claim{
		{`Queues now: bert (\d+), carla (\d+) and dora (\d+)`,
			`['anna', 'bert', 'carla', 'dora'].map(n => queues(n)).join() === '0,$1,$2,$3'`, `anna left.*dora joined`},
		{`(\d+) queues? with no owner`, `queues('no owner') === $1`, `dora joined`},
		{`anna's return`, `queues('anna') > 0 && queues('no owner') === 0`, `anna joined`},

		{`Each of the (\d+) queues has one owner`, `all('.owner .queue').length === $1 && all('.contested').length + queues('no owner') === 0`, `carla joined`},
		{`(\d+) queues have two owners: (\w+) and (\w+)`,
			`queues('$2', '.contested') === $1 && queues('$3', '.contested') === $1`, `$1 queues have two owners: $2 and $3`},
		{`Both handled order (\d+) from (\S+)\.`, `has('.contested', '$2') && counted('duplicated') > 0`, `Both handled order $1 from $2`},
		{`Every queue had one owner`, `all('.contested').length === 0 && queues('no owner') === 0`, `carla [^\n]*released queues`},

		{`bert hangs .* owns (\d+) queues`, `has('.owner', 'handler hangs') && queues('bert') === $1`, `made to hang`},
		{`bert hangs .* owns no queue`, `has('.owner', 'handler hangs') && queues('bert') === 0`, `made to hang`},
		{`bert's return`, `!has('.owner', 'handler hangs')`, `was released`},

		{`broker-a (\d+)%, broker-b (\d+)%, broker-c (\d+)% and broker-d (\d+)%`,
			`share('broker-a', $1) && share('broker-b', $2) && share('broker-c', $3) && share('broker-d', $4)`, `slowed down|fault table`},
		{`1 slow, no tolerance.* avoided no broker`, `marked('avoided') === '' && node('broker-a/0', '+800 ms')`, `^[^\n]*broker-a/0 was slowed down`},
		{`2 slow, no tolerance.* avoided no broker`, `marked('avoided') === '' && node('broker-b/0', '+800 ms')`, `broker-b/0 was slowed down`},
		{`0 slow.* avoided no broker`, `marked('avoided') === '' && !has('.replica', '+800 ms')`, `^[^\n]*may send to broker-. again`},
		{`avoided (broker-.)\.`, `marked('avoided') === '$1'`, `avoids $1`},
		{`avoided (broker-.) and (broker-.)\.`, `marked('avoided') === '$1 and $2' && marked('in turns') === ''`, `avoids $1.*avoids $2|avoids $2.*avoids $1`},
		{`avoided (broker-. and broker-.) in turns, (\d) at a time`, `marked('in turns') === '$1'`, `^[^\n]*only $2 of $1 at a time`},

		{`With 1 name server running`, `node('ns-0', 'stopped') && !node('ns-1', 'stopped')`, `ns-0 was killed`},
		{`With no name server running`, `node('ns-0', 'stopped') && node('ns-1', 'stopped')`, `ns-1 was killed`},
		{`had all routes`, `['ns-0', 'ns-1'].every(n => node(n, 'broker-b') && !node(n, 'no route'))`, `to its routes`},
		{`route expired.* broker-a got (\d+)%`, `node('ns-0', 'broker-b: no route') && share('broker-a', $1)`, `dropped [^\n]*broker-b`},
		{`and then got (\d+)%`, `!node('ns-0', 'no route') && share('broker-b', $1)`, `added [^\n]*broker-b`},

		{`(\S+) took over.* (\S+) is back as a slave`, `node('$1', 'epoch') && node('$2', 'in sync')`, `$1 was elected master`},
		{`(broker-\w+)/(\d) took over`, `node('controller/$1', 'master: $1/$2')`, `controller/$1 began an election`},
		{`(\S+) won([^.]+)`, `node('$1', 'epoch')`, `$1 won$2`},
		{`([1-9]\d+) never reached`, `counted('lost') >= $1`, `removed the last`},
		{`stored (\d+) of the failed sends`, `counted('delivered') + counted('lost') + counted('waiting') - counted('sent') >= $1`, `elect`},
		{`refused to elect (\S+),`, `node('$1', 'not electable') && all('.replica .bad').length === 1`, `refused to elect $1`},

		{`anna got (\d+) orders and (\d+) duplicates`, `counted('delivered') >= $1 && counted('duplicated') >= $2`, `is delivered twice`},
	}
}

func (b *browser) text(selector string) (text string) {
	b.Helper()
	require.NoError(b, json.Unmarshal([]byte(b.eval(fmt.Sprintf(`document.querySelector(%q).innerText`, selector))), &text))
	return text
}

// checkAgreement compares a step's result with the picture, and with the events after the earlier ones. It returns the number of events.
func (b *browser) checkAgreement(earlier int) (events int) {
	b.Helper()
	result := strings.Join(strings.Fields(b.text(".result")), " ")
	var wanted []string
	for _, c := range claims() {
		pattern := regexp.MustCompile(c.text)
		match := pattern.FindStringSubmatchIndex(result)
		if match != nil {
			b.until(fmt.Sprintf("{ %s %s }", pictureQueries, pattern.ExpandString(nil, c.picture, result, match)))
			wanted = append(wanted, string(pattern.ExpandString(nil, c.event, result, match)))
		}
	}
	assert.NotEmpty(b, wanted, "no claim covers %q", result)

	b.click("nav", "Events")
	b.see(".filters", "Containing")
	var sentences []string
	require.NoError(b, json.Unmarshal([]byte(b.eval(`[...document.querySelectorAll('.events .text')].map(e => e.innerText)`)), &sentences))
	for _, event := range wanted {
		assert.Regexp(b, "(?s)"+event, strings.Join(sentences[:len(sentences)-earlier], "\n"), result)
	}
	b.click("nav", "Lessons")
	b.see(".result", "What happened")
	return len(sentences)
}

// checkLayout fails if a part of a lesson is below the window, or if the list of events cuts a line.
func (b *browser) checkLayout(name string) {
	b.Helper()
	assert.Equal(b, "[]", b.eval(`{
		const below = (selector, limit) => [...document.querySelectorAll(selector)].filter(e => e.getBoundingClientRect().bottom > limit + 1);
		const listEnd = document.querySelector('.latest').getBoundingClientRect().bottom;
		[...below('.evidence > *', innerHeight), ...below('.latest .events, .latest li', listEnd)].map(e => e.className || e.tagName)
	}`), name)
}

// checkBothLanguages checks the layout of a finished step, and leaves the page in English.
func (b *browser) checkBothLanguages(name string) {
	b.Helper()
	b.checkLayout(name)
	b.screenshot(name)
	b.click("header", "中文")
	b.see(".lesson-title", "结束课程")
	b.checkLayout("zh-" + name)
	b.checkChinese(name)
	b.click("header", "English")
	b.see(".result", "What happened")
}
