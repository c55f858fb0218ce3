package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/time/rate"

	"github.com/pocketmq/pocketmq"
)

var apache = flag.String("apache", "", "name server of the Apache RocketMQ that .ci/jobs starts")

func connectApache(t *testing.T, s *shop) broker {
	if *apache == "" {
		t.Skip("needs -apache: run .ci/long jobs")
	}
	t.Parallel()
	s.log = slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	b, err := s.connect(t.Context(), *apache)
	require.NoError(t, err)
	t.Cleanup(func() { s.stop(b.Shutdown) })
	return b
}

func eventually(t *testing.T, condition func() bool) {
	t.Helper()
	require.Eventually(t, condition, 2*time.Minute, 100*time.Millisecond)
}

func TestApacheRunsTheShop(t *testing.T) {
	ctx := t.Context()
	s, mail := newShop(t, 2*time.Second)
	b := connectApache(t, s)
	s.remindAfter = 10 * time.Second
	s.mailLimit.SetLimit(rate.Inf)
	relay, err := s.startJobs(ctx, b)
	require.NoError(t, err)
	defer relay.Close()

	want := []string{"thank you for order express", "please pay order express"}
	for i := range 40 {
		id := fmt.Sprint(i)
		require.NoError(t, s.place(ctx, order{id: id, email: "busy@example.com"}))
		require.NoError(t, s.pay(ctx, id))
		want = append(want, "thank you for order "+id)
	}
	require.Error(t, s.place(ctx, order{id: "rolled-back", email: "none"}))
	eventually(t, func() bool { return relay.Flush(ctx) == nil })
	require.NoError(t, s.place(ctx, order{id: "express", email: "ann@example.com", express: true}))
	eventually(t, func() bool { return len(column(t, s.db, `SELECT job FROM done`)) == 3*41 })
	assert.ElementsMatch(t, want, mail.received())
	place := slices.Index(column(t, s.db, transcoded), "express")
	t.Log("videos before the urgent one:", place)
	assert.Less(t, place, 30)

	_, err = b.Admin().JobCounts(ctx, "mail")
	assert.ErrorIs(t, err, pocketmq.ErrNotSupported)
	_, err = b.Admin().Jobs(ctx, "mail", "", 0)
	assert.ErrorIs(t, err, pocketmq.ErrNotSupported)
	_, err = b.Admin().FindJobs(ctx, "mail", "express")
	assert.ErrorIs(t, err, pocketmq.ErrNotSupported)
	_, err = b.Admin().Lag(ctx, "mail")
	assert.NoError(t, err)
}

// probe is a priority topic and a consumer group at Apache RocketMQ.
type probe struct {
	*testing.T
	broker
	name       string
	producer   *pocketmq.Producer
	deliveries chan *pocketmq.MessageExt
}

func newProbe(t *testing.T) *probe {
	p := &probe{T: t, broker: connectApache(t, new(shop)), deliveries: make(chan *pocketmq.MessageExt, 1000)}
	p.name = fmt.Sprint(t.Name(), time.Now().Unix())
	err := p.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: p.name, ReadQueues: 3, MessageType: pocketmq.MessageTypePriority})
	require.NoError(t, err)
	p.producer, err = p.StartProducer(t.Context(), pocketmq.ProducerConfig{SendTimeout: time.Minute})
	require.NoError(t, err)
	return p
}

func (p *probe) send(m pocketmq.Message) *pocketmq.SendResult {
	m.Topic = p.name
	m.Body = []byte("job")
	result, err := p.producer.Send(p.Context(), &m)
	require.NoError(p, err)
	return result
}

func (p *probe) consume(cfg pocketmq.ConsumerConfig, handle func(context.Context, *pocketmq.MessageExt) error) *pocketmq.Consumer {
	cfg.Group = p.name
	cfg.Subscriptions = map[string]pocketmq.Filter{p.name: {}}
	cfg.From = pocketmq.FromFirstOffset
	cfg.Handler = pocketmq.EachMessage(func(ctx context.Context, m *pocketmq.MessageExt) error {
		p.deliveries <- m.Clone()
		return handle(ctx, m)
	})
	c, err := p.StartConsumer(p.Context(), cfg)
	require.NoError(p, err)
	return c
}

func (p *probe) next() *pocketmq.MessageExt {
	select {
	case m := <-p.deliveries:
		return m
	case <-time.After(2 * time.Minute):
		p.Fatal("no delivery")
		return nil
	}
}

// retryGap returns the time between the two attempts of a job that asks for wait.
func (p *probe) retryGap(pop bool, wait time.Duration) time.Duration {
	p.consume(pocketmq.ConsumerConfig{Pop: pop, MaxReconsume: 1}, func(context.Context, *pocketmq.MessageExt) error {
		return pocketmq.RetryIn(errors.New("busy"), wait)
	})
	p.send(pocketmq.Message{})
	p.next()
	failed := time.Now()
	assert.EqualValues(p, 1, p.next().ReconsumeTimes)
	p.Log("retry after", time.Since(failed))
	return time.Since(failed)
}

