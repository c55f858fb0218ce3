package main

// These are the tests of contrib/outbox, whose own module has no SQL driver.

import (
	"cmp"
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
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

// drivers returns the names of those under test. The build tag "drivers" adds pgx and mattn's sqlite3.
func drivers() []string {
	names := []string{"sqlite", "sqlite3"}
	if *postgres != "" {
		names = []string{"postgres", "pgx"}
	}
	return slices.DeleteFunc(names, func(name string) bool { return !slices.Contains(sql.Drivers(), name) })
}

func eachDriver(t *testing.T, test func(t *testing.T, driver string)) {
	for _, driver := range drivers() {
		t.Run(driver, func(t *testing.T) { test(t, driver) })
	}
}

// source returns a data source name that leaves the driver's defaults.
func source(t testing.TB) string {
	return cmp.Or(*postgres, filepath.Join(t.TempDir(), "app.db"))
}

// emptyDB has no outbox yet.
func emptyDB(t testing.TB, driver, source string) *sql.DB {
	db, err := sql.Open(driver, source)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, db.Close()) })
	if *postgres == "" {
		db.SetMaxOpenConns(1)
	}
	_, err = db.Exec(`DROP TABLE IF EXISTS pins; DROP TABLE IF EXISTS pocketmq_outbox`)
	require.NoError(t, err)
	return db
}

type box struct {
	testing.TB
	db      *sql.DB
	cluster *pocketmq.Cluster
	relay   *outbox.Relay
	log     logBuffer
}

type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

func newBox(t testing.TB, db *sql.DB, cfg pocketmq.ClusterConfig) *box {
	cfg.Topics = map[string]int{"jobs": 1}
	b := &box{TB: t, db: db, cluster: mqtest.Run(t, cfg)}
	b.start()
	return b
}

// inBubble runs a test in virtual time with each driver.
func inBubble(t *testing.T, test func(t *testing.T, driver string)) {
	eachDriver(t, func(t *testing.T, driver string) {
		synctest.Test(t, func(t *testing.T) { test(t, driver) })
	})
}

func withOutbox(t *testing.T, cfg pocketmq.ClusterConfig, test func(*box)) {
	inBubble(t, func(t *testing.T, driver string) {
		if cfg.Durable {
			cfg.Dir = t.TempDir()
		}
		b := newBox(t, emptyDB(t, driver, source(t)), cfg)
		synctest.Wait()
		test(b)
	})
}

func (b *box) start() {
	p, err := b.cluster.StartProducer(b.Context(), pocketmq.ProducerConfig{MaxMessageSize: 128 << 10})
	require.NoError(b, err)
	relay, err := outbox.Start(b.Context(), outbox.Config{DB: b.db, Producer: p, Logger: slog.New(slog.NewTextHandler(&b.log, nil))})
	require.NoError(b, err)
	b.Cleanup(func() { assert.NoError(b, relay.Close()) })
	b.relay = relay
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
	for _, m := range mqtest.Messages(b.TB, b.cluster, "jobs") {
		bodies = append(bodies, string(m.Body))
	}
	return bodies
}

func job(body string) *pocketmq.Message { return &pocketmq.Message{Topic: "jobs", Body: []byte(body)} }

func keyed(key string, body []byte) *pocketmq.Message {
	return &pocketmq.Message{Topic: "jobs", ShardingKey: key, Body: body}
}

func TestOutboxSendsOnlyWhatCommits(t *testing.T) {
	withOutbox(t, pocketmq.ClusterConfig{}, func(b *box) {
		require.NoError(b, b.add(job("rolled back")).Rollback())
		m := pocketmq.Message{
			Topic: "jobs", Tag: "t", Keys: []string{"k"}, ShardingKey: "s\x00", Flag: 7, Body: []byte{0, 0xff}, Properties: map[string]string{"p": "v"},
		}
		b.commit(&m)
		require.NoError(b, b.flush())
		mqtest.Publish(b.TB, b.cluster, &m)
		got := mqtest.Messages(b.TB, b.cluster, "jobs")
		require.Len(b, got, 2)
		assert.Equal(b, got[1].Message, got[0].Message)
		assert.Empty(b, column(b.TB, b.db, `SELECT id FROM pocketmq_outbox`))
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
	needsPostgres(t) // SQLite has one writer at a time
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
		mqtest.WaitMessages(b.TB, b.cluster, "later", 300)
		synctest.Wait()
		assert.Equal(b, []string{"1", "2"}, column(b.TB, b.db, `SELECT id FROM pocketmq_outbox WHERE last_error <> '' ORDER BY id`))
	})
}

