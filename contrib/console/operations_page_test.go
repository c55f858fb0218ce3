package console_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/console"
	"github.com/pocketmq/pocketmq/mqtest"
)

func (b *browser) press(key string, code int) {
	for _, event := range []string{"keyDown", "keyUp"} {
		b.call("Input.dispatchKeyEvent", fmt.Sprintf(`{"type": %q, "key": %q, "windowsVirtualKeyCode": %d, "text": %q}`, event, key, code, map[string]string{"Enter": "\r"}[key]))
	}
}

func (b *browser) focus(selector string) {
	b.Helper()
	b.until(fmt.Sprintf(`{ const e = document.querySelector(%q); e.focus(); document.activeElement === e }`, selector))
}

// onDarkPhone takes a screenshot at 390 px in dark mode.
func (b *browser) onDarkPhone(name string) {
	b.Helper()
	b.resize(390, 900)
	b.call("Emulation.setEmulatedMedia", `{"features": [{"name": "prefers-color-scheme", "value": "dark"}]}`)
	b.screenshot(name)
	assert.Equal(b, "390", b.eval(`Math.max(390, document.documentElement.scrollWidth, ...[...document.querySelectorAll('summary')].map(e => e.getBoundingClientRect().right))`), name)
	b.call("Emulation.setEmulatedMedia", `{"features": []}`)
	b.resize(1280, 900)
}

func TestBrowserPagesThroughWholeMessages(t *testing.T) {
	b := openBrowser(t)
	timings := mqtest.Fast()
	timings.TransactionImmunity = time.Hour // the transaction stays open however slow the browser is
	c := mqtest.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"orders": 1}, Timings: timings})
	body := `{"b":12345678901234567890,"2":[1.0,{}],"name":"a, ` + "\u202e" + `b","pad":"` + strings.Repeat("x", 5000) + `","end":true}`
	mqtest.Publish(t, c, &pocketmq.Message{Topic: "orders", Tag: "paid", Keys: []string{"order-1"}, Body: []byte(body)})
	for i := range 52 {
		mqtest.Publish(t, c, &pocketmq.Message{Topic: "orders", Body: fmt.Append(nil, "order ", i)})
	}
	_, err := c.StartConsumer(t.Context(), pocketmq.ConsumerConfig{
		Group: "billing", From: pocketmq.FromFirstOffset, MaxReconsume: pocketmq.NoRetries, Subscriptions: map[string]pocketmq.Filter{"orders": pocketmq.Tags("paid")},
		Handler: func(context.Context, []*pocketmq.MessageExt) error { return errors.New("declined") },
	})
	require.NoError(t, err)
	prepare(t, c, "orders")
	b.open(serve(t, c, console.Config{AllowChanges: true}) + "/#messages/orders")

	b.see("summary", "order 51")
	b.focus(".pager button:last-child")
	b.press("Enter", 13)
	b.see(".pager", "Page 2")
	assert.Equal(t, `["Next",3]`, b.eval(`[document.activeElement.innerText, document.querySelectorAll('tbody tr').length]`))
	b.focus("tr:last-child summary")
	b.press("Enter", 13)
	b.see("pre", "{\n  \"b\": 12345678901234567890,\n  \"2\": [\n    1.0,\n    {}\n  ],\n  \"name\": \"a, ⟨U+202E⟩b\",")
	b.see("pre", `"end": true`)
	b.see(".deliveries", "billing dead letter")
	assert.Equal(t, `"SUMMARY"`, b.eval(`document.activeElement.tagName`))
	b.screenshot("message")
	b.onDarkPhone("message-phone")
	b.fill("search", "tag", "paid")
	b.click("#search", "Search")
	b.until(`document.querySelectorAll('tbody tr').length === 1`)

	b.click("nav", "Groups")
	b.click("#view", "billing")
	b.focus(`[data-key="dead"] tr summary`)
	mqtest.Publish(t, c, &pocketmq.Message{Topic: "orders", Tag: "paid", Body: []byte("second")})
	b.see(`[data-key="dead"] summary`, "second")
	assert.Contains(t, b.eval(`document.activeElement.closest('summary').innerText`), "1234", "the focus follows its row")
	assert.Equal(t, "[true,true]", b.eval(`{
		const box = selector => document.querySelector('[data-key="dead"] tbody ' + selector).getBoundingClientRect();
		[box('td:nth-last-child(2)').width >= 250, box('td:last-child button + button').left - box('td:last-child button').right >= 4]
	}`), "the last error has room, and the buttons are apart")
	b.screenshot("dead-letters")
	b.onDarkPhone("dead-letters-phone")

	b.click("nav", "Transactions")
	b.until(`document.querySelector('[data-head=Message] details').open = true`)
	b.see("pre", "prepared")
	b.click("nav", "Brokers")
	b.click("#view", "broker-a/0")
	b.see("td", "brokerName")
}

