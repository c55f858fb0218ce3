package main

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/outbox"
)

const lateWarning = "the database has not responded"

// stalling is a database whose queries and transactions wait first, and ignore their contexts meanwhile.
// Nothing waits inside a transaction: its rollback would block on a mutex, which stops virtual time.
type stalling struct {
	driver driver.Driver
	source string
	wait   atomic.Pointer[func(query string)]
}

type stallingConn struct {
	driver.Conn
	db *stalling
}

func (s *stalling) Driver() driver.Driver { return s.driver }

func (s *stalling) Connect(context.Context) (driver.Conn, error) {
	conn, err := s.driver.Open(s.source)
	return stallingConn{conn, s}, err
}

func (s *stalling) before(wait func(query string)) { s.wait.Store(&wait) }

// stallOnce makes the next statement that begins with prefix wait for a minute.
func (s *stalling) stallOnce(prefix string) {
	var stalled atomic.Bool
	s.before(func(query string) {
		if strings.HasPrefix(query, prefix) && stalled.CompareAndSwap(false, true) {
			time.Sleep(time.Minute)
		}
	})
}

func (c stallingConn) Prepare(query string) (driver.Stmt, error) {
	if strings.HasPrefix(query, "SELECT") {
		(*c.db.wait.Load())(query)
	}
	return c.Conn.Prepare(query)
}

func (c stallingConn) BeginTx(ctx context.Context, opts driver.TxOptions) (driver.Tx, error) {
	(*c.db.wait.Load())("BEGIN")
	return c.Conn.(driver.ConnBeginTx).BeginTx(ctx, opts)
}

func withStallingDB(t *testing.T, test func(*box, *stalling)) {
	if *postgres != "" {
		t.Skip("TestOutboxLeavesASilentConnection covers PostgreSQL")
	}
	inBubble(t, func(t *testing.T, name string) {
		s := &stalling{source: source(t)}
		s.driver = emptyDB(t, name, s.source).Driver()
		s.before(func(string) {})
		db := sql.OpenDB(s)
		t.Cleanup(func() { assert.NoError(t, db.Close()) })
		b := newBox(t, db, pocketmq.ClusterConfig{})
		synctest.Wait()
		test(b, s)
		require.NoError(t, b.relay.Close())
		time.Sleep(time.Minute) // the stalled statements end
	})
}

func TestOutboxWarnsOfALateCallAndRepeatsIt(t *testing.T) {
	for _, statement := range []string{"SELECT id, message", "BEGIN", "SELECT id, last_error"} {
		t.Run(statement, func(t *testing.T) {
			withStallingDB(t, func(b *box, db *stalling) {
				b.commit(job("1"))
				db.stallOnce(statement)
				began := time.Now()
				assert.NoError(b, b.flush())
				assert.Equal(b, 5*time.Second, time.Since(began).Round(time.Second))
				assert.Contains(b, b.log.String(), lateWarning)
				assert.Equal(b, []string{"1"}, b.sent())
			})
		})
	}
}

func TestOutboxWorksWithASlowDatabase(t *testing.T) {
	withStallingDB(t, func(b *box, db *stalling) {
		b.commit(job("1"))
		db.before(func(string) { time.Sleep(15 * time.Second) })
		assert.NoError(b, b.flush())
		assert.Equal(b, []string{"1"}, b.sent())
	})
}

func TestOutboxWarnsOfALateCallAlsoWhileARowFails(t *testing.T) {
	withStallingDB(t, func(b *box, db *stalling) {
		b.commit(keyed("a", make([]byte, 200<<10)))
		require.Error(b, b.flush())
		db.stallOnce("")
		time.Sleep(6 * time.Second)
		assert.Contains(b, b.log.String(), lateWarning)
	})
}

func TestOutboxCloseAndStartKeepTheirLimits(t *testing.T) {
	withStallingDB(t, func(b *box, db *stalling) {
		db.before(func(string) { time.Sleep(time.Minute) })
		time.Sleep(time.Second)
		began := time.Now()
		require.NoError(b, b.relay.Close())
		assert.Equal(b, 5*time.Second, time.Since(began))

		p, err := b.cluster.StartProducer(b.Context(), pocketmq.ProducerConfig{})
		require.NoError(b, err)
		ctx, cancel := context.WithTimeout(b.Context(), time.Second)
		defer cancel()
		began = time.Now()
		_, err = outbox.Start(ctx, outbox.Config{DB: b.db, Producer: p})
		assert.ErrorIs(b, err, context.DeadlineExceeded)
		assert.Equal(b, time.Second, time.Since(began))
	})
}
