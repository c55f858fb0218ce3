package console

import (
	"bytes"
	"context"
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/text/advice"
	"github.com/pocketmq/pocketmq/internal/text/i18n"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
)

//go:embed assets
var assets embed.FS

// Limits of API requests.
const (
	maxRequestBytes = 8 << 20
	maxFieldBytes   = 256 << 10       // of a URL, and of all JSON but a message's body
	queryTimeout    = 3 * time.Second // after which a query returns what the responding brokers have
	changeTimeout   = time.Minute
)

// Config configures a Console. The zero value is read-only and serves loopback only.
type Config struct {
	// AllowChanges enables the requests that send messages, change topics, groups and
	// offsets, inject faults, stop servers and reset the cluster.
	AllowChanges bool
	// Token must accompany each request for data as "Authorization: Bearer <Token>".
	// Without one, connections to a non-loopback address are refused. The console uses
	// Cluster.Credentials, so the token grants all their permissions.
	Token string
	// Hosts are further names or addresses, without a port, under which browsers reach the
	// console. Localhost, loopback addresses and the connection's own address always work.
	Hosts []string

	Events  *Events      // nil = the page shows no events
	Metrics http.Handler // served at /metrics; nil = none
	Demo    *Demo        // lets the page add and remove consumers, and run lessons; see StartDemo
}

// Console is an http.Handler. It starts no goroutine and needs no closing. Safe for
// concurrent use.
type Console struct {
	cluster *pocketmq.Cluster
	cfg     Config
	mux     *http.ServeMux
	origins http.CrossOriginProtection

	routes  []route
	chinese i18n.Catalog // of the page too

	lessons   *lessons   // nil outside the demo
	lessonRun *lessonRun // set if the cluster is that of a lesson
	disabled  sync.Map   // by broker group, the last result of writesDisabled
	*injections
}

// route is a pattern of the API, with the types of its JSON. openapi.yaml is checked against it.
type route struct {
	pattern           string
	request, response reflect.Type
}

// New returns the console of a running cluster.
func New(cluster *pocketmq.Cluster, cfg Config) (*Console, error) {
	cfg.Hosts = slices.Clone(cfg.Hosts)
	if err := cfg.validate(cluster); err != nil {
		return nil, fmt.Errorf("%w: console.Config: %w", pocketmq.ErrInvalidConfig, err)
	}
	c := &Console{cluster: cluster, cfg: cfg, mux: http.NewServeMux(), injections: newInjections(cfg.Events)}
	files, err := fs.Sub(assets, "assets")
	if err != nil {
		return nil, err
	}
	entries, err := fs.ReadDir(files, ".")
	if err != nil {
		return nil, err
	}
	catalog, err := fs.ReadFile(files, "zh.json")
	if err == nil {
		c.chinese, err = i18n.Parse(catalog)
	}
	if err != nil {
		return nil, err
	}
	c.mux.Handle("GET /{$}", http.FileServerFS(files))
	for _, e := range entries {
		c.mux.Handle("GET /"+e.Name(), http.FileServerFS(files))
	}
	c.mux.HandleFunc("GET /healthz", c.health)
	if cfg.Metrics != nil {
		c.mux.Handle("GET /metrics", c.authorized(cfg.Metrics.ServeHTTP))
	}
	query(c, "overview", c.overview)
	translated(c, "events", c.events)
	query(c, "topics/{topic}", c.topic)
	query(c, "topics/{topic}/messages", c.messages)
	query(c, "messages/{id}", c.message)
	query(c, "groups/{group}", c.group)
	query(c, "groups/{group}/dead-letters", c.deadLetters)
	query(c, "groups/{group}/jobs", c.jobs)
	query(c, "groups/{group}/lite-lag", c.liteLag)
	query(c, "groups/{group}/subscriptions", c.subscriptions)
	query(c, "subscriptions", c.subscriptions)
	query(c, "scheduled", c.scheduled)
	query(c, "transactions", c.transactions)
	query(c, "messages/{id}/groups", c.deliveries)
	query(c, "messages/{id}/trace", c.trace)
	query(c, "topics/{topic}/settings", c.topicSettings)
	query(c, "groups", c.groupSettings)
	query(c, "brokers/{group}/{id}/settings", c.brokerSettings)
	query(c, "faults", c.listFaults)
	query(c, "chaos", c.chaos)
	query(c, "warnings", c.warnings)
	wait(c, "faults/{id}", c.awaitFault)
	wait(c, "topics/{topic}/all-messages", c.allMessages)
	wait(c, "groups/{group}/all-dead-letters", c.allDeadLetters)
	wait(c, "groups/{group}/consumed", c.consumed)
	change(c, "reset", c.resetCluster)
	change(c, "topics/{topic}/create", c.createTopic)
	change(c, "topics/{topic}/update", c.updateTopic)
	change(c, "topics/{topic}/delete", c.deleteTopic)
	change(c, "groups/{group}/create", c.createGroup)
	change(c, "groups/{group}/update", c.updateGroup)
	change(c, "groups/{group}/delete", c.deleteGroup)
	change(c, "groups/{group}/subscriptions/{topic}/create", c.createSubscription)
	change(c, "groups/{group}/subscriptions/{topic}/delete", c.deleteSubscription)
	change(c, "faults", c.injectFault)
	change(c, "faults/{id}/remove", c.removeFault)
	change(c, "chaos", c.setChaos)
	change(c, "links/{action}", c.changeLink)
	change(c, "topics/{topic}/messages", c.send)
	change(c, "dead-letters/{id}/resend", c.resend)
	change(c, "dead-letters/{id}/delete", c.resolving((*pocketmq.Admin).DeleteDeadLetters))
	change(c, "dead-letters/{id}/resend-and-delete", c.resolving((*pocketmq.Admin).ResendAndDeleteDeadLetters))
	change(c, "groups/{group}/jobs/run", c.changingJobs((*pocketmq.Admin).RunJobNow))
	change(c, "groups/{group}/jobs/cancel", c.changingJobs((*pocketmq.Admin).CancelJob))
	change(c, "groups/{group}/reset", c.reset)
	change(c, "fast-forward", c.fastForward)
	change(c, "brokers/{group}/{id}/delay", c.delayBroker)
	change(c, "brokers/{group}/{id}/{action}", c.controlBroker)
	change(c, "nameservers/{index}/{action}", c.controlNameServer)
	if cfg.Demo != nil {
		change(c, "groups/{group}/add-consumer", c.addConsumer)
		change(c, "groups/{group}/remove-consumer", c.removeConsumer)
		c.addLessonRoutes(&cfg.Demo.lessons)
		c.mux.HandleFunc("/lessons/{run}/{path...}", c.serveLesson)
	}
	return c, nil
}

