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

	selectNothing = `SELECT id, message, order_key, attempts, retry_at, priority FROM pocketmq_outbox LIMIT 0`
	selectFailed  = `SELECT id, last_error FROM pocketmq_outbox WHERE attempts > 0 LIMIT 1`
	updateFailed  = `UPDATE pocketmq_outbox SET attempts = $1, retry_at = $2, last_error = $3 WHERE id = $4`
	deleteSent    = `DELETE FROM pocketmq_outbox WHERE id IN (%s)`

	// IDs commit out of order, so the relay keeps no position and deletes no ranges.
	// New rows come first: no number of failing rows can starve them.
	dueRows = `FROM pocketmq_outbox o
		WHERE retry_at <= $1 AND NOT EXISTS (
			SELECT 1 FROM pocketmq_outbox f WHERE f.attempts > 0 AND f.order_key = o.order_key AND f.id < o.id)
		%s ORDER BY retry_at, priority DESC, id LIMIT $2`
	selectDue = `SELECT id, message, order_key, attempts ` + dueRows
)

// These statements are for PostgreSQL.
const (
	// A prepared statement may keep a plan that was made for the empty table, and is quadratic after a burst.
	// pgx prepares every statement. The setting exists from version 12.
	planEachCall = `SELECT set_config('plan_cache_mode', 'force_custom_plan', true) WHERE current_setting('plan_cache_mode', true) IS NOT NULL`
	// The server frees the locks of a transaction whose connection is dead.
	limitIdleTime = `SET LOCAL idle_in_transaction_session_timeout = '1min'`

	// The server sends the whole result, also if the client stops reading. octet_length does not load a message.
	selectDueThatFit = `SELECT id, message, order_key, attempts FROM (
			SELECT *, sum(octet_length(message)) OVER (ORDER BY retry_at, priority DESC, id) - octet_length(message) AS preceding_bytes
			FROM (SELECT id, message, order_key, attempts, retry_at, priority ` + dueRows + `) due) sized
		WHERE preceding_bytes < $3 ORDER BY retry_at, priority DESC, id`
	exceptLockedKeys = `AND id NOT IN (SELECT unnest($4::bigint[]))
		AND (order_key IS NULL OR order_key NOT IN (SELECT order_key FROM pocketmq_outbox WHERE id = ANY($4) AND order_key IS NOT NULL))`

	// It locks the rows that it does not return. A row that is gone is in neither set.
	selectLocked = `SELECT id FROM pocketmq_outbox WHERE id = ANY($1)
		EXCEPT SELECT id FROM (SELECT id FROM pocketmq_outbox WHERE id = ANY($1) FOR UPDATE SKIP LOCKED) free`
	deleteSentArray = `DELETE FROM pocketmq_outbox WHERE id = ANY($1)`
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

// outcome is what the table must record of a send. The row was sent if err is nil.
type outcome struct {
	id       int64
	err      error
	attempts int
	retryAt  time.Time
}

// ids is a list of row IDs.
type ids []int64

func idsOf(outcomes []outcome) (list ids) {
	for _, o := range outcomes {
		list = append(list, o.id)
	}
	return list
}

func (list ids) joined() string {
	texts := make([]string, len(list))
	for i, id := range list {
		texts[i] = strconv.FormatInt(id, 10)
	}
	return strings.Join(texts, ",")
}

// array is the list as a PostgreSQL array. Every driver can pass text.
func (list ids) array() string { return "{" + list.joined() + "}" }

// table is pocketmq_outbox. No method holds a connection after it returns.
type table struct {
	db       *sql.DB
	postgres bool
}

// openTable changes no schema if the table exists, so only the first start needs that permission.
func openTable(ctx context.Context, db *sql.DB) (table, error) {
	product, err := productOf(ctx, db)
	if err != nil {
		return table{}, err
	}
	t := table{db: db, postgres: product == "PostgreSQL"}
	if t.exists(ctx) {
		return t, nil
	}
	if !t.postgres && product != "SQLite" {
		return t, fmt.Errorf("the database is %q, and neither SQLite nor PostgreSQL", product)
	}
	err = t.create(ctx)
	if err != nil && t.exists(ctx) {
		return t, nil // another process has created it
	}
	return t, err
}

func productOf(ctx context.Context, db *sql.DB) (string, error) {
	var version string
	err := db.QueryRowContext(ctx, `SELECT version()`).Scan(&version)
	if err == nil {
		product, _, _ := strings.Cut(version, " ")
		return product, nil
	}
	err = db.QueryRowContext(ctx, `SELECT sqlite_version()`).Scan(&version)
	if err != nil {
		return "", fmt.Errorf("the database is unavailable, or neither SQLite nor PostgreSQL: %w", err)
	}
	return "SQLite", nil
}

func (t table) exists(ctx context.Context) bool {
	_, err := t.db.ExecContext(ctx, selectNothing)
	return err == nil
}

func (t table) create(ctx context.Context) error {
	// IDs must not be reused: a second relay would delete the new row.
	id := "INTEGER PRIMARY KEY AUTOINCREMENT"
	if t.postgres {
		id = "BIGINT GENERATED ALWAYS AS IDENTITY PRIMARY KEY"
	}
	return t.transact(ctx, func(tx *sql.Tx) error {
		for _, statement := range []string{fmt.Sprintf(createTable, id), createDueIndex, createFailedIndex} {
			_, err := tx.ExecContext(ctx, statement)
			if err != nil {
				return err
			}
		}
		return nil
	})
}

func (t table) transact(ctx context.Context, f func(*sql.Tx) error) error {
	tx, err := t.db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if t.postgres {
		_, err = tx.ExecContext(ctx, limitIdleTime+";"+planEachCall)
		if err != nil {
			return err
		}
	}
	err = f(tx)
	if err != nil {
		return err
	}
	return tx.Commit()
}

// due returns the next batch, without the locked rows and their keys. Only PostgreSQL locks rows.
func (t table) due(ctx context.Context, locked ids) (batch []*row, err error) {
	args := []any{time.Now().UnixMilli(), maxBatchRows}
	if !t.postgres { // a transaction could take SQLite's write lock
		return readBatch(t.db.QueryContext(ctx, fmt.Sprintf(selectDue, ""), args...))
	}
	args = append(args, maxBatchBytes)
	except := ""
	if len(locked) > 0 {
		except = exceptLockedKeys
		args = append(args, locked.array())
	}
	err = t.transact(ctx, func(tx *sql.Tx) error {
		batch, err = readBatch(tx.QueryContext(ctx, fmt.Sprintf(selectDueThatFit, except), args...))
		return err
	})
	return batch, err
}

// readBatch takes the result of a query. A row that cannot be decoded has its error.
func readBatch(rows *sql.Rows, err error) (batch []*row, _ error) {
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

// record deletes the sent rows and postpones the failed ones. It returns the outcomes whose rows
// another transaction has locked, and does not wait for those. It may be repeated.
func (t table) record(ctx context.Context, outcomes []outcome) (skipped []outcome, _ error) {
	err := t.transact(ctx, func(tx *sql.Tx) error {
		locked, err := t.lock(ctx, tx, idsOf(outcomes))
		if err != nil {
			return err
		}
		var sent ids
		for _, o := range outcomes {
			switch {
			case locked[o.id]:
				skipped = append(skipped, o)
			case o.err == nil:
				sent = append(sent, o.id)
			default:
				_, err = tx.ExecContext(ctx, updateFailed, o.attempts, o.retryAt.UnixMilli(), storable(o.err.Error()), o.id)
				if err != nil {
					return err
				}
			}
		}
		return t.delete(ctx, tx, sent)
	})
	return skipped, err
}

// lock locks rows for tx, and returns those that another transaction holds.
func (t table) lock(ctx context.Context, tx *sql.Tx, list ids) (map[int64]bool, error) {
	if !t.postgres {
		return nil, nil
	}
	rows, err := tx.QueryContext(ctx, selectLocked, list.array())
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	held := make(map[int64]bool)
	for rows.Next() {
		var id int64
		err = rows.Scan(&id)
		if err != nil {
			return nil, err
		}
		held[id] = true
	}
	return held, rows.Err()
}

func (t table) delete(ctx context.Context, tx *sql.Tx, list ids) (err error) {
	switch {
	case len(list) == 0:
	case t.postgres: // a new text for each batch would evict the application's statements from pgx's cache
		_, err = tx.ExecContext(ctx, deleteSentArray, list.array())
	default:
		_, err = tx.ExecContext(ctx, fmt.Sprintf(deleteSent, list.joined()))
	}
	return err
}

// failure returns the ID and the error of a row that waits for its retry, or nil.
func (t table) failure(ctx context.Context) (*outcome, error) {
	var id int64
	var reason sql.NullString
	err := t.db.QueryRowContext(ctx, selectFailed).Scan(&id, &reason)
	switch {
	case errors.Is(err, sql.ErrNoRows):
		return nil, nil
	case err != nil:
		return nil, err
	}
	return &outcome{id: id, err: errors.New(reason.String)}, nil
}

// storable replaces the bytes that PostgreSQL refuses in text.
func storable(s string) string {
	return strings.ToValidUTF8(strings.ReplaceAll(s, "\x00", "?"), "?")
}