func TestBrowserManagesTopicsAndGroups(t *testing.T) {
	b := openBrowser(t)
	topics := make(map[string]int)
	for i := range 120 {
		topics[fmt.Sprint("topic-", i)] = 1
	}
	c := mqtest.Run(t, pocketmq.ClusterConfig{Topics: topics})
	b.open(serve(t, c, console.Config{AllowChanges: true}) + "/#topics")
	b.see(".pager", "1 to 50 of 120")
	b.fill("create-topic", "name", "topic-1")
	b.click("#create-topic", "Create")
	b.see("#notice", "topic-1 exists")
	b.fill("create-topic", "name", "audit")
	b.fill("create-topic", "queues", "2")
	b.fill("create-topic", "type", "FIFO")
	b.click("#create-topic", "Create")
	b.see("#notice", "Created audit")
	b.focus("[data-input=topics]")
	b.call("Input.insertText", `{"text": "AUD"}`)
	b.until(`document.querySelectorAll('tbody tr').length === 1`)
	b.onDarkPhone("topics-phone")

	b.click("#view", "audit")
	b.fill("change-topic", "retention", "1d")
	b.fill("change-topic", "writeQueues", "1")
	b.click("#change-topic", "Save")
	b.click("dialog", "Change")
	b.see("tr", "broker-a\t2\t1\tRW-\tFIFO\tno\tno\t1d")
	b.screenshot("topic-settings")
	b.focus("#delete-topic button")
	b.press("Enter", 13)
	b.see("dialog", "Delete the topic audit")
	b.onDarkPhone("confirm-phone")
	b.press("Escape", 27)
	b.until(`document.activeElement.innerText === 'Delete this topic'`)
	_, err := c.Admin().Route(t.Context(), "audit")
	require.NoError(t, err)
	b.click("#view", "Delete this topic")
	b.click("dialog", "Delete")
	b.see("#view", "No name matches")

	b.click("nav", "Groups")
	b.fill("create-group", "name", "ledger")
	b.fill("create-group", "fifo", "yes")
	b.click("#create-group", "Create")
	b.click("#view", "ledger")
	b.fill("change-group", "maxRetries", "3")
	b.click("#change-group", "Save")
	b.see("#view", "FIFO · Up to 3 retries")
	b.fill("reset", "topic", "topic-1")
	b.click("#reset", "Reset")
	b.see("dialog", "ledger does not read topic-1")
	b.click("dialog", "Cancel")
	require.NoError(t, c.Admin().CreateSubscription(t.Context(), "ledger", "topic-1"))
	b.see(`[data-key="subscriptions"]`, "declared")
	b.click(`[data-key="subscriptions"]`, "End")
	b.see("dialog", "End the subscription of ledger to topic-1?")
	b.click("dialog", "End")
	b.see(`[data-key="subscriptions"]`, "No subscriptions")
	b.click("#view", "Delete this group")
	b.click("dialog", "Delete")
	b.see("#view", "No groups")

	b.click("nav", "Overview")
	b.click(`[data-key="broker-a/0"]`, "Kill")
	b.see("dialog", "Kill broker-a/0?")
	assert.NotNil(t, c.Master("broker-a"))
	b.click("dialog", "Kill")
	b.see(`[data-key="broker-a/0"]`, "stopped")
}

func TestBrowserGivesEachDialogItsOwnResult(t *testing.T) {
	b := openBrowser(t)
	b.open(serve(t, mqtest.Run(t, pocketmq.ClusterConfig{}), console.Config{AllowChanges: true}))
	b.see("#view", "broker-a")
	b.eval(`import('./forms.js').then(async ({confirmed}) => {
		const answers = ['no', 'yes', 'no'].map(answer => { // faster than a dialog's close event
			const agreed = confirmed('Delete', 'Sure?');
			document.querySelector('dialog[open] [value=' + answer + ']').click();
			return agreed;
		});
		window.answers = await Promise.all(answers);
	})`)
	b.until(`'answers' in window`)
	assert.Equal(t, "[false,true,false]", b.eval("answers"))
}

func TestBrowserListsLiteTopics(t *testing.T) {
	b := openBrowser(t)
	c := mqtest.Run(t, pocketmq.ClusterConfig{})
	require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "sessions", MessageType: pocketmq.MessageTypeLite}))
	require.NoError(t, c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "agents", Lite: pocketmq.LiteGroup{Parent: "sessions", Wildcard: true}}))
	mqtest.Publish(t, c, &pocketmq.Message{Topic: "sessions", Properties: map[string]string{"__LITE_TOPIC": "user-17"}, Body: []byte("hello")})
	b.open(serve(t, c, console.Config{AllowChanges: true}) + "/#groups/agents")
	b.see(`[data-key="lite"]`, "user-17")
	b.see("td", "broker-a:lite")
	b.see(`[data-key="jobs"] summary`, "hello")
	b.screenshot("lite")
}
