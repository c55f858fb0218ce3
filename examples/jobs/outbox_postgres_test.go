package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

func needsPostgres(t testing.TB) {
	if *postgres == "" {
		t.Skip("needs -postgres: run .ci/long jobs")
	}
}

// proxy forwards connections to PostgreSQL.
type proxy struct {
	source   string
	received atomic.Int64 // bytes from the server
	accepted atomic.Int64
	silenced atomic.Int64 // this many of the first connections drop what they get
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

func startProxy(t *testing.T) *proxy {
	address, err := url.Parse(*postgres)
	require.NoError(t, err)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	target := address.Host
	address.Host = listener.Addr().String()
	p := &proxy{source: address.String()}
	var copies sync.WaitGroup
	copies.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			defer client.Close()
			server, err := net.Dial("tcp", target)
			if !assert.NoError(t, err) {
				return
			}
			defer server.Close()
			number := p.accepted.Add(1)
			copies.Go(func() { p.forward(number, server, client, new(atomic.Int64)) })
			copies.Go(func() { p.forward(number, client, server, &p.received) })
		}
	})
	t.Cleanup(func() {
		assert.NoError(t, listener.Close())
		copies.Wait()
	})
	return p
}

func (p *proxy) forward(number int64, to, from net.Conn, count *atomic.Int64) {
	defer to.Close()
	write := func(data []byte) (int, error) {
		if number <= p.silenced.Load() {
			return len(data), nil
		}
		count.Add(int64(len(data)))
		return to.Write(data)
	}
	_, _ = io.Copy(writerFunc(write), from) // it ends when a side closes
}

// A socket stops virtual time, so this test waits for the relay's limit.
func TestOutboxLeavesASilentConnection(t *testing.T) {
	needsPostgres(t)
	eachDriver(t, func(t *testing.T, driver string) {
		app := &box{TB: t, db: emptyDB(t, driver, *postgres)}
		p := startProxy(t)
		b := newBox(t, emptyDB(t, driver, p.source), pocketmq.ClusterConfig{})
		require.NoError(t, b.flush())
		p.silenced.Store(p.accepted.Load())
		app.commit(job("1"))
		require.NoError(t, b.flush())
		assert.Equal(t, []string{"1"}, b.sent())
		assert.Contains(t, b.log.String(), lateWarning)
	})
}

func TestOutboxReadsLargeBodiesOnce(t *testing.T) {
	needsPostgres(t)
	eachDriver(t, func(t *testing.T, driver string) {
		const jobs = 150
		body := make([]byte, 100<<10)
		rand.Read(body)
		p := startProxy(t)
		b := newBox(t, emptyDB(t, driver, p.source), pocketmq.ClusterConfig{})
		require.NoError(t, b.relay.Close())
		b.commit(slices.Repeat([]*pocketmq.Message{{Topic: "jobs", Body: body}}, jobs)...)
		b.start()
		require.NoError(t, b.flush())
		assert.Len(t, b.sent(), jobs)
		const base64Growth = 4.0 / 3
		assert.InEpsilon(t, jobs*float64(len(body))*base64Growth, p.received.Load(), 0.05)
	})
}

func (b *box) assertFlushWaits() {
	ctx, cancel := context.WithTimeout(b.Context(), time.Second)
	defer cancel()
	assert.ErrorIs(b, b.relay.Flush(ctx), context.DeadlineExceeded)
}

func TestOutboxHoldsBackOnlyTheKeyOfALockedRow(t *testing.T) {
	needsPostgres(t)
	const correct = `UPDATE pocketmq_outbox SET message = '{"Topic":"jobs","ShardingKey":"a","Body":"YTE="}' WHERE id = 1`
	tooLarge := make([]byte, 200<<10)
	cases := map[string]struct {
		first         []byte
		failsFirst    bool
		lock          string
		during, after []string
	}{
		"corrected after a failure":  {tooLarge, true, correct, []string{"b1"}, []string{"b1", "a1", "a2"}},
		"corrected before a failure": {tooLarge, false, correct, []string{"b1"}, []string{"b1", "a1", "a2"}},
		"deleted":                    {tooLarge, true, `DELETE FROM pocketmq_outbox WHERE id = 1`, []string{"b1"}, []string{"b1", "a2"}},
		"sent":                       {[]byte("a1"), false, `SELECT id FROM pocketmq_outbox FOR SHARE`, []string{"a1", "b1"}, []string{"a1", "b1", "a2"}},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			withOutbox(t, pocketmq.ClusterConfig{}, func(b *box) {
				b.commit(keyed("a", c.first))
				if c.failsFirst {
					require.Error(b, b.flush())
				}
				session := b.add()
				defer session.Rollback()
				_, err := session.Exec(c.lock)
				require.NoError(b, err)
				time.Sleep(2 * time.Second)

				b.commit(keyed("a", []byte("a2")), keyed("b", []byte("b1")))
				b.assertFlushWaits()
				assert.Equal(b, c.during, b.sent())
				assert.Contains(b, b.log.String(), "locked")

				require.NoError(b, session.Commit())
				time.Sleep(3 * time.Second)
				assert.NoError(b, b.flush())
				assert.Equal(b, c.after, b.sent())
			})
		})
	}
}

