package lesson

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/i18n"
)

const (
	// IdleLimit ends a run in which no step is taken. That bounds its memory and its files.
	IdleLimit   = 30 * time.Minute
	stepTimeout = time.Minute
)

// Config connects a Run to its console.
type Config struct {
	Logger  *slog.Logger
	OnEvent func(pocketmq.Event)
	// Delay replaces the delay of the sends at a broker. 0 removes it.
	Delay func(c *pocketmq.Cluster, node string, by time.Duration)
	// Act runs an action, and records its sentence.
	Act func(sentence i18n.Text, action func() error) error
	// OnLinks reports a change of links, by the console's name for it.
	OnLinks func(action string, by time.Duration, from string, to ...string)
}

// Run is a started lesson. Safe for concurrent use.
type Run struct {
	Lesson  Lesson
	Cluster *pocketmq.Cluster

	cfg       Config
	steps     []step
	ledger    ledger
	producer  *pocketmq.Producer
	consumers map[string]*pocketmq.Consumer // by name; only for the steps
	silent    atomic.Bool                   // the producer pauses
	hung      atomic.Pointer[string]        // the client ID of a consumer whose handler hangs
	begin     chan int                      // the step to take
	tasks     *node.Tasks
	closeErr  error // valid after tasks

	restarting  atomic.Bool // the consumer group changes its strategy
	noHandovers atomic.Bool // a queue may stay with two owners or none

	mu      sync.Mutex // guards the fields below
	state   []Step
	started map[string]*pocketmq.Consumer // the latest of each client ID
}

// Step is the state of one step.
type Step struct {
	Title   i18n.Text `json:"title"`
	Watch   i18n.Text `json:"watch"`
	Button  i18n.Text `json:"button"`
	State   string    `json:"state"`             // "later", "ready", "running", "done" or "failed"
	Result  i18n.Text `json:"result,omitzero"`   // what happened, or why it failed
	Figures []int     `json:"figures,omitempty"` // one per column
}

// Progress is a snapshot of a Run.
type Progress struct {
	Steps   []Step      `json:"steps"`
	Columns []i18n.Text `json:"columns"`
	Counts  Counts      `json:"counts"`
	Hanging []string    `json:"hanging,omitempty"` // client IDs
}

// Start starts the lesson's cluster and traffic. ctx limits only the start.
func (l Lesson) Start(ctx context.Context, cfg Config) (_ *Run, err error) {
	r := &Run{Lesson: l, cfg: cfg, consumers: make(map[string]*pocketmq.Consumer), begin: make(chan int, 1)}
	r.started = make(map[string]*pocketmq.Consumer)
	c := l.cluster
	c.Name = "Lesson"
	c.Logger = cfg.Logger
	c.OnEvent = r.onEvent
	// Shorter than RocketMQ's, so that a step takes seconds.
	t := &c.Timings
	t.OffsetPersist = 250 * time.Millisecond
	t.RouteRefresh = time.Second
	t.Rebalance = 2 * time.Second
	t.PullErrorDelay = 500 * time.Millisecond
	t.PullSuspend = 2 * time.Second
	t.RetryLevels = []time.Duration{time.Second}
	if r.Cluster, err = pocketmq.StartCluster(ctx, c); err != nil {
		return nil, err
	}
	if r.producer, err = r.startProducer(ctx, "shop"); err == nil {
		r.steps, err = l.prepare(ctx, r)
	}
	if err != nil {
		return nil, errors.Join(err, r.Cluster.Close())
	}
	for _, s := range r.steps {
		r.state = append(r.state, Step{Title: s.title, Watch: s.watch, Button: s.button, State: "later"})
	}
	r.state[0].State = "ready"
	r.tasks = node.NewTasks(context.WithoutCancel(ctx))
	r.tasks.Every(sendInterval, func(ctx context.Context, _ time.Time) {
		if !r.silent.Load() {
			r.send(ctx, r.producer)
		}
	})
	r.tasks.Go(func(ctx context.Context) {
		r.takeSteps(ctx)
		r.tasks.Cancel(nil)
		r.closeErr = r.Cluster.Close()
	})
	return r, nil
}

// Close interrupts the current step and closes the cluster.
func (r *Run) Close() error {
	r.tasks.Stop(nil)
	return r.closeErr
}

// Ended reports whether the run was closed or has reached IdleLimit.
func (r *Run) Ended() bool { return r.tasks.Context().Err() != nil }

// Progress returns a snapshot, with its texts in a language.
func (r *Run) Progress(c i18n.Catalog) Progress {
	r.mu.Lock()
	steps := slices.Clone(r.state)
	r.mu.Unlock()
	for i := range steps {
		s := &steps[i]
		s.Title = s.Title.Translated(c)
		s.Watch = s.Watch.Translated(c)
		s.Button = s.Button.Translated(c)
		s.Result = s.Result.Translated(c)
	}
	p := Progress{Steps: steps, Counts: r.total().Counts}
	for _, column := range r.Lesson.columns {
		p.Columns = append(p.Columns, column.Translated(c))
	}
	if id := r.hung.Load(); id != nil {
		p.Hanging = []string{*id}
	}
	return p
}

// Assignment returns the queues that a consumer itself holds, or false if the lesson has not started it.
func (r *Run) Assignment(clientID string) ([]pocketmq.MessageQueue, bool) {
	r.mu.Lock()
	consumer := r.started[clientID]
	r.mu.Unlock()
	if consumer == nil {
		return nil, false
	}
	return consumer.Assignment(), true
}

// Take begins a step, counted from 1, and returns at once. Repeating it has no effect.
func (r *Run) Take(number int) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if number < 1 || number > len(r.state) {
		return fmt.Errorf("%w: the lesson has steps 1 to %d", pocketmq.ErrNotFound, len(r.state))
	}
	switch s := &r.state[number-1]; s.State {
	case "later":
		return fmt.Errorf("step %d cannot begin until step %d is done", number, number-1)
	case "ready":
		s.State = "running"
		r.begin <- number - 1 // never blocks: one step runs at a time
	}
	return nil
}

// note adds a sentence to the events.
func (r *Run) note(sentence i18n.Text) {
	_ = r.cfg.Act(sentence, func() error { return nil }) // it returns the action's error
}

func (r *Run) takeSteps(ctx context.Context) {
	for {
		select {
		case i := <-r.begin:
			r.take(ctx, i)
		case <-time.After(IdleLimit):
			return
		case <-ctx.Done():
			return
		}
	}
}

// take runs a step. After the last one the traffic ends, so that the counts are final.
func (r *Run) take(ctx context.Context, i int) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	last := i == len(r.steps)-1
	o, err := r.steps[i].do(ctx)
	if err == nil && last {
		err = r.drain(ctx)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	s := &r.state[i]
	if err != nil {
		s.State, s.Result = "failed", i18n.Verbatim(err.Error())
		return
	}
	s.State = "done"
	s.Result = o.text
	s.Figures = o.figures
	if !last {
		r.state[i+1].State = "ready"
	}
}
