package llm

import (
	"cmp"
	"fmt"
	"net/http"
	"regexp"
	"time"
)

// cause classifies a failed request by what can help.
type cause int

const (
	unavailable   cause = iota // the server is down or busy: wait
	misconfigured              // the file, the key or the server needs a change: pause the run
	rejected                   // the server refuses this request: simplify it
	overflow                   // the request exceeds the model's context: shorten it
	faulty                     // the server failed, either for all requests or only for this one
	noReply                    // like faulty, but too slow or too disruptive to try variants: a timeout or a lost connection
	oversized                  // the reply is too large to read
)

// outcomes holds the metric label of each cause.
var outcomes = map[cause]string{
	unavailable: "unavailable", misconfigured: "misconfigured", rejected: "rejected", overflow: "rejected",
	faulty: "failed", noReply: "failed", oversized: "failed",
}

// failure is a request without a usable response. Its texts contain no secrets.
type failure struct {
	cause      cause
	text       string
	hint       string // what the operator can do; may be empty
	retryAfter time.Duration
	timedOut   bool // only for noReply
}

func (f *failure) Error() string { return f.text }

// withHint returns the text followed by the hint.
func (f *failure) withHint() string {
	if f.hint == "" {
		return f.text
	}
	return f.text + "; " + f.hint
}

var (
	overflowText = regexp.MustCompile(`(?i)context[ _](length|size|window)|(prompt|input|request) (is )?too (long|large)|too many tokens|token count .*exceeds`)
	rateText     = regexp.MustCompile(`(?i)rate[ _-]?limit|overloaded|quota`)
)

// classify interprets an error status and the server's message, from which secrets have been removed.
func classify(status int, message string) *failure {
	f := &failure{cause: faulty, text: fmt.Sprintf("status %d: %s", status, cmp.Or(oneLine(message, 400), http.StatusText(status)))}
	switch {
	case status == http.StatusUnauthorized: // the message is left out, because it often quotes a part of the key
		f.cause, f.text, f.hint = misconfigured, "status 401: the API key is missing or wrong", "check api_key_env or api_key_file"
	case status == http.StatusProxyAuthRequired:
		f.cause, f.hint = misconfigured, "check the proxy settings"
	case status == http.StatusPaymentRequired: // a smaller request might pass, but a lack of credit must not cost the history
		f.cause, f.hint = misconfigured, "check the account's credit, or set max_tokens"
	case status == http.StatusForbidden: // also how firewalls and moderation refuse one conversation
		f.cause, f.hint = rejected, "check the API key and its permissions"
	case status == http.StatusNotFound, status == http.StatusMethodNotAllowed, status == http.StatusGone:
		// Routers also send 404 if no provider supports a conversation's content.
		f.cause, f.hint = rejected, "check model, which Ollama must have pulled, and base_url, which usually ends in /v1"
	case status/100 == 3:
		f.cause, f.hint = misconfigured, "redirects are not followed, so set base_url to the final URL"
	case status == http.StatusTooManyRequests && !tooLargeForRate.MatchString(message), status == http.StatusServiceUnavailable, status == 529:
		f.cause = unavailable
	case status == http.StatusOK && rateText.MatchString(message):
		f.cause = unavailable
	case status == http.StatusRequestEntityTooLarge, overflowText.MatchString(message):
		f.cause, f.hint = overflow, "raise the server's context size, or offer fewer tools"
	case status/100 == 4 && status != http.StatusRequestTimeout && status != http.StatusConflict:
		f.cause = rejected
	}
	return f
}

// tooLargeForRate matches a 429 for a request that exceeds the rate limit on its own, so that waiting cannot help.
var tooLargeForRate = regexp.MustCompile(`(?i)request too large`)

// errorIn returns the error that a response body or a choice reports, and its status if it has one.
func errorIn(o object) (message string, status int, found bool) {
	details := o.object("error")
	switch {
	case len(details) > 0:
	case o.text("error") != "":
		return o.text("error"), 0, true
	case o.text("object") == "error":
		details = o
	default:
		return "", 0, false
	}
	for _, key := range []string{"code", "status", "status_code"} {
		if n := positiveInt(details[key]); n >= 400 && n < 600 {
			status = int(n)
		}
	}
	if message = details.text("message"); message == "" {
		return string(encode(details)), status, true
	}
	for _, more := range []string{cmp.Or(details.text("code"), details.text("type")), details.object("metadata").text("raw")} {
		if more != "" {
			message += " (" + more + ")"
		}
	}
	return message, status, true
}

// as returns a copy of f with another cause.
func (f *failure) as(c cause) *failure {
	changed := *f
	changed.cause = c
	return &changed
}

// is reports whether f has the cause c. It is false for nil.
func (f *failure) is(c cause) bool { return f != nil && f.cause == c }

// dependsOnContent reports whether a different request is worth trying at once. It is false for nil.
func (f *failure) dependsOnContent() bool {
	return f != nil && (f.cause == rejected || f.cause == overflow || f.cause == faulty)
}
