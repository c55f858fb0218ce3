package main

// These are the tests of contrib/outbox, whose own module has no SQL driver.

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"flag"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	_ "github.com/lib/pq"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/outbox"
	"github.com/pocketmq/pocketmq/mqtest"
)

var postgres = flag.String("postgres", "", "URL of a scratch PostgreSQL database, for the outbox's tests instead of SQLite")

type box struct {
	*testing.T
	db      *sql.DB
	cluster *pocketmq.Cluster
	relay   *outbox.Relay
}

func withOutbox(t *testing.T, cfg pocketmq.ClusterConfig, test func(*box)) {
	synctest.Test(t, func(t *testing.T) {
		cfg.Topics = map[string]int{"jobs": 1}
		b := &box{T: t, db: testDB(t, ":memory:"), cluster: mqtest.Run(t, cfg)}
		if *postgres != "" {
			db, err := sql.Open("postgres", *postgres)
			require.NoError(t, err)
			defer db.Close()
			b.db = db
			b.exec(`DROP TABLE IF EXISTS pins, pocketmq_outbox`)
		}
		b.start()
		test(b)
	})
}

func (b *box) start() {
	p, err := b.cluster.StartProducer(b.Context(), pocketmq.ProducerConfig{MaxMessageSize: 128 << 10})
	require.NoError(b, err)
	relay, err := outbox.Start(b.Context(), outbox.Config{DB: b.db, Producer: p})
	require.NoError(b, err)
	b.Cleanup(func() { assert.NoError(b, relay.Close()) })
	b.relay = relay
	synctest.Wait()
}

func (b *box) exec(statement string) {
	_, err := b.db.Exec(statement)
	require.NoError(b, err)
}

func (b *box) add(msgs ...*pocketmq.Message) *sql.Tx {
	tx, err := b.db.Begin()
	require.NoError(b, err)
	require.NoError(b, outbox.Add(b.Context(), tx, msgs...))
	return tx
}

func (b *box) commit(msgs ...*pocketmq.Message) { require.NoError(b, b.add(msgs...).Commit()) }

func (b *box) flush() error { return b.relay.Flush(b.Context()) }

func (b *box) sent() (bodies []string) {
	for _, m := range mqtest.Messages(b.T, b.cluster, "jobs") {
		bodies = append(bodies, string(m.Body))
	}
	return bodies
}

func job(body string) *pocketmq.Message { return &pocketmq.Message{Topic: "jobs", Body: []byte(body)} }

func TestOutboxSendsOnlyWhatCommits(t *testing.T) {
	withOutbox(t, pocketmq.ClusterConfig{}, func(b *box) {
		require.NoError(b, b.add(job("rolled back")).Rollback())
		m := pocketmq.Message{
			Topic: "jobs", Tag: "t", Keys: []string{"k"}, ShardingKey: "s\x00", Flag: 7, Body: []byte{0, 0xff}, Properties: map[string]string{"p": "v"},
		}
		b.commit(&m)
		require.NoError(b, b.flush())
		mqtest.Publish(b.T, b.cluster, &m)
		got := mqtest.Messages(b.T, b.cluster, "jobs")
		require.Len(b, got, 2)
		assert.Equal(b, got[1].Message, got[0].Message)
		assert.Empty(b, column(b.T, b.db, `SELECT id FROM pocketmq_outbox`))
	})
}

func TestOutboxRefusesInvalidCalls(t *testing.T) {
	withOutbox(t, pocketmq.ClusterConfig{}, func(b *box) {
		tx := b.add()
		body := []byte("x")
		for _, m := range []*pocketmq.Message{nil, job(""), {Topic: "jobs", Body: body, NoWait: true}, {Topic: "jobs", Body: body, Delay: -1}} {
			assert.ErrorIs(b, outbox.Add(b.Context(), tx, m), pocketmq.ErrIllegalMessage)
		}
		assert.ErrorIs(b, outbox.Add(b.Context(), tx, &pocketmq.Message{Topic: "a b", Body: body}), pocketmq.ErrIllegalName)
		require.NoError(b, tx.Rollback())
		_, err := outbox.Start(b.Context(), outbox.Config{DB: b.db})
		assert.ErrorIs(b, err, pocketmq.ErrInvalidConfig)
		require.NoError(b, b.relay.Close())
		assert.ErrorIs(b, b.flush(), pocketmq.ErrClosed)
	})
}

func TestOutboxSendsIDsThatCommitOutOfOrder(t *testing.T) {
	if *postgres == "" {
		t.Skip("SQLite has one writer at a time: needs -postgres")
	}
	withOutbox(t, pocketmq.ClusterConfig{}, func(b *box) {
		slow := b.add(job("1"))
		b.commit(job("2"))
		require.NoError(b, b.flush())
		require.NoError(b, slow.Commit())
		require.NoError(b, b.flush())
		assert.Equal(b, []string{"2", "1"}, b.sent())
	})
}