func TestOutboxKeepsTheOrderOfAKey(t *testing.T) {
	withOutbox(t, pocketmq.ClusterConfig{}, func(b *box) {
		b.commit(keyed("a", make([]byte, 200<<10)), keyed("a", []byte("a2")), keyed("b", []byte("b1")), keyed("a", []byte("a3")))
		time.Sleep(2 * time.Second)
		assert.Equal(b, []string{"b1"}, b.sent())
		b.exec(`DELETE FROM pocketmq_outbox WHERE id = 1`)
		require.NoError(b, b.flush())
		assert.Equal(b, []string{"b1", "a2", "a3"}, b.sent())
	})
}

func TestOutboxWaitsForAFullBroker(t *testing.T) {
	withOutbox(t, pocketmq.ClusterConfig{Durable: true, MaxBytes: 4 << 20}, func(b *box) {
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
		synctest.Wait()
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

// The statements are those of the first release with an outbox.
func TestOutboxSendsTheRowsOfAReleasedTable(t *testing.T) {
	id := "INTEGER PRIMARY KEY AUTOINCREMENT"
	if *postgres != "" {
		id = "BIGINT GENERATED ALWAYS AS IDENTITY PRIMARY KEY"
	}
	inBubble(t, func(t *testing.T, driver string) {
		db := emptyDB(t, driver, source(t))
		_, err := db.Exec(`CREATE TABLE pocketmq_outbox (id ` + id + `, message TEXT NOT NULL, priority BIGINT NOT NULL DEFAULT 0,
				order_key TEXT, attempts BIGINT NOT NULL DEFAULT 0, retry_at BIGINT NOT NULL DEFAULT 0, last_error TEXT);
			CREATE INDEX pocketmq_outbox_due ON pocketmq_outbox (retry_at, priority DESC, id);
			CREATE INDEX pocketmq_outbox_failed ON pocketmq_outbox (order_key, id) WHERE attempts > 0;
			INSERT INTO pocketmq_outbox (message, order_key, attempts, retry_at, last_error) VALUES
				('{"Topic":"jobs","ShardingKey":"a","Body":"MQ=="}', 'jobs "a"', 3, 1, 'DISK_FULL'),
				('{"Topic":"jobs","ShardingKey":"a","Body":"Mg=="}', 'jobs "a"', 0, 0, NULL)`)
		require.NoError(t, err)
		b := newBox(t, db, pocketmq.ClusterConfig{})
		b.commit(keyed("a", []byte("3")))
		require.NoError(t, b.flush())
		assert.Equal(t, []string{"1", "2", "3"}, b.sent())
	})
}

// With SQLite's defaults and several connections, transactions of both sides may fail with SQLITE_BUSY.
func TestOutboxSendsEachCommitOfConcurrentWritersOnce(t *testing.T) {
	inBubble(t, func(t *testing.T, driver string) {
		db := emptyDB(t, driver, source(t))
		db.SetMaxOpenConns(0)
		b := newBox(t, db, pocketmq.ClusterConfig{})
		commit := func(body string) error {
			tx, err := db.BeginTx(t.Context(), nil)
			if err != nil {
				return err
			}
			defer tx.Rollback()
			err = outbox.Add(t.Context(), tx, job(body))
			if err != nil {
				return err
			}
			return tx.Commit()
		}
		var want []string
		var writers sync.WaitGroup
		for i := range 40 {
			body := fmt.Sprint(i)
			want = append(want, body)
			writers.Go(func() {
				time.Sleep(time.Duration(i/4) * 100 * time.Millisecond) // at the instant of a poll
				for try := 0; try < 100 && commit(body) != nil; try++ {
					time.Sleep(time.Millisecond + time.Duration(i)*time.Microsecond)
				}
			})
		}
		writers.Wait()
		time.Sleep(time.Second)
		require.NoError(t, b.flush())
		assert.ElementsMatch(t, want, b.sent())
	})
}
