package outbox

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq"
)

const (
	// message is a pocketmq.Message in JSON. retry_at is in Unix milliseconds, and 0 until a send fails.
	createTable = `CREATE TABLE pocketmq_outbox (
		id %s,
		message TEXT NOT NULL,
		priority BIGINT NOT NULL DEFAULT 0,
		order_key TEXT,
		attempts BIGINT NOT NULL DEFAULT 0,
		retry_at BIGINT NOT NULL DEFAULT 0,
		last_error TEXT)`
	createDueIndex    = `CREATE INDEX pocketmq_outbox_due ON pocketmq_outbox (retry_at, priority DESC, id)`
	createFailedIndex = `CREATE INDEX pocketmq_outbox_failed ON pocketmq_outbox (order_key, id) WHERE attempts > 0`

	insertRow = `INSERT INTO pocketmq_outbox (message, priority, order_key) VALUES ($1, $2, $3)`

	// IDs commit out of order, so the relay keeps no position and deletes no ranges.
	// New rows come first: no number of failing rows can starve them.
	selectDue = `SELECT id, message, order_key, attempts FROM pocketmq_outbox o
		WHERE retry_at <= $1 AND NOT EXISTS (
			SELECT 1 FROM pocketmq_outbox f WHERE f.attempts > 0 AND f.order_key = o.order_key AND f.id < o.id)
		ORDER BY retry_at, priority DESC, id LIMIT $2`
	selectFailed = `SELECT id, last_error FROM pocketmq_outbox WHERE attempts > 0 LIMIT 1`
	updateFailed = `UPDATE pocketmq_outbox SET attempts = attempts + 1, retry_at = $1, last_error = $2 WHERE id = $3`
	deleteSent   = `DELETE FROM pocketmq_outbox WHERE id IN (%s)`
)

const (
	maxBatchRows  = 256
	maxBatchBytes = 4 << 20
	maxRetryWait  = 30 * time.Second
)

// row is a message and the outcome of its send. It has none if an earlier row of its key has failed.
type row struct {
	id       int64
	message  pocketmq.Message
	orderKey sql.NullString
	attempts int
	sent     bool
	err      error
}

func (r *row) setOutcome(_ *pocketmq.SendResult, err error) {
	r.sent = err == nil
	r.err = err
}

func (r *row) retryAt() time.Time {
	wait := min(time.Second<<min(uint(r.attempts), 10), maxRetryWait)
	mayBeTooEarly := errors.Is(r.err, pocketmq.ErrIllegalMessage)
	if mayBeTooEarly {
		wait = max(wait, time.Until(r.message.DeliverAt)/2)
	}
	return time.Now().Add(wait)
}

// table is pocketmq_outbox. No method holds a connection after it returns.
type table struct{ db *sql.DB }

// ensure changes no schema if the table exists, so only the first start needs that permission.
func (t table) ensure(ctx context.Context) error {
	if t.exists(ctx) {
		return nil
	}
	err := t.create(ctx)
	if err != nil && t.exists(ctx) {
		return nil // another process has created it
	}
	return err
}

func (t table) exists(ctx context.Context) bool {
	_, err := t.due(ctx)
	return err == nil
}

func (t table) create(ctx context.Context) error {
	id, err := t.idColumn(ctx)
	if err != nil {
		return err
	}
	tx, err := t.db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	for _, statement := range []string{fmt.Sprintf(createTable, id), createDueIndex, createFailedIndex} {
		_, err = tx.ExecContext(ctx, statement)
		if err != nil {
			return err
		}
	}
	return tx.Commit()
}

// idColumn is all that differs between the dialects. IDs must not be reused: a second relay would delete the new row.
func (t table) idColumn(ctx context.Context) (string, error) {
	var version string
	err := t.db.QueryRowContext(ctx, `SELECT version()`).Scan(&version)
	if err == nil && strings.HasPrefix(version, "PostgreSQL") {
		return "BIGINT GENERATED ALWAYS AS IDENTITY PRIMARY KEY", nil
	}
	err = t.db.QueryRowContext(ctx, `SELECT sqlite_version()`).Scan(&version)
	if err != nil {
		return "", fmt.Errorf("the database is unavailable, or neither SQLite nor PostgreSQL: %w", err)
	}
	return "INTEGER PRIMARY KEY AUTOINCREMENT", nil
}

// due returns the next batch. A row that cannot be decoded has its error.
func (t table) due(ctx context.Context) (batch []*row, _ error) {
	rows, err := t.db.QueryContext(ctx, selectDue, time.Now().UnixMilli(), maxBatchRows)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	size := 0
	for size < maxBatchBytes && rows.Next() {
		var r row
		var encoded []byte
		err = rows.Scan(&r.id, &encoded, &r.orderKey, &r.attempts)
		if err != nil {
			return nil, err
		}
		r.err = json.Unmarshal(encoded, &r.message)
		batch = append(batch, &r)
		size += len(encoded)
	}
	return batch, rows.Err()
}

// record deletes the sent rows and postpones the failed ones.
func (t table) record(ctx context.Context, batch []*row) error {
	tx, err := t.db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	var sent []string
	for _, r := range batch {
		switch {
		case r.sent:
			sent = append(sent, strconv.FormatInt(r.id, 10))
		case r.err != nil:
			_, err = tx.ExecContext(ctx, updateFailed, r.retryAt().UnixMilli(), storable(r.err.Error()), r.id)
			if err != nil {
				return err
			}
		}
	}
	if len(sent) > 0 {
		_, err = tx.ExecContext(ctx, fmt.Sprintf(deleteSent, strings.Join(sent, ",")))
		if err != nil {
			return err
		}
	}
	return tx.Commit()
}

// failure returns the error of a row that waits for its retry, if there is one.
func (t table) failure(ctx context.Context) error {
	var id int64
	var reason sql.NullString
	err := t.db.QueryRowContext(ctx, selectFailed).Scan(&id, &reason)
	switch {
	case errors.Is(err, sql.ErrNoRows):
		return nil
	case err != nil:
		return err
	}
	return fmt.Errorf("row %d waits for a retry: %s", id, reason.String)
}

// storable replaces the bytes that PostgreSQL refuses in text.
func storable(s string) string {
	return strings.ToValidUTF8(strings.ReplaceAll(s, "\x00", "?"), "?")
}