func TestOutboxPassesMoreLockedRowsThanABatch(t *testing.T) {
	needsPostgres(t)
	withOutbox(t, pocketmq.ClusterConfig{}, func(b *box) {
		const locked = 600
		b.commit(slices.Repeat([]*pocketmq.Message{job("locked")}, locked)...)
		session := b.add()
		defer session.Rollback()
		_, err := session.Exec(`UPDATE pocketmq_outbox SET last_error = ''`)
		require.NoError(b, err)
		b.commit(job("free"))
		b.assertFlushWaits()
		assert.Contains(b, b.sent(), "free")
		require.NoError(b, session.Rollback())
		require.NoError(b, b.flush())
		assert.Len(b, b.sent(), locked+1)
	})
}

// planForEmptyTable polls often enough for PostgreSQL to keep the plans of prepared statements.
func (b *box) planForEmptyTable(analyze string) {
	b.db.SetMaxOpenConns(1)
	b.exec(`ALTER TABLE pocketmq_outbox SET (autovacuum_enabled = false)`)
	b.commit(job("first"))
	require.NoError(b, b.flush())
	b.exec(analyze + ` pocketmq_outbox`)
	for range 10 {
		require.NoError(b, b.flush())
	}
}

// burst has jobs with and without a key.
func burst(jobs int) (msgs []*pocketmq.Message) {
	for i := range jobs / 2 {
		msgs = append(msgs, job("x"), keyed(fmt.Sprint(i), []byte("x")))
	}
	return msgs
}

func TestOutboxReadsABurstInLinearTime(t *testing.T) {
	needsPostgres(t)
	for _, analyze := range []string{"VACUUM ANALYZE", "ANALYZE"} { // only the first frees the table's pages
		t.Run(analyze, func(t *testing.T) {
			withOutbox(t, pocketmq.ClusterConfig{}, func(b *box) {
				const jobs = 4000
				b.planForEmptyTable(analyze)
				b.commit(burst(jobs)...)
				require.NoError(b, b.flush())
				assert.Len(b, b.sent(), jobs+1)
				b.exec(`SELECT pg_stat_force_next_flush()`)
				read := column(b, b.db, `SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_user_tables WHERE relid = 'pocketmq_outbox'::regclass`)
				rows, err := strconv.Atoi(read[0])
				require.NoError(b, err)
				b.Log("rows read for each job:", rows/jobs)
				assert.Less(b, rows, 100*jobs, "a small table may be scanned for each batch, but not for each row")
			})
		})
	}
}

// BenchmarkOutboxBurst measures the time from the commit of 20,000 jobs until the broker has them.
func BenchmarkOutboxBurst(b *testing.B) {
	needsPostgres(b)
	var baseline time.Duration
	for _, driver := range drivers() {
		b.Run(driver, func(b *testing.B) {
			b.StopTimer()
			for range b.N {
				box := newBox(b, emptyDB(b, driver, *postgres), pocketmq.ClusterConfig{})
				box.planForEmptyTable("VACUUM ANALYZE")
				box.commit(burst(20_000)...)
				b.StartTimer()
				require.NoError(b, box.flush())
				b.StopTimer()
				require.NoError(b, box.relay.Close())
			}
			perBurst := b.Elapsed() / time.Duration(b.N)
			if driver == "postgres" {
				baseline = perBurst
			}
			if baseline > 0 {
				b.ReportMetric(float64(perBurst)/float64(baseline), "x-lib/pq")
			}
		})
	}
}
