package console

import (
	"cmp"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq"
)

// queryParameters reads the parameters of a URL and keeps the first error.
type queryParameters struct {
	url.Values
	err error
}

// parameters refuses all but the known parameters.
func parameters(r *http.Request, known ...string) *queryParameters {
	values, err := url.ParseQuery(r.URL.RawQuery)
	p := &queryParameters{Values: values}
	if err != nil {
		p.refuse("the query is malformed: %v", err)
	}
	for name := range values {
		if !slices.Contains(known, name) {
			p.refuse("unknown parameter %q: use %s", name, strings.Join(known, ", "))
		}
	}
	return p
}

func (p *queryParameters) refuse(format string, args ...any) {
	p.err = cmp.Or(p.err, refuse(http.StatusBadRequest, format, args...))
}

func (p *queryParameters) number(name string, def, low, high int64) int64 {
	if p.Get(name) == "" {
		return def
	}
	n, err := strconv.ParseInt(p.Get(name), 10, 64)
	if err != nil || n < low || n > high {
		p.refuse("%s is %q, must be a number from %d to %d", name, p.Get(name), low, high)
	}
	return n
}

func (p *queryParameters) limit() int { return int(p.number("limit", 50, 1, 1000)) }

func (p *queryParameters) time(name string) time.Time {
	if p.Get(name) == "" {
		return time.Time{}
	}
	t, err := time.Parse(time.RFC3339, strings.Replace(p.Get(name), " ", "+", 1)) // a + that was not escaped
	if err != nil {
		p.refuse("%s is %q, must be a time such as 2030-01-31T12:00:00Z", name, p.Get(name))
	}
	return t
}

// cursor is the inverse of after.
func cursor(t time.Time, m *pocketmq.MessageExt) string {
	return fmt.Sprintf("%d_%d_%s", t.UnixMilli(), m.CommitLogOffset, m.Queue.BrokerName)
}

// after returns the time, position and broker of the previous page's last message, or nil.
func (p *queryParameters) after() *pocketmq.MessageExt {
	if p.Get("after") == "" {
		return nil
	}
	m, ms := new(pocketmq.MessageExt), int64(0)
	if _, err := fmt.Sscanf(strings.Replace(p.Get("after"), "_", " ", 2), "%d %d %s", &ms, &m.CommitLogOffset, &m.Queue.BrokerName); err != nil {
		p.refuse("after is %q, must be the next of the previous page", p.Get("after"))
	}
	m.StoreTime = time.UnixMilli(ms)
	return m
}

// query selects one message more than the limit, which shows whether another page follows.
func (p *queryParameters) query() pocketmq.Query {
	return pocketmq.Query{Key: p.Get("key"), Tags: p.Get("tag"), From: p.time("from"), To: p.time("to"), After: p.after(), Max: p.limit() + 1}
}

// duration is a time.Duration that JSON gives as text, such as "1h30m". It may begin with days.
type duration time.Duration

func (d duration) MarshalText() ([]byte, error) { return []byte(time.Duration(d).String()), nil }

func (d *duration) UnmarshalText(text []byte) error {
	const day = 24 * time.Hour
	days, rest, ok := strings.Cut(string(text), "d")
	if !ok {
		days, rest = "0", days
	} else if rest == "" {
		rest = "0"
	}
	n, badDays := strconv.ParseUint(days, 10, 16)
	parsed, err := time.ParseDuration(rest)
	malformed := err != nil || badDays != nil || ok && parsed < 0
	overflows := parsed > math.MaxInt64-time.Duration(n)*day
	if malformed || overflows {
		return refuse(http.StatusBadRequest, "duration %q must look like 500ms, 1m30s, 48h or 3d", text)
	}
	*d = duration(time.Duration(n)*day + parsed)
	return nil
}