func TestOutboxPassesAndKeepsBadRows(t *testing.T) {
	withOutbox(t, pocketmq.ClusterConfig{}, func(b *box) {
		b.exec(`INSERT INTO pocketmq_outbox (message) VALUES ('no JSON')`)
		msgs := []*pocketmq.Message{{Topic: "jobs", Body: make([]byte, 200<<10)}}
		for range 300 { // more than a batch
			msgs = append(msgs, &pocketmq.Message{Topic: "later", Priority: 1, Body: []byte("x")})
		}
		b.commit(append(msgs, job("good"))...)
		time.Sleep(500 * time.Millisecond)
		assert.Equal(b, []string{"good"}, b.sent())
		assert.ErrorContains(b, b.flush(), "waits for a retry")

		later := pocketmq.TopicConfig{Name: "later", ReadQueues: 2, MessageType: pocketmq.MessageTypePriority}
		require.NoError(b, b.cluster.Admin().CreateTopic(b.Context(), later))
		mqtest.WaitMessages(b.T, b.cluster, "later", 300)
		synctest.Wait()
		assert.Equal(b, []string{"1", "2"}, column(b.T, b.db, `SELECT id FROM pocketmq_outbox WHERE last_error <> '' ORDER BY id`))
	})
}

func TestOutboxKeepsTheOrderOfAKey(t *testing.T) {
	withOutbox(t, pocketmq.ClusterConfig{}, func(b *box) {
		keyed := func(key string, body []byte) *pocketmq.Message {
			return &pocketmq.Message{Topic: "jobs", ShardingKey: key, Body: body}
		}
		b.commit(keyed("a", make([]byte, 200<<10)), keyed("a", []byte("a2")), keyed("b", []byte("b1")), keyed("a", []byte("a3")))
		time.Sleep(2 * time.Second)
		assert.Equal(b, []string{"b1"}, b.sent())
		b.exec(`DELETE FROM pocketmq_outbox WHERE id = 1`)
		require.NoError(b, b.flush())
		assert.Equal(b, []string{"b1", "a2", "a3"}, b.sent())
	})
}

func TestOutboxWaitsForAFullBroker(t *testing.T) {
	withOutbox(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, MaxBytes: 4 << 20}, func(b *box) {
		const jobs = 70
		body := make([]byte, 64<<10)
		rand.Read(body)
		for i := range jobs {
			b.commit(&pocketmq.Message{Topic: "jobs", Tag: fmt.Sprint(i), Body: body})
		}
		require.ErrorContains(b, b.flush(), "DISK_FULL")

		co, err := b.cluster.StartSimpleConsumer(b.Context(), pocketmq.SimpleConsumerConfig{Group: "g", Subscriptions: map[string]pocketmq.Filter{"jobs": {}}})
		require.NoError(b, err)
		ctx, cancel := context.WithTimeout(b.Context(), 5*time.Minute)
		defer cancel()
		seen := make(map[string]bool)
		for m, err := range co.Messages(ctx) {
			require.NoError(b, err)
			// The relay refills the broker, and Ack must be repeated after ErrDiskFull.
			for err = co.Ack(ctx, m); errors.Is(err, pocketmq.ErrDiskFull); err = co.Ack(ctx, m) {
				time.Sleep(time.Second)
			}
			require.NoError(b, err)
			seen[m.Tag] = true
			if len(seen) == jobs {
				break
			}
		}
		assert.Len(b, seen, jobs)
	})
}

func TestOutboxRepeatsAnUndeletedRowOnlyAfterARestart(t *testing.T) {
	withOutbox(t, pocketmq.ClusterConfig{}, func(b *box) {
		if *postgres == "" {
			b.exec(`PRAGMA foreign_keys = ON`)
		}
		b.commit(job("1"))
		b.exec(`CREATE TABLE pins (id BIGINT REFERENCES pocketmq_outbox (id)); INSERT INTO pins VALUES (1)`)
		require.Error(b, b.flush())
		time.Sleep(time.Second)
		assert.Equal(b, []string{"1"}, b.sent())

		require.NoError(b, b.relay.Close())
		b.exec(`DROP TABLE pins`)
		b.start()
		assert.Equal(b, []string{"1", "1"}, b.sent())
	})
}

func TestOutboxCountsADelayFromAddAlsoBeyondMaxDelay(t *testing.T) {
	groups := []pocketmq.BrokerGroup{{Name: "a", Config: pocketmq.BrokerConfig{MaxDelay: 5 * time.Second}}}
	withOutbox(t, pocketmq.ClusterConfig{Groups: groups}, func(b *box) {
		b.commit(&pocketmq.Message{Topic: "jobs", Body: []byte("1"), Delay: 30 * time.Second})
		time.Sleep(29 * time.Second)
		assert.Empty(b, b.sent())
		time.Sleep(2 * time.Second)
		assert.Equal(b, []string{"1"}, b.sent())
	})
}
