package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/outbox"
)

// The table schedule has the time of the next report, in Unix milliseconds. A job has its own time as
// its body. Only a job whose time is the table's has an effect, so duplicates are harmless.

// scheduleReport runs at every start. It adds the next report again, in case that job is dead or lost.
func (s *shop) scheduleReport(ctx context.Context) error {
	if s.reportEvery < time.Millisecond {
		return fmt.Errorf("schedule the report: the period is %v; set -report-every to at least 1ms", s.reportEvery)
	}
	tx, err := s.db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	const keepOrInsert = `INSERT INTO schedule VALUES ('report', $1) ON CONFLICT (job) DO UPDATE SET due = schedule.due RETURNING due`
	due := time.Now().Truncate(s.reportEvery).Add(s.reportEvery).UnixMilli()
	err = tx.QueryRowContext(ctx, keepOrInsert, due).Scan(&due)
	if err != nil {
		return err
	}
	err = outbox.Add(ctx, tx, reportAt(due))
	if err != nil {
		return err
	}
	return tx.Commit()
}

// report commits its effect, the next time and the next job together.
func (s *shop) report(ctx context.Context, m *pocketmq.MessageExt) error {
	due, err := strconv.ParseInt(string(m.Body), 10, 64)
	if err != nil {
		return pocketmq.DeadLetter(err)
	}
	tx, err := s.db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	next := due + s.reportEvery.Milliseconds()
	err = tx.QueryRowContext(ctx, `UPDATE schedule SET due = $1 WHERE job = 'report' AND due = $2 RETURNING due`, next, due).Scan(&next)
	if errors.Is(err, sql.ErrNoRows) {
		return nil // a duplicate
	}
	if err != nil {
		return err
	}
	_, err = tx.ExecContext(ctx, `INSERT INTO reports SELECT $1, count(*) FROM orders`, due)
	if err != nil {
		return err
	}
	err = outbox.Add(ctx, tx, reportAt(next))
	if err != nil {
		return err
	}
	return tx.Commit()
}

func reportAt(due int64) *pocketmq.Message {
	return &pocketmq.Message{Topic: "reports", Tag: "report", Body: strconv.AppendInt(nil, due, 10), Priority: normal, DeliverAt: time.UnixMilli(due)}
}
