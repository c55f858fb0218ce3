package outbox

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/concurrency/timers"
)

const (
	pollInterval = 100 * time.Millisecond
	warnInterval = 10 * time.Second
	closeTimeout = 5 * time.Second
)

// Config configures a Relay.
type Config struct {
	DB       *sql.DB            // SQLite or PostgreSQL; required
	Producer *pocketmq.Producer // a started one; required
	Logger   *slog.Logger       // gets a warning at most every 10 s while rows or queries fail; nil = silent
}

// Relay sends the committed rows of a database, and looks for new ones every 100 ms. Run one for each
// database: several lose nothing, but send duplicates. Safe for concurrent use.
type Relay struct {
	table    table
	producer *pocketmq.Producer
	log      *slog.Logger

	flushes chan chan error
	stop    func()             // ends run after its batch
	cancel  context.CancelFunc // ends that batch
	done    chan struct{}      // closed when run has returned

	// Only run uses these.
	unrecorded []*row // sent, but the table does not have the outcomes yet
	warned     time.Time
}

// Start creates the table if it is missing, and starts a relay. ctx limits only the start.
// A missing DB or Producer is ErrInvalidConfig.
func Start(ctx context.Context, cfg Config) (*Relay, error) {
	if cfg.DB == nil || cfg.Producer == nil {
		return nil, fmt.Errorf("outbox: %w: DB and Producer are required", pocketmq.ErrInvalidConfig)
	}
	t := table{cfg.DB}
	err := t.ensure(ctx)
	if err != nil {
		return nil, fmt.Errorf("outbox: create the table pocketmq_outbox: %w", err)
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stopping := make(chan struct{})
	r := &Relay{
		table:    t,
		producer: cfg.Producer,
		log:      cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler)),
		flushes:  make(chan chan error),
		stop:     sync.OnceFunc(func() { close(stopping) }),
		cancel:   cancel,
		done:     make(chan struct{}),
	}
	go r.run(ctx, stopping)
	return r, nil
}

// Flush waits until the relay finds no row to send, or ctx ends. It is for tests and short-lived programs.
// nil means that brokers have all messages that were committed before the call. It fails if the database
// does, if a row waits for a retry, and after Close with ErrClosed.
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
// Call it before you close the producer and the database. It may be repeated, and returns nil.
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
			r.warn("outbox: the database has failed; the relay keeps trying", "err", err)
			respond(err)
		case progress:
			wait = 0
		case len(flushes) > 0:
			respond(r.table.failure(ctx))
		}
		next = timers.After(wait)
	}
}

// relayBatch reports whether it has sent a row. While the database refuses writes, it repeats the write and not the sends.
func (r *Relay) relayBatch(ctx context.Context) (progress bool, _ error) {
	if r.unrecorded == nil {
		batch, err := r.table.due(ctx)
		if err != nil || len(batch) == 0 {
			return false, err
		}
		send(ctx, r.producer, batch)
		r.unrecorded = batch
	}
	batch := r.unrecorded
	err := r.table.record(ctx, batch)
	if err != nil {
		return false, err
	}
	r.unrecorded = nil
	for _, row := range batch {
		if row.err != nil {
			r.warn("outbox: a message stays in pocketmq_outbox for a retry", "id", row.id, "topic", row.message.Topic, "err", row.err)
		}
	}
	return slices.ContainsFunc(batch, func(r *row) bool { return r.sent }), nil
}

func (r *Relay) warn(text string, args ...any) {
	if time.Since(r.warned) >= warnInterval {
		r.warned = time.Now()
		r.log.Warn(text, args...)
	}
}
