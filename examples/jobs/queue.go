package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/outbox"
)

// Priorities count from 1, which also works at Apache RocketMQ.
const normal, urgent = 1, 2

// broker is a *pocketmq.Cluster, or a remote one.
type broker interface {
	Admin() *pocketmq.Admin
	StartProducer(context.Context, pocketmq.ProducerConfig) (*pocketmq.Producer, error)
	StartConsumer(context.Context, pocketmq.ConsumerConfig) (*pocketmq.Consumer, error)
	Shutdown(context.Context) error
}

// embed waits until the previous process of a deploy has released dir.
func (s *shop) embed(ctx context.Context, dir string) (broker, error) {
	knownTopics := pocketmq.BrokerConfig{DisableAutoCreateTopic: true} // a job with a mistyped topic stays in the outbox
	groups := []pocketmq.BrokerGroup{{Name: "broker-a", Config: knownTopics}}
	return pocketmq.StartCluster(ctx, pocketmq.ClusterConfig{Dir: dir, Durable: true, WaitForDir: true, Groups: groups, Logger: s.log})
}

// startJobs starts the workers and the relay. Mail has its own workers, so its rate limit holds up no video.
func (s *shop) startJobs(ctx context.Context, b broker) (*outbox.Relay, error) {
	handlers := map[string]func(context.Context, *pocketmq.MessageExt) error{"mail": s.work, "video": s.work, "reports": s.report}
	for queue, handler := range handlers {
		err := b.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: queue, ReadQueues: urgent + 1, MessageType: pocketmq.MessageTypePriority})
		if err != nil {
			return nil, err
		}
		_, err = b.StartConsumer(ctx, pocketmq.ConsumerConfig{
			Group:          queue,
			Subscriptions:  map[string]pocketmq.Filter{queue: {}},
			From:           pocketmq.FromFirstOffset,
			Pop:            true,
			Concurrency:    4,
			ConsumeTimeout: -1,
			Handler:        pocketmq.EachMessage(handler),
		})
		if err != nil {
			return nil, err
		}
	}
	p, err := b.StartProducer(ctx, pocketmq.ProducerConfig{})
	if err != nil {
		return nil, err
	}
	relay, err := outbox.Start(ctx, outbox.Config{DB: s.db, Producer: p, Logger: s.log})
	if err != nil {
		return nil, err
	}
	err = s.scheduleReport(ctx)
	if err != nil {
		return nil, errors.Join(err, relay.Close())
	}
	return relay, nil
}

// addJobs adds an order's jobs, which run only if tx commits.
func (s *shop) addJobs(ctx context.Context, tx *sql.Tx, o order) error {
	priority := normal
	if o.express {
		priority = urgent
	}
	keys := []string{o.id}
	return outbox.Add(ctx, tx,
		&pocketmq.Message{Topic: "mail", Tag: "confirm", Keys: keys, Body: []byte(o.id), Priority: priority},
		&pocketmq.Message{Topic: "mail", Tag: "remind", Keys: keys, Body: []byte(o.id), Priority: normal, Delay: s.remindAfter},
		&pocketmq.Message{Topic: "video", Tag: "transcode", Keys: keys, Body: []byte(o.id), Priority: priority},
	)
}

// work runs a job. After a failure it waits 10 s, 20 s, 40 s and so on, up to an hour.
func (s *shop) work(ctx context.Context, m *pocketmq.MessageExt) error {
	jobs := map[string]func(context.Context, string) error{"confirm": s.confirm, "remind": s.remind, "transcode": s.transcode}
	job, known := jobs[m.Tag]
	if !known {
		return pocketmq.DeadLetter(fmt.Errorf("unknown job %q", m.Tag))
	}
	err := s.unlessDone(ctx, m.Tag, string(m.Body), job)
	return pocketmq.RetryIn(err, min(10*time.Second<<min(m.ReconsumeTimes, 10), time.Hour))
}

// writeStatus writes each queue's counts, and its first jobs in each state.
func (s *shop) writeStatus(ctx context.Context, w io.Writer, admin *pocketmq.Admin) error {
	var unsent int
	var reason sql.NullString
	err := s.db.QueryRowContext(ctx, `SELECT count(*), max(last_error) FROM pocketmq_outbox`).Scan(&unsent, &reason)
	if err != nil {
		return err
	}
	fmt.Fprintln(w, "outbox:", unsent, reason.String)
	for _, queue := range []string{"mail", "video", "reports"} {
		counts, err := admin.JobCounts(ctx, queue)
		if err != nil {
			return err
		}
		fmt.Fprintf(w, "%s: %+v\n", queue, counts)
		jobs, err := admin.Jobs(ctx, queue, "", 10)
		if err != nil {
			return err
		}
		for _, job := range jobs {
			writeJob(w, job)
		}
	}
	return nil
}

// eachJob calls f for the unfinished jobs of an order. It empties the outbox first, so that the broker has them all.
// A stuck row must not keep f from the jobs that the broker has, so that error is returned afterwards.
func eachJob(ctx context.Context, admin *pocketmq.Admin, relay *outbox.Relay, id string, f jobAction) error {
	err := relay.Flush(ctx)
	if err != nil {
		err = fmt.Errorf("the order may have further jobs in the outbox: %w", err)
	}
	for _, queue := range []string{"mail", "video"} {
		jobs, findErr := admin.FindJobs(ctx, queue, id)
		err = errors.Join(err, findErr)
		for _, job := range jobs {
			err = errors.Join(err, f(ctx, queue, job))
		}
	}
	return err
}

type jobAction func(ctx context.Context, queue string, job pocketmq.Job) error

// cancel gives up the jobs of an order. It fails while one of them runs, and may be repeated.
func (s *shop) cancel(ctx context.Context, admin *pocketmq.Admin, relay *outbox.Relay, id string) error {
	err := eachJob(ctx, admin, relay, id, admin.CancelJob)
	if err == nil {
		s.log.Info("jobs cancelled", "order", id)
	}
	return err
}

// writeOrder writes the state of each unfinished job of an order.
func writeOrder(ctx context.Context, w io.Writer, admin *pocketmq.Admin, relay *outbox.Relay, id string) error {
	return eachJob(ctx, admin, relay, id, func(_ context.Context, _ string, job pocketmq.Job) error {
		writeJob(w, job)
		return nil
	})
}

func writeJob(w io.Writer, job pocketmq.Job) {
	wait := max(time.Until(job.Due), 0).Round(time.Second)
	fmt.Fprintf(w, "  %s %s %q, due in %v %s\n", job.State, job.Tag, job.Body, wait, job.LastError())
}
