package console_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/console"
	"github.com/pocketmq/pocketmq/mqtest"
)

// listedJobs returns the state and the tag of each job.
func listedJobs(a api, path string) (list []string) {
	a.Helper()
	for _, job := range fetch[struct{ Jobs []struct{ State, Tag string } }](a, path).Jobs {
		list = append(list, job.State+" "+job.Tag)
	}
	return list
}

// startWorker consumes the topic orders with POP. A job's tag decides whether it fails or blocks the only handler.
func startWorker(t *testing.T, c *pocketmq.Cluster) {
	done := t.Context().Done()
	_, err := c.StartConsumer(t.Context(), pocketmq.ConsumerConfig{
		Group: "workers", Pop: true, Concurrency: 1, MaxReconsume: 1, From: pocketmq.FromFirstOffset,
		Subscriptions: map[string]pocketmq.Filter{"orders": {}},
		Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error {
			switch msgs[0].Tag {
			case "webhook":
				return pocketmq.RetryIn(errors.New("<b>refused</b>"), time.Hour)
			case "export":
				<-done
			}
			return nil
		},
	})
	require.NoError(t, err)
}

func TestJobsAreFoundRunAndGivenUp(t *testing.T) {
	inBubble(t, func(c *pocketmq.Cluster, a api) {
		const jobs = "groups/workers/jobs"
		startWorker(a.T, c)
		webhook := a.post("topics/orders/messages", `{"tag": "webhook", "keys": ["a/1"], "body": "1"}`)
		a.post("topics/orders/messages", fmt.Sprintf(`{"tag": "reminder", "keys": ["a/1", %q], "body": "1", "delay": "2h"}`, webhook.ID))
		a.post("topics/orders/messages", `{"tag": "invoice", "keys": ["a/2"], "body": "2", "delay": "3h"}`)
		time.Sleep(5 * time.Second)
		assert.Equal(a, []string{"retrying webhook", "scheduled reminder"}, listedJobs(a, jobs+"?key=a/1"))
		assert.Equal(a, []string{"retrying webhook"}, listedJobs(a, jobs+"?key=a/1&limit=1"))

		byID := fmt.Sprintf(`{"id": %q}`, webhook.ID)
		a.post(jobs+"/run", byID)
		time.Sleep(5 * time.Second)
		assert.Equal(a, []string{"dead webhook", "scheduled reminder"}, listedJobs(a, jobs+"?key=a/1"), "an ID does not select by key")
		assert.Contains(a, a.call(409, "POST", jobs+"/cancel", byID).Error, "is a dead letter")

		a.post(jobs+"/cancel", `{"key": "a/1"}`)
		assert.Equal(a, []string{"scheduled invoice", "dead webhook"}, listedJobs(a, jobs), "a dead letter does not hinder the other jobs of its key")

		assert.Contains(a, a.call(404, "POST", jobs+"/run", `{"key": "a/3"}`).Error, "has no job")
		a.call(400, "GET", jobs+"?key=a/1&state=dead", "")
		for _, bad := range []string{``, `{"key": "a b"}`, `{"key": "a", "id": "b"}`} {
			a.call(400, "POST", jobs+"/cancel", bad)
		}
		readOnly, err := console.New(c, console.Config{})
		require.NoError(a, err)
		for _, path := range []string{"/run", "/cancel"} {
			api{a.T, readOnly}.call(403, "POST", jobs+path, `{"key": "a/2"}`)
		}
	})
}

func TestTheDemoHasJobsInEveryState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, err := console.StartDemo(t.Context(), console.DemoConfig{})
		require.NoError(t, err)
		for range 4 {
			time.Sleep(15 * time.Second)
			n, err := d.Cluster().Admin().JobCounts(t.Context(), "workers")
			require.NoError(t, err)
			assert.Positive(t, min(n.Waiting, n.Running, n.Retrying, n.Scheduled, n.Dead), "%+v", n)
			assert.Less(t, n.Waiting, int64(10))
		}
		began := time.Now()
		assert.NoError(t, d.Close())
		assert.Less(t, time.Since(began), time.Second, "Close does not wait for the running job")
	})
}

