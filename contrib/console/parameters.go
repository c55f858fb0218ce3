package console

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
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

// duration is a time.Duration that JSON gives as text, such as "1h30m".
type duration time.Duration

func (d duration) MarshalText() ([]byte, error) { return []byte(time.Duration(d).String()), nil }

func (d *duration) UnmarshalText(text []byte) error {
	parsed, err := time.ParseDuration(string(text))
	if err != nil {
		return refuse(http.StatusBadRequest, "duration %q must look like 500ms, 1m30s or 48h", text)
	}
	*d = duration(parsed)
	return nil
}
