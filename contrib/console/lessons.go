package console

import (
	"context"
	"crypto/rand"
	"log/slog"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/console/internal/lesson"
	"github.com/pocketmq/pocketmq/internal/text/i18n"
)

// lessons runs one lesson of a Demo at a time. The zero value is ready to use.
type lessons struct {
	logger *slog.Logger
	starts sync.WaitGroup

	mu               sync.Mutex // guards the fields below
	current          *lessonRun
	starting, closed bool
}

// lessonRun is a started lesson. Its cluster has a console of its own, below lessons/<id>/.
type lessonRun struct {
	*lesson.Run
	id         string
	events     Events
	injections *injections
	changed    atomic.Bool // by a request that is no step

	mu       sync.Mutex            // guards consoles
	consoles map[*Console]*Console // by the Demo's console, whose access rules it has
}

// start replaces the current run.
func (l *lessons) start(ctx context.Context, which lesson.Lesson) (*lessonRun, error) {
	l.mu.Lock()
	if l.closed || l.starting {
		defer l.mu.Unlock()
		if l.closed {
			return nil, pocketmq.ErrClosed
		}
		return nil, refuse(http.StatusConflict, "another lesson is starting: try again in a moment")
	}
	l.starting = true
	l.starts.Add(1)
	defer l.starts.Done()
	l.mu.Unlock()

	run := &lessonRun{id: strings.ToLower(rand.Text()[:8]), consoles: make(map[*Console]*Console)}
	run.injections = newInjections(&run.events)
	var err error
	run.Run, err = which.Start(ctx, lesson.Config{
		Logger: l.logger, OnEvent: run.events.Record, Delay: run.injections.setDelay, Act: run.events.act, OnLinks: run.injections.noteLinks,
	})

	l.mu.Lock()
	old := l.current
	l.starting = false
	if err == nil {
		l.current = run
	}
	l.mu.Unlock()
	if err == nil && old != nil {
		_ = old.Close() // its data is discarded
	}
	return run, err
}

func (l *lessons) close() error {
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	l.starts.Wait()
	if l.current == nil {
		return nil
	}
	return l.current.Close()
}

// running returns the current run, or nil.
func (l *lessons) running() *lessonRun {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.current == nil || l.current.Ended() {
		return nil
	}
	return l.current
}

// runOf returns the run that a request names.
func (l *lessons) runOf(r *http.Request) (*lessonRun, error) {
	if run := l.running(); run != nil && run.id == r.PathValue("run") {
		return run, nil
	}
	return nil, refuse(http.StatusNotFound, "this lesson has ended, because another one started, it was stopped, or it had no step for %d minutes: "+
		"reload the page to start one", lesson.IdleLimit/time.Minute)
}

func (c *Console) addLessonRoutes(l *lessons) {
	c.lessons = l
	translated(c, "lessons", c.listLessons)
	change(c, "lessons/{lesson}/start", c.startLesson)
	change(c, "lesson-runs/{run}/steps/{step}", c.takeStep)
	change(c, "lesson-runs/{run}/stop", c.stopLesson)
}

// serveLesson passes a request on to the console of a lesson's cluster.
func (c *Console) serveLesson(w http.ResponseWriter, r *http.Request) {
	run, err := c.lessons.runOf(r)
	if err != nil && r.PathValue("path") == "" {
		w.Header().Set("Location", "../../#lessons") // http.Redirect would lose the path at which c is mounted
		w.WriteHeader(http.StatusSeeOther)
		return
	}
	var inner *Console
	if err == nil {
		inner, err = run.console(c)
	}
	if err != nil {
		fail(w, err)
		return
	}
	http.StripPrefix("/lessons/"+run.id, inner).ServeHTTP(w, r)
}

func (run *lessonRun) console(outer *Console) (*Console, error) {
	run.mu.Lock()
	defer run.mu.Unlock()
	if c := run.consoles[outer]; c != nil {
		return c, nil
	}
	cfg := outer.cfg
	cfg.Events = &run.events
	cfg.Metrics = nil
	cfg.Demo = nil
	c, err := New(run.Cluster, cfg)
	if err != nil {
		return nil, err
	}
	c.injections, c.lessonRun = run.injections, run
	c.addLessonRoutes(outer.lessons)
	run.consoles[outer] = c
	return c, nil
}

// noteChange records that a request changes a lesson's cluster. run may be nil.
func (run *lessonRun) noteChange(path string) {
	if run != nil && !strings.HasPrefix(path, "lesson") {
		run.changed.Store(true)
	}
}

type lessonList struct {
	Lessons []lesson.Lesson `json:"lessons"`
	Run     *lessonProgress `json:"run,omitempty"`
	Inside  bool            `json:"inside"` // this is the console of a lesson's cluster
}

type lessonProgress struct {
	ID      string        `json:"id"`
	Lesson  lesson.Lesson `json:"lesson"`
	Changed bool          `json:"changed"`
	progress
}

type progress = lesson.Progress

func (run *lessonRun) describe(language i18n.Catalog) lessonProgress {
	return lessonProgress{run.id, run.Lesson.In(language), run.changed.Load(), run.Progress(language)}
}

func (c *Console) listLessons(_ *http.Request, language i18n.Catalog) (lessonList, error) {
	list := lessonList{Inside: c.lessonRun != nil}
	for _, l := range lesson.All() {
		list.Lessons = append(list.Lessons, l.In(language))
	}
	if run := c.lessons.running(); run != nil && (!list.Inside || run == c.lessonRun) {
		list.Run = new(run.describe(language))
	}
	return list, nil
}

func (c *Console) startLesson(ctx context.Context, r *http.Request, _ none) (lessonProgress, error) {
	all := lesson.All()
	i := slices.IndexFunc(all, func(l lesson.Lesson) bool { return l.ID == r.PathValue("lesson") })
	if i < 0 {
		return lessonProgress{}, refuse(http.StatusNotFound, "there is no lesson %q: GET /api/lessons lists them", r.PathValue("lesson"))
	}
	run, err := c.lessons.start(ctx, all[i])
	if err != nil {
		return lessonProgress{}, err
	}
	return run.describe(nil), nil
}

func (c *Console) takeStep(_ context.Context, r *http.Request, _ none) (lessonProgress, error) {
	run, err := c.lessons.runOf(r)
	if err != nil {
		return lessonProgress{}, err
	}
	number, _ := strconv.Atoi(r.PathValue("step")) // 0 is refused
	err = run.Take(number)
	return run.describe(nil), err
}

func (c *Console) stopLesson(_ context.Context, r *http.Request, _ none) (none, error) {
	run, err := c.lessons.runOf(r)
	if err != nil {
		return none{}, err
	}
	return none{}, run.Close()
}
