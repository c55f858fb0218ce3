package console_test

import (
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/contrib/console"
	"github.com/pocketmq/pocketmq/contrib/console/internal/lesson"
)

// english returns the words of a text that occur in most English sentences, and in no name.
func english(text string) []string {
	return regexp.MustCompile(`(?i)(^|[ "])(the|and|is|was|of|to|a|because|no|with|for) `).FindAllString(text, -1)
}

func TestEachLessonHasChineseTextsWhileTheAPIStaysEnglish(t *testing.T) {
	for _, which := range lesson.All() {
		t.Run(which.ID, func(t *testing.T) {
			withLearner(t, func(l learner) {
				run := l.start(which.ID)
				for i := range l.run().Steps {
					l.take(run, i+1)
				}
				for _, path := range []string{"/lessons", "/events"} {
					path = "/lessons/" + run + "/%s" + path
					assert.NotRegexp(l, `\p{Han}`, l.do("GET", fmt.Sprintf(path, "api"), "").Body.String())
					body := l.do("GET", fmt.Sprintf(path, "zh"), "").Body.String()
					texts := regexp.MustCompile(`"(?:text|about|conclusion|watch|button|result)":"((?:[^"\\]|\\.)*)"`).FindAllStringSubmatch(body, -1)
					require.NotEmpty(l, texts)
					for _, m := range texts {
						text, _, _ := strings.Cut(m[1], "：") // an error may follow
						assert.Regexp(l, `\p{Han}`, text)
						assert.Empty(l, english(text), text)
						assert.NotContains(l, m[1], "%!")
						assert.NotRegexp(l, `\p{Han} \p{Han}`, text, "a stray space")
					}
				}
			})
		})
	}
}

func TestChineseTextsNeedTheToken(t *testing.T) {
	withLearner(t, func(l learner) {
		l = l.with(console.Config{Token: "secret"})
		assert.Equal(l, 401, l.do("GET", "/zh/events", "").Code)
		assert.Equal(l, 401, l.do("GET", "/zh/lessons", "").Code)
	})
}

// checkChinese fails for English, and for text that its element cuts off.
func (b *browser) checkChinese(name string) {
	b.Helper()
	var page struct {
		Texts, Clipped []string
		Overflows      bool
	}
	require.NoError(b, json.Unmarshal([]byte(b.eval(`{
		const all = [...document.body.querySelectorAll('*')].filter(e => e.checkVisibility() && !e.closest('pre, summary, dd, td > .text'));
		const own = e => [...e.childNodes].filter(n => n instanceof Text).map(n => n.data).join(' ');
		({texts: all.flatMap(e => [own(e), e.title ?? '', e.ariaLabel ?? '', e.placeholder ?? '', ...[...e.options ?? []].map(o => o.text)]),
		  clipped: all.filter(e => own(e).trim() && e.clientWidth && e.scrollWidth > e.clientWidth + 1).map(own),
		  overflows: document.documentElement.scrollWidth > innerWidth})
	}`)), &page))
	for _, text := range slices.Compact(slices.Sorted(slices.Values(page.Texts))) {
		text, _, _ = strings.Cut(text, "：")
		assert.Empty(b, english(text), "%s: %s", name, text)
		isName := slices.Contains([]string{"English", "Action", "Elected", "Truncated", "Rebalanced"}, text)
		if regexp.MustCompile(`^[A-Z][a-z]+( |\.|$)`).MatchString(text) && !isName {
			b.Errorf("%s: %q is English", name, text)
		}
	}
	assert.Empty(b, page.Clipped, name)
	assert.False(b, page.Overflows, name)
	b.screenshot("zh-" + name)
}

func TestBrowserFollowsItsLanguageAndTheSwitch(t *testing.T) {
	b := openBrowser(t)
	d, err := console.StartDemo(t.Context(), console.DemoConfig{})
	require.NoError(t, err)
	defer func() { assert.NoError(t, d.Close()) }()
	h, err := console.New(d.Cluster(), console.Config{Demo: d, Events: d.Events(), AllowChanges: true})
	require.NoError(t, err)
	server := httptest.NewServer(h)
	defer server.Close()
	b.call("Emulation.setUserAgentOverride", `{"userAgent": "test", "acceptLanguage": "fr,zh-CN,en"}`)
	b.open(server.URL)
	b.see("header", "中文由模型翻译")
	b.click(".picture", "减速")
	b.see(".events", "规避")
	b.until(`document.querySelector('[data-choose=producer]').click() ?? true`)
	for _, width := range []int{1280, 390} {
		b.resize(width, 1100)
		for _, page := range [][2]string{
			{"overview", "最新事件"}, {"lessons", "消费者卡住"}, {"topics", "创建主题"}, {"topics/orders", "修改设置"}, {"groups", "创建消费者组"},
			{"groups/billing", "死信"}, {"groups/workers", "立即运行"}, {"messages/orders", "存储时间"}, {"scheduled", "先到期的在前"}, {"transactions", "未决的事务"},
			{"brokers", "主节点"}, {"brokers/broker-a%2F0", "的设置"}, {"events", "主要事件"},
		} {
			b.eval(fmt.Sprintf("location.hash = %q", page[0]))
			b.until(fmt.Sprintf("document.getElementById('view').textContent.includes(%q)", page[1]))
			b.checkChinese(fmt.Sprint(regexp.MustCompile(`\W`).ReplaceAllString(page[0], "-"), "-", width))
		}
	}
	b.resize(1280, 900)
	b.eval(`location.hash = 'lessons'`)
	b.click("[data-key=duplicates]", "开始")
	for i, button := range []string{"每次投递都扣款", "按位点去重", "按订单号去重"} {
		b.click(".step", button)
		b.until(fmt.Sprintf(`document.querySelectorAll('.figures tbody tr').length === %d`, i+1))
		b.checkChinese(fmt.Sprint("lesson-", i+1))
	}
	b.see(".step", "课程完成")

	b.click("header", "English")
	b.see(".step", "Lesson complete")
	b.open(server.URL)
	b.see("nav", "Overview")
	b.click("header", "中文")
	b.see("nav", "概览")
}