// ServeHTTP serves the page at the root path and the API under /api/.
func (c *Console) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Content-Security-Policy", "default-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cache-Control", "no-store")
	if err := c.admit(r); err != nil {
		fail(w, err)
		return
	}
	if len(r.URL.Path)+len(r.URL.RawQuery) > maxFieldBytes {
		fail(w, refuse(http.StatusRequestURITooLong, "the URL exceeds %d KiB", maxFieldBytes>>10))
		return
	}
	if _, pattern := c.mux.Handler(r); pattern == "" && strings.HasPrefix(r.URL.Path, "/api/") {
		fail(w, refuse(http.StatusNotFound, "the API has no %s %s: queries use GET and changes POST", r.Method, r.URL.Path))
		return
	}
	c.mux.ServeHTTP(w, r)
}

// query registers GET /api/<path>.
func query[R any](c *Console, path string, serve func(context.Context, *http.Request) (R, error)) {
	wait(c, path, func(ctx context.Context, r *http.Request) (R, error) {
		ctx, cancel := context.WithTimeout(ctx, queryTimeout)
		defer cancel()
		return serve(ctx, r)
	})
}

// translated registers a query in English, and GET /zh/<path> with its texts in Chinese. That one
// is a part of the page, not of the API.
func translated[R any](c *Console, path string, serve func(*http.Request, i18n.Catalog) (R, error)) {
	query(c, path, func(_ context.Context, r *http.Request) (R, error) { return serve(r, nil) })
	c.mux.Handle("GET /zh/"+path, c.authorized(func(w http.ResponseWriter, r *http.Request) {
		resp, err := serve(r, c.chinese)
		respond(w, resp, err)
	}))
}

// wait registers a query that sets its own timeout.
func wait[R any](c *Console, path string, serve func(context.Context, *http.Request) (R, error)) {
	c.routes = append(c.routes, route{"GET /api/" + path, reflect.TypeFor[none](), reflect.TypeFor[R]()})
	c.mux.Handle("GET /api/"+path, c.authorized(func(w http.ResponseWriter, r *http.Request) {
		resp, err := serve(r.Context(), r)
		respond(w, resp, err)
	}))
}

