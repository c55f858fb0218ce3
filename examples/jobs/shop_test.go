package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/time/rate"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/outbox"
	"github.com/pocketmq/pocketmq/mqtest"
)

// mailbox records e-mails. It refuses the first for an address that begins with "busy".
type mailbox struct {
	mu       sync.Mutex
	subjects []string
	refused  bool
}

func (m *mailbox) send(to, subject string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if strings.HasPrefix(to, "busy") && !m.refused {
		m.refused = true
		return errors.New("mailbox busy")
	}
	m.subjects = append(m.subjects, subject)
	return nil
}

func (m *mailbox) received() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.subjects)
}

func testDB(t *testing.T, file string) *sql.DB {
	db, err := openDB(context.Background(), file)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, db.Close()) })
	return db
}

func column(t testing.TB, db *sql.DB, query string) (values []string) {
	rows, err := db.Query(query)
	require.NoError(t, err)
	defer rows.Close()
	for rows.Next() {
		var value string
		require.NoError(t, rows.Scan(&value))
		values = append(values, value)
	}
	require.NoError(t, rows.Err())
	return values
}

func newShop(t *testing.T, transcodeTime time.Duration) (*shop, *mailbox) {
	mail := new(mailbox)
	return &shop{
		db:            testDB(t, filepath.Join(t.TempDir(), "shop.db")),
		log:           slog.New(slog.DiscardHandler),
		sendMail:      mail.send,
		mailLimit:     rate.NewLimiter(1, 1),
		remindAfter:   24 * time.Hour,
		transcodeTime: transcodeTime,
		reportEvery:   24 * time.Hour,
	}, mail
}

func status(t *testing.T, s *shop, b broker) string {
	var page strings.Builder
	require.NoError(t, s.writeStatus(t.Context(), &page, b.Admin()))
	return page.String()
}

func TestADayInTheShop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		s, mail := newShop(t, time.Second)
		c := mqtest.Run(t, pocketmq.ClusterConfig{})
		relay, err := s.startJobs(ctx, c)
		require.NoError(t, err)
		defer relay.Close()

		require.NoError(t, s.place(ctx, order{id: "paid", email: "ann@example.com"}))
		require.NoError(t, s.place(ctx, order{id: "unpaid", email: "busy@example.com"}))
		require.Error(t, s.place(ctx, order{id: "rolled-back", email: "none"}))
		time.Sleep(5 * time.Second)
		assert.Contains(t, status(t, s, c), "mail: {Waiting:0 Running:0 Retrying:1 Scheduled:2 Dead:0}")
		assert.Regexp(t, `retrying confirm "unpaid", due in \ds mailbox busy`, status(t, s, c))

		mqtest.FastForward(t, c, 23*time.Hour)
		mqtest.WaitConsumed(t, c, "mail")
		assert.Equal(t, []string{"thank you for order paid", "thank you for order unpaid"}, mail.received())

		require.NoError(t, s.pay(ctx, "paid"))
		mqtest.FastForward(t, c, time.Hour)
		mqtest.WaitConsumed(t, c, "mail")
		assert.Equal(t, []string{"please pay order unpaid"}, mail.received()[2:])
		assert.ElementsMatch(t, []string{"paid", "unpaid"}, column(t, s.db, transcoded))
	})
}

func TestTheJobsOfAnOrderAreShownRunAndCancelled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		s, mail := newShop(t, time.Minute)
		c := mqtest.Run(t, pocketmq.ClusterConfig{})
		relay, err := s.startJobs(ctx, c)
		require.NoError(t, err)
		defer relay.Close()

		require.NoError(t, s.place(ctx, order{id: "early", email: "ann@example.com"}))
		require.NoError(t, s.place(ctx, order{id: "cancelled", email: "ann@example.com"}))
		time.Sleep(5 * time.Second)
		var page strings.Builder
		require.NoError(t, writeOrder(ctx, &page, c.Admin(), relay, "early"))
		assert.Regexp(t, `^  scheduled remind "early", due in 23h59m5\ds \n  running transcode "early", due in 0s \n$`, page.String())

		require.NoError(t, eachJob(ctx, c.Admin(), relay, "early", c.Admin().RunJobNow))
		assert.ErrorIs(t, s.cancel(ctx, c.Admin(), relay, "cancelled"), pocketmq.ErrIllegalOperation, "its video is running")
		time.Sleep(time.Minute)
		require.NoError(t, s.cancel(ctx, c.Admin(), relay, "cancelled"))
		assert.Equal(t, []string{"please pay order early"}, mail.received()[2:])
		assert.Contains(t, status(t, s, c), "mail: {Waiting:0 Running:0 Retrying:0 Scheduled:0 Dead:0}")
	})
}

