package adminapi

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"math/big"
	"mime"
	"net/http"
	"os"
	"regexp"
	"strings"
	"time"
	"unicode/utf8"

	"postrider/internal/errcode"
	"postrider/internal/record/ingress"
	"postrider/internal/units"
	"postrider/internal/web/httpapi"
)

const (
	maxBody     = 256 << 10 // bytes, apart from the data that some routes accept
	bodyTimeout = time.Minute
)

// readBody reads a JSON body of at most limit bytes. It returns nothing for a request without a body.
func readBody(w http.ResponseWriter, r *http.Request, limit int64) ([]byte, *httpapi.Problem) {
	if r.ContentLength == 0 { // a read deadline would now cancel the request when it expires
		return nil, nil
	}

	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(bodyTimeout)) // fails only if the connection is closed
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, limit))
	if err != nil {
		w.Header().Set("Connection", "close") // the rest of the body is unread
	}

	_, tooLarge := errors.AsType[*http.MaxBytesError](err)
	switch {
	case tooLarge:
		return nil, httpapi.NewProblem(http.StatusRequestEntityTooLarge,
			"the body must be at most %d bytes %s", limit, errcode.Fixed.Advice())
	case errors.Is(err, os.ErrDeadlineExceeded):
		return nil, httpapi.NewProblem(http.StatusRequestTimeout, "timed out reading the request body")
	case err != nil:
		return nil, httpapi.BadField("body", "is truncated or malformed")
	case len(body) > 0 && !isJSON(r.Header):
		p := httpapi.NewProblem(http.StatusUnsupportedMediaType, "Content-Type must be application/json in UTF-8; Content-Encoding is not supported")
		p.Field = "Content-Type"
		return nil, p
	}
	return ingress.TrimPadding(body), nil
}

func isJSON(h http.Header) bool {
	kind, params, err := mime.ParseMediaType(h.Get("Content-Type"))
	return err == nil && kind == "application/json" && strings.EqualFold(cmp.Or(params["charset"], "utf-8"), "utf-8") && h.Get("Content-Encoding") == ""
}

// object is a JSON object in a request's body. Decoding into a struct would accept repeated names, names in another case and
// null, so that a mistake in dry_run or expect_step could go unnoticed.
type object struct {
	q      *request
	prefix string // precedes the names of the object's fields in errors
	fields map[string]json.RawMessage
	known  []string // the fields that the route has read
}

// parseObject parses the value of the named field, or the body if name is empty. No text counts as an empty object.
func (q *request) parseObject(name string, text []byte) *object {
	o := &object{q: q, fields: map[string]json.RawMessage{}}
	if name != "" {
		o.prefix = name + "."
	}
	q.objects = append(q.objects, o)

	if text = bytes.TrimLeft(text, " \t\r\n"); len(text) == 0 {
		return o
	}
	if text[0] != '{' || !utf8.Valid(text) || !json.Valid(text) {
		q.refuse(cmp.Or(name, "body"), "must be one JSON object in UTF-8")
		return o
	}

	dec := json.NewDecoder(bytes.NewReader(text))
	for _, err := dec.Token(); err == nil && dec.More(); { // the text is valid, so the decoder cannot fail
		token, _ := dec.Token()
		field, _ := token.(string)
		if o.has(field) {
			q.refuse(o.prefix+field, "is given more than once")
		}
		var value json.RawMessage
		err = dec.Decode(&value)
		o.fields[field] = value
	}
	return o
}

func (o *object) has(name string) bool { return o.fields[name] != nil }

// require refuses the request if one of the fields is absent.
func (o *object) require(names ...string) {
	for _, name := range names {
		if !o.has(name) {
			o.q.refuse(o.prefix+name, "is required")
		}
	}
}

// raw returns a field's JSON byte for byte, or nil if the field is absent.
func (o *object) raw(name string) []byte {
	o.known = append(o.known, name)
	return o.fields[name]
}

// decode returns a field's value, or the zero value if the field is absent. want describes T for an error.
func decode[T any](o *object, name, want string) (value T) {
	if text := o.raw(name); text != nil && (string(text) == "null" || json.Unmarshal(text, &value) != nil) {
		o.q.refuse(o.prefix+name, "must be %s", want)
	}
	return value
}

// ifGiven returns the value that read finds in a field, or nil if the field is absent.
func ifGiven[T any](o *object, name string, read func(name string) T) *T {
	value := read(name)
	if !o.has(name) {
		return nil
	}
	return &value
}

func (o *object) text(name string) string { return decode[string](o, name, "a string") }

func (o *object) flag(name string) bool { return decode[bool](o, name, "true or false") }

func (o *object) step(name string) int64 {
	step := int64(decode[integer](o, name, "an integer"))
	if step < 0 {
		o.q.refuse(o.prefix+name, "must not be negative")
	}
	return step
}

// integers returns an array of integers, or nil if the field is absent.
func (o *object) integers(name string) []int64 {
	given := decode[[]integer](o, name, "an array of integers")
	if given == nil {
		return nil
	}

	list := make([]int64, len(given))
	for i, n := range given {
		list[i] = int64(n)
	}
	return list
}

// integer is an integer as JSON Schema defines it, which includes 3.0 and 1e3. Programs that compute with floats send those.
type integer int64

// shortNumber matches a JSON number whose exact value is cheap to compute.
var shortNumber = regexp.MustCompile(`^-?[\d.]{1,64}([eE][-+]?\d{1,2})?$`)

func (n *integer) UnmarshalJSON(text []byte) error {
	if shortNumber.Match(text) {
		if exact, ok := new(big.Rat).SetString(string(text)); ok && exact.IsInt() && exact.Num().IsInt64() {
			*n = integer(exact.Num().Int64())
			return nil
		}
	}
	return errors.New("not an integer of 64 bits")
}

func (o *object) duration(name string) time.Duration {
	d, err := units.ParseDuration(decode[string](o, name, `a duration in a string, such as "5m"`))
	if err != nil && o.has(name) {
		o.q.refuse(o.prefix+name, "%s", err)
	}
	return d
}

// texts returns an array of strings, none of which is empty.
func (o *object) texts(name string) []string {
	list := decode[[]string](o, name, "an array of strings")
	for _, s := range list {
		if s == "" {
			o.q.refuse(o.prefix+name, "must not contain an empty string")
		}
	}
	return list
}
