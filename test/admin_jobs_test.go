package pocketmq_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// listedJobs describes the jobs of group g, and checks that its counts agree.
func listedJobs(t *testing.T, a *pocketmq.Admin) (lines []string) {
	t.Helper()
	jobs, err := a.Jobs(t.Context(), "g", "", -1)
	require.NoError(t, err)
	n := make(map[pocketmq.JobState]int64)
	for _, j := range jobs {
		n[j.State]++
		line := fmt.Sprintf("%s %s", j.State, j.Body)
		if !j.Due.IsZero() {
			line += fmt.Sprintf(" in %.0fh", time.Until(j.Due).Hours())
		}
		if j.LastError() != "" {
			line += fmt.Sprintf(" after %d: %s", j.ReconsumeTimes, j.LastError())
		}
		lines = append(lines, line)
	}
	counts, err := a.JobCounts(t.Context(), "g")
	require.NoError(t, err)
	assert.Equal(t, pocketmq.JobCounts{Waiting: n["waiting"], Running: n["running"], Retrying: n["retrying"], Scheduled: n["scheduled"], Dead: n["dead"]}, counts)
	return lines
}

// obeyBody is a handler that does what a message says.
func obeyBody(ctx context.Context, ms []*pocketmq.MessageExt) error {
	switch string(ms[0].Body) {
	case "fail":
		return pocketmq.RetryIn(errors.New("busy"), time.Hour)
	case "die":
		return pocketmq.DeadLetter(errors.New("invalid"))
	case "hang":
		<-ctx.Done()
	}
	return ctx.Err()
}

func TestJobsAreTheSameForEveryWayToConsume(t *testing.T) {
	for name, cfg := range map[string]pocketmq.ConsumerConfig{
		"pulls": {}, "pop": {Pop: true}, "lite": {LiteTopics: true},
		"pulls in a namespace": {Namespace: "ns"}, "lite in a namespace": {LiteTopics: true, Namespace: "ns"},
	} {
		t.Run(name, func(t *testing.T) {
			rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
				c := rig.Run(t, pocketmq.ClusterConfig{Transport: over})
				ctx, cfg := t.Context(), cfg
				a, err := pocketmq.NewAdmin(pocketmq.AdminConfig{NameServers: c.NameServerAddrs(), Transport: over, Namespace: cfg.Namespace})
				require.NoError(t, err)
				require.NoError(t, a.Start(ctx))
				defer a.Close()
				require.NoError(t, a.CreateTopic(ctx, pocketmq.TopicConfig{Name: "T", ReadQueues: 1}))
				cfg.Group, cfg.Subscriptions, cfg.Handler = "g", rig.All("T"), obeyBody
				co := rig.Consumer(t, c, cfg)
				p := rig.Producer(t, c, pocketmq.ProducerConfig{Namespace: cfg.Namespace})
				send := func(body string, delay time.Duration) {
					m := &pocketmq.Message{Topic: "T", Body: []byte(body), Delay: delay}
					if cfg.LiteTopics {
						m.LiteTopic = body
					}
					_, err := p.Send(ctx, m)
					require.NoError(t, err)
					time.Sleep(40 * time.Second)
				}
				for _, body := range []string{"fail", "succeed", "die", "hang"} {
					send(body, 0)
				}
				send("later", 5*time.Hour)
				_, err = p.Send(ctx, &pocketmq.Message{Topic: "other", Body: []byte("x"), Delay: 9 * time.Hour})
				require.NoError(t, err)
				rest := []string{"retrying fail in 1h after 1: busy", "scheduled later in 5h", "dead die after 1: invalid"}
				assert.Equal(t, append([]string{"running hang"}, rest...), listedJobs(t, a))

				scheduled, total, err := a.Scheduled(ctx, "", 1)
				require.NoError(t, err)
				assert.Equal(t, []any{3, "g", "T", "busy"}, []any{total, scheduled[0].RetryGroup, scheduled[0].Topic, scheduled[0].LastError()})
				original, err := a.MessageAt(ctx, rig.Queue("T", "broker-a", 0), 0)
				require.NoError(t, err)
				deliveries, err := a.Deliveries(ctx, original)
				require.NoError(t, err)
				assert.Equal(t, []pocketmq.Delivery{{Group: "g", State: "retrying", Failures: 1, Due: scheduled[0].Due, LastError: "busy"}}, deliveries)

				require.NoError(t, co.Close())
				require.NoError(t, c.Kill("broker-a", 0))
				require.NoError(t, c.Restart(ctx, "broker-a", 0))
				send("new", 0)
				require.NoError(t, c.FullDisk("broker-a", 0, true))
				assert.Equal(t, append([]string{"waiting hang", "waiting new"}, rest...), listedJobs(t, a))
				require.NoError(t, c.FullDisk("broker-a", 0, false))

				_, err = a.DeleteDeadLetters(ctx, "g", nil)
				require.NoError(t, err)
				mqtest.FastForward(t, c, 6*time.Hour)
				assert.ElementsMatch(t, []string{"waiting hang", "waiting new", "waiting later", "waiting fail after 1: busy"}, listedJobs(t, a))
				require.NoError(t, a.DeleteGroup(ctx, "g"))
				assert.Empty(t, listedJobs(t, a))
			})
		})
	}
}

