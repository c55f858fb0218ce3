package outbox

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/concurrency/timers"
)

const (
	pollInterval = 100 * time.Millisecond
	closeTimeout = 5 * time.Second
)

// Config configures a Relay.
type Config struct {
	DB       *sql.DB            // SQLite or PostgreSQL; required
	Producer *pocketmq.Producer // a started one; required
	Logger   *slog.Logger       // gets warnings of failed or locked rows and failed or late queries, each kind at most every 10 s; nil = silent
}

// Relay sends the committed rows of a database, and looks for new ones every 100 ms. Safe for concurrent use.
//
// A relay takes every row of the table, so programs with separate brokers need separate databases or
// PostgreSQL schemas. Run one relay for each table: several with the same brokers lose nothing, but send duplicates.
//
// A database call that takes 5 s is cancelled, logged and repeated. Each repetition gets twice the time, up to 1 min.
type Relay struct {
	table    table
	producer *pocketmq.Producer

	flushes chan chan error
	stop    func()             // ends run after its batch
	cancel  context.CancelFunc // ends that batch
	done    chan struct{}      // closed when run has returned

	// Only run uses these.
	log        *warnings
	unrecorded []outcome // not in the table yet, because their rows are locked or the write has failed
}

// Start creates the table if it is missing, and starts a relay. ctx limits only the start.
// A missing DB or Producer is ErrInvalidConfig.
func Start(ctx context.Context, cfg Config) (*Relay, error) {
	if cfg.DB == nil || cfg.Producer == nil {
		return nil, fmt.Errorf("outbox: %w: DB and Producer are required", pocketmq.ErrInvalidConfig)
	}
	log := &warnings{log: cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler)), last: make(map[string]time.Time)}
	t, err := call(ctx, log, func(ctx context.Context) (table, error) { return openTable(ctx, cfg.DB) })
	if err != nil {
		return nil, fmt.Errorf("outbox: create the table pocketmq_outbox: %w", err)
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stopping := make(chan struct{})
	r := &Relay{
		table:    t,
		producer: cfg.Producer,
		log:      log,
		flushes:  make(chan chan error),
		stop:     sync.OnceFunc(func() { close(stopping) }),
		cancel:   cancel,
		done:     make(chan struct{}),
	}
	go r.run(ctx, stopping)
	return r, nil
}

// Flush waits until the relay finds no row to send, or ctx ends. Call it before a lookup of jobs, or an exit.
// nil means that brokers have all messages that were committed before the call. It fails if the database
// does, if a row waits for a retry, and after Close with ErrClosed. It waits for locked rows and late calls.
func (r *Relay) Flush(ctx context.Context) error {
	result := make(chan error, 1) // run does not wait for a caller that has left
	select {
	case r.flushes <- result:
	case <-r.done:
		result <- pocketmq.ErrClosed
	case <-ctx.Done():
	}
	var err error
	select {
	case err = <-result:
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil {
		return fmt.Errorf("outbox: flush: %w", err)
	}
	return nil
}

// Close gives the batch in flight 5 s to finish, and stops the relay. Unsent rows stay for the next Start.
// A database call that ignores its cancellation may outlast Close, and keeps its connection until it returns.
// Call Close before you close the producer and the database. It may be repeated, and returns nil.
func (r *Relay) Close() error {
	r.stop()
	select {
	case <-r.done:
	case <-time.After(closeTimeout):
	}
	r.cancel()
	<-r.done
	return nil
}

// run polls, because database/sql does not report commits.
func (r *Relay) run(ctx context.Context, stopping <-chan struct{}) {
	defer close(r.done)
	next := timers.After(0)
	var flushes []chan error
	respond := func(err error) {
		for _, result := range flushes {
			result <- err
		}
		flushes = nil
	}
	defer respond(pocketmq.ErrClosed)
	for {
		select {
		case <-stopping:
			return
		case result := <-r.flushes:
			flushes = append(flushes, result)
		case <-next:
		}
		progress, err := r.relayBatch(ctx)
		wait := pollInterval
		switch {
		case err != nil:
			r.log.warn("outbox: the database has failed; the relay keeps trying", "err", err)
			respond(err)
		case progress:
			wait = 0
		case len(r.unrecorded) > 0: // a flush waits for locked rows
		case len(flushes) > 0:
			respond(r.failure(ctx))
		}
		next = timers.After(wait)
	}
}

// relayBatch reports whether it has sent a row. While the database refuses writes, it repeats the write and not the sends.
func (r *Relay) relayBatch(ctx context.Context) (progress bool, _ error) {
	err := r.record(ctx)
	if err != nil {
		return false, err
	}
	locked := idsOf(r.unrecorded)
	batch, err := call(ctx, r.log, func(ctx context.Context) ([]*row, error) { return r.table.due(ctx, locked) })
	if err != nil || len(batch) == 0 {
		return false, err
	}
	send(ctx, r.producer, batch)
	for _, row := range batch {
		switch {
		case row.sent:
			r.unrecorded = append(r.unrecorded, outcome{id: row.id})
			progress = true
		case row.err != nil:
			r.unrecorded = append(r.unrecorded, outcome{id: row.id, err: row.err, attempts: row.attempts + 1, retryAt: row.retryAt()})
			r.log.warn("outbox: a message stays in pocketmq_outbox for a retry", "id", row.id, "topic", row.message.Topic, "err", row.err)
		}
	}
	return progress, r.record(ctx)
}

// record writes the outcomes to the table. After a success, only those of locked rows remain.
func (r *Relay) record(ctx context.Context) error {
	outcomes := r.unrecorded
	if len(outcomes) == 0 {
		return nil
	}
	locked, err := call(ctx, r.log, func(ctx context.Context) ([]outcome, error) { return r.table.record(ctx, outcomes) })
	if err != nil {
		return err
	}
	r.unrecorded = locked
	if len(locked) > 0 {
		r.log.warn("outbox: another transaction has locked rows of pocketmq_outbox; they and the later rows of their keys wait",
			"rows", len(locked), "id", locked[0].id)
	}
	return nil
}

// failure returns the error of a row that waits for its retry, if there is one.
func (r *Relay) failure(ctx context.Context) error {
	failed, err := call(ctx, r.log, r.table.failure)
	if err != nil || failed == nil {
		return err
	}
	return fmt.Errorf("row %d waits for a retry: %w", failed.id, failed.err)
}
