package main

import (
	"context"
	"database/sql"
	"errors"
	"log/slog"
	"time"

	"golang.org/x/time/rate"
	_ "modernc.org/sqlite"
)

const schema = `
CREATE TABLE IF NOT EXISTS orders (id TEXT PRIMARY KEY, email TEXT NOT NULL CHECK (email LIKE '%@%'), paid BOOLEAN NOT NULL DEFAULT FALSE);
CREATE TABLE IF NOT EXISTS done (job TEXT, order_id TEXT, PRIMARY KEY (job, order_id));
CREATE TABLE IF NOT EXISTS schedule (job TEXT PRIMARY KEY, due BIGINT NOT NULL);
CREATE TABLE IF NOT EXISTS reports (period_end BIGINT NOT NULL, orders BIGINT NOT NULL)`

// shop sells videos. Its mail server and its transcoder are simulated.
type shop struct {
	db            *sql.DB
	log           *slog.Logger
	sendMail      func(to, subject string) error
	mailLimit     *rate.Limiter
	remindAfter   time.Duration
	transcodeTime time.Duration
	reportEvery   time.Duration
}

type order struct {
	id, email string
	express   bool
}

func openDB(ctx context.Context, file string) (*sql.DB, error) {
	db, err := sql.Open("sqlite", file+"?_pragma=busy_timeout(10000)&_pragma=journal_mode(WAL)&_txlock=immediate")
	if err != nil {
		return nil, err
	}
	db.SetMaxOpenConns(1) // SQLite has one writer, and its own waiting is not fair
	_, err = db.ExecContext(ctx, schema)
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return db, nil
}

// place commits an order and its jobs. A repeated ID or an invalid address rolls both back.
func (s *shop) place(ctx context.Context, o order) error {
	tx, err := s.db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	err = s.addJobs(ctx, tx, o)
	if err != nil {
		return err
	}
	_, err = tx.ExecContext(ctx, `INSERT INTO orders (id, email) VALUES ($1, $2)`, o.id, o.email)
	if err != nil {
		return err
	}
	return tx.Commit()
}

// pay also cancels the reminder, which reads this column.
func (s *shop) pay(ctx context.Context, id string) error {
	return s.db.QueryRowContext(ctx, `UPDATE orders SET paid = TRUE WHERE id = $1 RETURNING id`, id).Scan(&id)
}

func (s *shop) confirm(ctx context.Context, id string) error {
	return s.mail(ctx, id, "thank you for order "+id)
}

func (s *shop) remind(ctx context.Context, id string) error {
	var paid bool
	err := s.db.QueryRowContext(ctx, `SELECT paid FROM orders WHERE id = $1`, id).Scan(&paid)
	if err != nil || paid {
		return err
	}
	return s.mail(ctx, id, "please pay order "+id)
}

func (s *shop) mail(ctx context.Context, id, subject string) error {
	var to string
	err := s.db.QueryRowContext(ctx, `SELECT email FROM orders WHERE id = $1`, id).Scan(&to)
	if err != nil {
		return err
	}
	err = s.mailLimit.Wait(ctx)
	if err != nil {
		return err
	}
	return s.sendMail(to, subject)
}

func (s *shop) transcode(ctx context.Context, _ string) error {
	select {
	case <-time.After(s.transcodeTime):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// unlessDone skips a job that has already finished: a crash can deliver it again.
func (s *shop) unlessDone(ctx context.Context, job, id string, run func(context.Context, string) error) error {
	var done bool
	err := s.db.QueryRowContext(ctx, `SELECT count(*) FROM done WHERE job = $1 AND order_id = $2`, job, id).Scan(&done)
	if err != nil || done {
		return err
	}
	s.log.Info("job started", "job", job, "order", id)
	err = run(ctx, id)
	if err != nil {
		return err
	}
	s.log.Info("job finished", "job", job, "order", id)
	_, err = s.db.ExecContext(ctx, `INSERT INTO done VALUES ($1, $2) ON CONFLICT DO NOTHING`, job, id)
	return err
}