func TestJobsBehindAnOrderedRetryWait(t *testing.T) {
	for pop, retry := range map[bool]string{false: "retrying fail in 1h", true: "retrying fail in 1h after 1: busy"} {
		t.Run(fmt.Sprint("pop ", pop), func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
				mqtest.Publish(t, c, rig.Text("T", "fail"), rig.Text("T", "a"), rig.Text("T", "b"))
				rig.Consumer(t, c, pocketmq.ConsumerConfig{
					Group: "g", Subscriptions: rig.All("T"), Handler: obeyBody, Orderly: true, Pop: pop, BatchSize: 2, From: pocketmq.FromFirstOffset,
				})
				time.Sleep(time.Minute)
				assert.Equal(t, []string{"waiting a", "waiting b", retry}, listedJobs(t, c.Admin()))
			})
		})
	}
}

func TestADurableBrokerListsTheJobsOfATopicThatTheGroupHasLeft(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Topics: map[string]int{"T": 1, "other": 1}})
		worker := pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: obeyBody, Pop: true}
		co := rig.Consumer(t, c, worker)
		mqtest.Publish(t, c, rig.Text("T", "fail"))
		time.Sleep(time.Second)
		require.NoError(t, co.Close())
		later := rig.Text("T", "later")
		later.Delay = 2 * time.Hour
		mqtest.Publish(t, c, rig.Text("T", "now"), later)
		worker.Subscriptions = rig.All("other")
		rig.Consumer(t, c, worker)
		time.Sleep(time.Second)
		assert.Equal(t, []string{"waiting now", "retrying fail in 1h after 1: busy", "scheduled later in 2h"}, listedJobs(t, c.Admin()))
	})
}

func TestAJobFailsIfItsErrorIsANilPointer(t *testing.T) {
	rig.EachInBubble(t, map[string]bool{"pulls": false, "POP": true}, func(t *testing.T, pop bool) {
		c, err := rig.StartCluster(t.Context(), t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}}) // mqtest fails a test on a panic
		require.NoError(t, err)
		defer c.Close()
		nilPointer := func(context.Context, []*pocketmq.MessageExt) error { return (*fs.PathError)(nil) }
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: nilPointer, Pop: pop})
		mqtest.Publish(t, c, rig.Text("T", "job"))
		time.Sleep(6 * time.Second) // pulls commit every 5 s, and the retry is due after 10 s
		jobs := listedJobs(t, c.Admin())
		require.Len(t, jobs, 1)
		assert.Regexp(t, "^retrying job .* nil pointer", jobs[0])
	})
}

func TestJobListsSpanPagesAndBrokers(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: over, Topics: map[string]int{"T": 2}, Groups: []pocketmq.BrokerGroup{{Name: "a"}, {Name: "b"}}})
		ctx, a := t.Context(), c.Admin()
		require.NoError(t, rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: obeyBody}).Close())
		p := rig.Producer(t, c, pocketmq.ProducerConfig{CompressOver: -1})
		for state, delay := range map[pocketmq.JobState]time.Duration{pocketmq.JobWaiting: 0, pocketmq.JobScheduled: time.Hour} {
			var sent, listed []string
			for range 16 {
				res, err := p.Send(ctx, &pocketmq.Message{Topic: "T", Body: []byte(strings.Repeat("x", 400<<10)), Delay: delay})
				require.NoError(t, err)
				sent = append(sent, res.MsgID)
			}
			jobs, err := a.Jobs(ctx, "g", state, -1)
			require.NoError(t, err)
			for _, j := range jobs {
				listed = append(listed, j.MsgID)
			}
			assert.ElementsMatch(t, sent, listed)
		}
		jobs, err := a.Jobs(ctx, "g", "", 5)
		require.NoError(t, err)
		assert.Equal(t, 10, len(jobs))
		_, err = a.Jobs(ctx, "g", "done", 0)
		assert.ErrorIs(t, err, pocketmq.ErrInvalidConfig)

		require.NoError(t, c.Kill("b", 0))
		counts, err := a.JobCounts(ctx, "g")
		assert.ErrorIs(t, err, pocketmq.ErrUnreachable)
		assert.Equal(t, pocketmq.JobCounts{Waiting: 8, Scheduled: 8}, counts)
	})
}