func TestApacheKeepsTheWaitOfAPoppedJobAndItsDeadLetter(t *testing.T) {
	p := newProbe(t)
	assert.InDelta(t, 43, p.retryGap(true, 31*time.Second).Seconds(), 13, "the next level is 60 s")
	var letters []*pocketmq.MessageExt
	eventually(t, func() bool {
		letters, _ = p.Admin().DeadLetters(t.Context(), p.name, pocketmq.Query{}) // the topic may not exist yet
		return len(letters) > 0
	})
	assert.Equal(t, "busy", letters[0].LastError())
	require.NoError(t, p.Admin().ResendDeadLetter(t.Context(), letters[0]))
	p.next()
	_, err := p.Admin().DeleteDeadLetters(t.Context(), p.name, nil)
	assert.ErrorIs(t, err, pocketmq.ErrNotSupported)
}

func TestApacheRoundsUpTheWaitOfAPulledJob(t *testing.T) {
	assert.Greater(t, newProbe(t).retryGap(false, 11*time.Second), 29*time.Second)
}

func TestApacheUsesItsOwnLastLevelForAPulledJob(t *testing.T) {
	assert.Less(t, newProbe(t).retryGap(false, 24*time.Hour), time.Minute, "that level is 2 s here")
}

func TestApacheRunsALongJobOnceAndCountsNoHandBack(t *testing.T) {
	p := newProbe(t)
	cfg := pocketmq.ConsumerConfig{Pop: true, ConsumeTimeout: -1, InvisibleDuration: 10 * time.Second}
	c := p.consume(cfg, func(ctx context.Context, _ *pocketmq.MessageExt) error {
		<-ctx.Done()
		return ctx.Err()
	})
	p.send(pocketmq.Message{})
	p.next()
	time.Sleep(4 * cfg.InvisibleDuration)
	assert.Empty(t, p.deliveries)
	require.NoError(t, c.Close())
	p.consume(cfg, func(context.Context, *pocketmq.MessageExt) error { return nil })
	assert.Zero(t, p.next().ReconsumeTimes)
}

func TestApacheHidesTheJobOfALostWorkerForItsInvisibleTime(t *testing.T) {
	p := newProbe(t)
	lost, err := pocketmq.NewSimpleConsumer(pocketmq.SimpleConsumerConfig{
		NameServers: []string{*apache}, Transport: pocketmq.TCP("127.0.0.1"),
		Group: p.name, Subscriptions: map[string]pocketmq.Filter{p.name: {}}, From: pocketmq.FromFirstOffset,
	})
	require.NoError(t, err)
	require.NoError(t, lost.Start(t.Context()))
	sent := time.Now()
	p.send(pocketmq.Message{})
	for _, err = range lost.Messages(t.Context()) {
		break
	}
	require.NoError(t, errors.Join(err, lost.Close()))
	p.consume(pocketmq.ConsumerConfig{Pop: true}, func(context.Context, *pocketmq.MessageExt) error { return nil })
	assert.EqualValues(t, 1, p.next().ReconsumeTimes)
	assert.Greater(t, time.Since(sent), 59*time.Second)
}

func TestApacheSpreadsPriorityZero(t *testing.T) {
	p := newProbe(t)
	assert.NotEqual(t, p.send(pocketmq.Message{}).Queue, p.send(pocketmq.Message{}).Queue)
}

func TestApacheRetriesAnUrgentJobAfterTheBacklog(t *testing.T) {
	const backlog = 60
	p := newProbe(t)
	for range backlog {
		p.send(pocketmq.Message{Priority: normal})
	}
	p.send(pocketmq.Message{Priority: urgent, Tag: "urgent"})
	p.consume(pocketmq.ConsumerConfig{Pop: true, Concurrency: 1}, func(_ context.Context, m *pocketmq.MessageExt) error {
		if m.Tag == "urgent" && m.ReconsumeTimes == 0 {
			return pocketmq.RetryIn(errors.New("busy"), time.Second)
		}
		time.Sleep(500 * time.Millisecond)
		return nil
	})
	var places []int
	for i := range backlog + 2 {
		if p.next().Tag == "urgent" {
			places = append(places, i)
		}
	}
	assert.Equal(t, []int{0, backlog + 1}, places)
}

func TestApacheRefusesARecallByDefault(t *testing.T) {
	p := newProbe(t)
	_, err := p.producer.Recall(t.Context(), p.name, p.send(pocketmq.Message{Delay: time.Hour}).RecallHandle)
	assert.ErrorIs(t, err, pocketmq.ErrNoPermission)
}