func TestAStuckRowDoesNotPreventACancellation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		s, _ := newShop(t, time.Second)
		c := mqtest.Run(t, pocketmq.ClusterConfig{})
		relay, err := s.startJobs(ctx, c)
		require.NoError(t, err)
		defer relay.Close()

		require.NoError(t, s.place(ctx, order{id: "cancelled", email: "ann@example.com"}))
		_, err = s.db.ExecContext(ctx, `INSERT INTO pocketmq_outbox (message, priority) VALUES ('unreadable', 0)`)
		require.NoError(t, err)
		time.Sleep(5 * time.Second)
		assert.ErrorContains(t, s.cancel(ctx, c.Admin(), relay, "cancelled"), "may have further jobs in the outbox")
		assert.Contains(t, status(t, s, c), "mail: {Waiting:0 Running:0 Retrying:0 Scheduled:0 Dead:0}")
	})
}

const transcoded = `SELECT order_id FROM done WHERE job = 'transcode' ORDER BY rowid`

func TestFourWorkersStayBusyAndUrgentJobsPassTheBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		s, mail := newShop(t, 40*time.Minute)
		c := mqtest.Run(t, pocketmq.ClusterConfig{})
		relay, err := s.startJobs(ctx, c)
		require.NoError(t, err)
		defer relay.Close()

		for i := range 20 {
			require.NoError(t, s.place(ctx, order{id: fmt.Sprint(i), email: "ann@example.com"}))
		}
		time.Sleep(4500 * time.Millisecond)
		assert.Len(t, mail.received(), 5, "one per second")
		require.NoError(t, s.place(ctx, order{id: "express", email: "ann@example.com", express: true}))
		require.NoError(t, relay.Flush(ctx))
		require.NoError(t, relay.Close()) // its polls would take most of the test's time
		assert.Contains(t, status(t, s, c), "video: {Waiting:17 Running:4 Retrying:0")

		time.Sleep(40 * time.Minute)
		assert.Contains(t, status(t, s, c), "video: {Waiting:13 Running:4 Retrying:0")
		assert.Contains(t, status(t, s, c), `running transcode "express"`)
	})
}

func TestAJobWithAMistypedTopicStaysVisible(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		s, _ := newShop(t, time.Second)
		b, err := s.embed(ctx, t.TempDir())
		require.NoError(t, err)
		defer b.Shutdown(ctx)
		relay, err := s.startJobs(ctx, b)
		require.NoError(t, err)
		defer relay.Close()

		tx, err := s.db.BeginTx(ctx, nil)
		require.NoError(t, err)
		require.NoError(t, outbox.Add(ctx, tx, &pocketmq.Message{Topic: "mial", Body: []byte("1")}))
		require.NoError(t, tx.Commit())
		time.Sleep(5 * time.Second)
		assert.Regexp(t, `outbox: 1 .*"mial"`, status(t, s, b))
	})
}

// reported returns the end of each report's period, in the order of the commits.
func reported(t *testing.T, db *sql.DB) (ends []time.Time) {
	for _, text := range column(t, db, `SELECT period_end FROM reports ORDER BY rowid`) {
		millis, err := strconv.ParseInt(text, 10, 64)
		require.NoError(t, err)
		ends = append(ends, time.UnixMilli(millis))
	}
	return ends
}

func everyPeriod(first time.Time, period time.Duration, n int) (ends []time.Time) {
	for i := range n {
		ends = append(ends, first.Add(time.Duration(i)*period))
	}
	return ends
}

func TestEachPeriodHasOneReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		s, _ := newShop(t, time.Second)
		s.reportEvery = 10 * time.Second
		first := time.Now().Add(s.reportEvery)
		run := func(dir string, d time.Duration) {
			b, err := s.embed(ctx, dir)
			require.NoError(t, err)
			defer b.Shutdown(ctx)
			relay, err := s.startJobs(ctx, b)
			require.NoError(t, err)
			defer relay.Close()
			time.Sleep(d)
		}
		assertReports := func(n int, why string) {
			t.Helper()
			assert.Equal(t, everyPeriod(time.UnixMilli(first.UnixMilli()), s.reportEvery, n), reported(t, s.db), why)
		}

		dir := t.TempDir()
		for range 3 {
			run(dir, 3*time.Second)
		}
		assertReports(0, "a start runs no report early")
		run(dir, 16*time.Second)
		assertReports(2, "the copies of four starts have one effect")

		time.Sleep(30 * time.Second)
		run(dir, 2*time.Second)
		assertReports(5, "the periods without a process follow in order")

		run(t.TempDir(), 10*time.Second)
		assertReports(6, "a start replaces a lost job")
	})
}