func TestBrowserFiltersFindsAndChangesJobs(t *testing.T) {
	b := openBrowser(t)
	c := mqtest.Run(t, pocketmq.ClusterConfig{})
	require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "orders", ReadQueues: 3, MessageType: pocketmq.MessageTypePriority}))
	send := func(tag, key string, priority int, delay time.Duration) {
		mqtest.Publish(t, c, &pocketmq.Message{Topic: "orders", Tag: tag, Keys: []string{key}, Body: []byte("1000"), Priority: priority, Delay: delay})
	}
	send("webhook", "order-1", 2, 0)
	send("export", "order-2", 1, 0)
	send("<i>reminder</i>", "order-1", 1, time.Hour)
	startWorker(t, c)
	b.open(serve(t, c, console.Config{AllowChanges: true}) + "/#groups/workers")
	const rows = `[data-key=jobs] tbody tr`
	count := func(state string, n int) {
		t.Helper()
		b.until(fmt.Sprintf(`document.querySelector('.counts [value=%s] b').innerText === '%d'`, state, n))
	}
	choose := func(state string) { b.until(`document.querySelector('.counts [value=` + state + `]').click() ?? true`) }
	listed := func(n int) {
		t.Helper()
		b.until(fmt.Sprintf(`document.querySelectorAll(%q).length === %d`, rows, n))
	}
	count("retrying", 1)
	count("running", 1)
	for i := range 52 {
		send("invoice", fmt.Sprint("invoice-", i), 0, 0)
	}
	count("waiting", 52)
	b.see(rows+":first-child", "Retrying\twebhook\torder-1\torders\t2")
	b.see(rows, "<b>refused</b>")
	b.see(rows, "<i>reminder</i>\torder-1\torders\t1")
	b.see("[data-key=jobs]", "Waiting: the first 10 of 52.")
	assert.Equal(t, "[true,0]", b.eval(`[document.querySelector('.counts').getBoundingClientRect().bottom < 250,
		document.querySelectorAll('[data-key=jobs] td :is(b, i)').length]`), "the counts come first, and text stays text")
	b.screenshot("jobs")
	b.onDarkPhone("jobs-phone")

	choose("waiting")
	listed(50)
	b.click("[data-key=jobs]", "Next")
	listed(2)
	choose("running")
	listed(1)
	b.click(rows, "Give up")
	b.click("dialog", "Give up")
	b.see("#notice.bad", "cancel a job of group workers")
	choose("running")

	b.focus("[data-key=jobs] input")
	b.call("Input.insertText", `{"text": "order-1"}`)
	listed(2)
	b.click(rows+":last-child", "Give up")
	b.see("dialog", "<i>reminder</i>")
	b.click("dialog", "Cancel")
	b.click(rows+":last-child", "Give up")
	b.click("dialog", "Give up")
	b.see("#notice", "Gave up the job")
	count("scheduled", 0)
	b.click(rows, "Run now")
	count("retrying", 0)
	b.see(rows, "Waiting\twebhook")

	b.open(serve(t, c, console.Config{}) + "/#groups/workers")
	b.see("header", "read-only")
	b.see(rows, "invoice")
	assert.Equal(t, "0", b.eval(`document.querySelectorAll('[data-post]').length`))
}

func TestTheDemoFastForwardsBesideItsRunningJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, err := console.StartDemo(t.Context(), console.DemoConfig{})
		require.NoError(t, err)
		defer func() { assert.NoError(t, d.Close()) }()
		h, err := console.New(d.Cluster(), console.Config{AllowChanges: true, Demo: d})
		require.NoError(t, err)
		api{t, h}.post("groups/shipping/add-consumer", "") // each step would wait for its backlog
		time.Sleep(10 * time.Second)
		began := time.Now()
		api{t, h}.post("fast-forward", `{"duration": "10m"}`)
		assert.Less(t, time.Since(began), 10*time.Second)
	})
}