// change registers POST /api/<path>. An empty request body is the zero Q.
func change[Q, R any](c *Console, path string, serve func(context.Context, *http.Request, Q) (R, error)) {
	c.routes = append(c.routes, route{"POST /api/" + path, reflect.TypeFor[Q](), reflect.TypeFor[R]()})
	c.mux.Handle("POST /api/"+path, c.authorized(func(w http.ResponseWriter, r *http.Request) {
		if !c.cfg.AllowChanges {
			fail(w, refuse(http.StatusForbidden, "the console is read-only: set Config.AllowChanges, or run pocketmq serve with -http-write"))
			return
		}
		var q Q
		if err := decode(w, r, &q); err != nil {
			fail(w, err)
			return
		}
		ctx, cancel := context.WithTimeout(r.Context(), changeTimeout)
		defer cancel()
		c.lessonRun.noteChange(path)
		resp, err := serve(ctx, r, q)
		respond(w, resp, err)
	}))
}

// none is the request or response of a change that has no data.
type none struct{}

func decode[Q any](w http.ResponseWriter, r *http.Request, q *Q) error {
	data := bytes.NewBuffer(make([]byte, 0, min(max(r.ContentLength, 0), maxRequestBytes)+bytes.MinRead))
	_, err := data.ReadFrom(http.MaxBytesReader(w, r.Body, maxRequestBytes))
	if err == nil && data.Len()-bodyBytes(data.Bytes()) > maxFieldBytes {
		return refuse(http.StatusBadRequest, "the request exceeds %d KiB in fields other than body and bodyBase64", maxFieldBytes>>10)
	}
	d := json.NewDecoder(data)
	d.DisallowUnknownFields()
	if err == nil {
		err = d.Decode(q)
	}
	if err == nil {
		if _, err = d.Token(); err == nil {
			err = errors.New("unexpected data after the first value")
		}
	}
	if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return refuse(http.StatusRequestEntityTooLarge, "the request exceeds %d MiB", maxRequestBytes>>20)
	}
	if e, ok := errors.AsType[*json.UnmarshalTypeError](err); ok && e.Field != "" {
		return refuse(http.StatusBadRequest, "field %s cannot be a JSON %s",
			strings.TrimPrefix(strings.TrimPrefix(e.Field, "content."), "durationRequest."), e.Value)
	}
	if _, ok := errors.AsType[refusal](err); ok {
		return err
	}
	if err != io.EOF {
		return refuse(http.StatusBadRequest, "the request must be one JSON object: %v", err)
	}
	return nil
}

// bodyBytes returns the length of the JSON strings that follow the key of a message's body.
// It allocates nothing, unlike a decoder.
func bodyBytes(data []byte) (n int) {
	isBody := false
	for i := 0; i < len(data); i++ {
		if data[i] != '"' {
			continue
		}
		begin := i + 1
		for i = begin; i < len(data) && data[i] != '"'; i++ {
			if data[i] == '\\' {
				i++
			}
		}
		text := data[begin:min(i, len(data))]
		if isBody {
			n += len(text)
		}
		isBody = !isBody && (bytes.EqualFold(text, []byte("body")) || bytes.EqualFold(text, []byte("bodyBase64")))
	}
	return n
}

func respond[R any](w http.ResponseWriter, resp R, err error) {
	if err != nil {
		fail(w, err)
		return
	}
	write(w, http.StatusOK, resp)
}

func write[R any](w http.ResponseWriter, status int, body R) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(body) // the client is gone
}

// refusal is an error with its HTTP status.
type refusal struct {
	status int
	text   string
}

func (r refusal) Error() string { return r.text }

func refuse(status int, format string, args ...any) error {
	return refusal{status, fmt.Sprintf(format, args...)}
}

func fail(w http.ResponseWriter, err error) {
	write(w, statusOf(err), map[string]string{"error": truncate.Message(advice.ReplaceGoNames(err.Error()))})
}

func statusOf(err error) int {
	is := func(kinds ...error) bool {
		return slices.ContainsFunc(kinds, func(kind error) bool { return errors.Is(err, kind) })
	}
	r, refused := errors.AsType[refusal](err)
	switch {
	case refused:
		return r.status
	case is(pocketmq.ErrInvalidConfig, pocketmq.ErrIllegalName, pocketmq.ErrIllegalMessage, pocketmq.ErrMessageTooLarge):
		return http.StatusBadRequest
	case is(pocketmq.ErrUnreachable, pocketmq.ErrTimeout, pocketmq.ErrNotMaster, pocketmq.ErrNotEnoughReplicas, pocketmq.ErrClosed, context.DeadlineExceeded):
		return http.StatusServiceUnavailable
	case is(pocketmq.ErrNotFound, pocketmq.ErrNoRoute):
		return http.StatusNotFound
	}
	return http.StatusConflict
}
