package adminapi

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"postrider/internal/ops"
	"postrider/internal/record"
	"postrider/internal/web/httpapi"
)

// request gives a route the parts of an HTTP request. Its accessors do not return errors: they record the first one, and the
// names that were read. The method problem reports the result.
type request struct {
	http      *http.Request
	wildcards map[string]string
	query     url.Values
	known     []string // the parameters that the route has read
	rawBody   []byte
	body      *object
	objects   []*object // the body and the objects within it
	invalid   *httpapi.Problem
}

// readRequest reads the path, the query and the body of a request for a route.
func readRequest(w http.ResponseWriter, r *http.Request, rt *route) (*request, *httpapi.Problem) {
	q := &request{http: r, wildcards: map[string]string{}}
	rt.matches(r.URL.EscapedPath(), func(name, value string) { q.wildcards[name] = value })
	var err error
	if q.query, err = url.ParseQuery(r.URL.RawQuery); err != nil {
		return nil, httpapi.NewProblem(http.StatusBadRequest, "the query is malformed")
	}
	body, p := readBody(w, r, maxBody+rt.maxData)
	if p != nil {
		return nil, p
	}
	q.rawBody, q.body = body, q.parseObject("", body)
	return q, nil
}

// refuse records that a field is invalid, unless another one already is.
func (q *request) refuse(field, format string, args ...any) {
	q.invalid = cmp.Or(q.invalid, httpapi.BadField(shorten(field), format, args...))
}

// check records the result of a Validate method of package ops.
func (q *request) check(err error) {
	if rule, ok := errors.AsType[*ops.RuleError](err); ok {
		q.refuse(rule.Field, "%s", rule.Text)
	}
}

// problem returns the reason to refuse the request, or nil. Unknown names come first, because a misspelled name also causes
// other errors.
func (q *request) problem() *httpapi.Problem {
	p := unknownName("parameter", "", maps.Keys(q.query), q.known)
	for _, o := range q.objects {
		p = cmp.Or(p, unknownName("field", o.prefix, maps.Keys(o.fields), o.known))
	}
	return cmp.Or(p, q.invalid)
}

func unknownName(kind, prefix string, given iter.Seq[string], known []string) *httpapi.Problem {
	for _, name := range slices.Sorted(given) {
		if !slices.Contains(known, name) {
			return httpapi.BadField(shorten(prefix+name), "unknown %s; this route accepts %s", kind, cmp.Or(strings.Join(known, ", "), "none"))
		}
	}
	return nil
}

// shorten limits a name that the client has chosen, for an error message.
func shorten(name string) string { return fmt.Sprintf("%.64s", name) }

// tenant returns the tenant in the path, or "" for a route that covers all tenants.
func (q *request) tenant() string {
	tenant, ok := q.wildcards["tenant"]
	if err := record.CheckName(tenant); ok && err != nil {
		q.refuse("tenant", "%s", err)
	}
	return tenant
}

// optional returns a query parameter, which may be empty.
func (q *request) optional(name string) string {
	q.known = append(q.known, name)
	if len(q.query[name]) > 1 {
		q.refuse(name, "is given more than once")
	}
	return q.query.Get(name)
}

// text returns a query parameter, or "" if it is absent. It refuses an empty value, so that an unset variable in a script
// cannot widen a filter.
func (q *request) text(name string) string {
	value := q.optional(name)
	if value == "" && q.query.Has(name) {
		q.refuse(name, "must not be empty")
	}
	return value
}

// run returns the parameter run, which may be a device's own name.
func (q *request) run() string { return record.ResolveRun(q.text("run")) }

// oneOf returns a parameter that is absent or has one of the given values.
func (q *request) oneOf(name string, values ...string) string {
	value := q.text(name)
	if value != "" && !slices.Contains(values, value) {
		q.refuse(name, "%.64q is not one of %s", value, strings.Join(values, ", "))
	}
	return value
}

func (q *request) flag(name string) bool { return q.oneOf(name, "true", "false") == "true" }

// states returns a parameter that is a list with commas, after parse has checked it and applied its default.
func (q *request) states(name string, parse func(given []string) ([]string, error)) []string {
	var given []string
	if value := q.text(name); value != "" {
		given = ops.SplitLists(value)
	}
	states, err := parse(given)
	if err != nil {
		q.refuse(name, "%.300s", err)
	}
	return states
}

// maxNumber is the highest step or row that a request may name. It leaves room for arithmetic in queries.
const maxNumber = math.MaxInt64 / 4

// number returns an integer parameter, or byDefault if it is absent.
func (q *request) number(name string, byDefault, least, most int64) int64 {
	if value := q.text(name); value != "" {
		return q.parseNumber(name, value, least, most)
	}
	return byDefault
}

func (q *request) parseNumber(name, value string, least, most int64) int64 {
	n, err := strconv.ParseInt(value, 10, 64)
	if err != nil || n < least || n > most {
		q.refuse(name, "%.64q is not an integer from %d to %d", value, least, most)
	}
	return n
}

// pastTime returns a parameter that is a time or a duration before now, or the zero time if it is absent.
func (q *request) pastTime(name string, now time.Time) time.Time {
	t, err := ops.ParsePastTime(httpapi.RestorePlus(q.text(name)), now)
	if err != nil {
		q.refuse(name, "%.300s", err)
	}
	return t
}

const lastEventID = "Last-Event-ID"

// resumeAt returns the position at which a stream resumes, and the field that has it. The header wins, because a browser
// reconnects with its original URL.
func (q *request) resumeAt() (field, position string) {
	cursor := q.optional("cursor")
	if len(q.http.Header.Values(lastEventID)) > 1 {
		q.refuse(lastEventID, "is given more than once")
	}
	if id := q.http.Header.Get(lastEventID); id != "" {
		return lastEventID, id
	}
	return "cursor", cursor
}
