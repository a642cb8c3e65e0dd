package llm

import (
	"bytes"
	"cmp"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"
)

// cause classifies a failed request by what can help.
type cause int

const (
	unavailable   cause = iota // the server is down or busy: wait
	misconfigured              // the file, the key or the server needs a change: pause the run
	rejected                   // the server refuses this request: simplify it
	overflow                   // the request exceeds the model's context: shorten it
	faulty                     // the server failed, either for all requests or only for this one: retry
	brokenStream               // the stream ended early without an error: retry
	timedOut                   // the server did not reply in time: retry
	oversized                  // the reply is too large to read
	exhausted                  // the turn's budget allows no further request
)

// outcomes holds the metric label of each cause.
var outcomes = map[cause]string{
	unavailable: "unavailable", misconfigured: "misconfigured", rejected: "rejected", overflow: "rejected",
	faulty: "failed", brokenStream: "failed", timedOut: "failed", oversized: "failed",
}

// failure is a request without a usable response. Its texts contain no secrets.
type failure struct {
	cause      cause
	status     int // 0: none
	text       string
	hint       string // what the operator can do; may be empty
	retryAfter time.Duration
	notJSON    bool // the response is a proxy's page instead of an API's error
	inStream   bool // the server had started a stream
}

func (f *failure) Error() string { return f.text }

// withHint returns the text followed by the hint.
func (f *failure) withHint() string {
	if f.hint == "" {
		return f.text
	}
	return f.text + "; " + f.hint
}

func anyOf(patterns ...string) *regexp.Regexp {
	return regexp.MustCompile("(?i)" + strings.Join(patterns, "|"))
}

var (
	overflowText = anyOf(`context[ _](length|size|window)`, `(prompt|input|request) (is )?too (long|large)`, `too many tokens`,
		`token count .*exceeds`)

	// surelyOverflow applies to server errors, which also mention the context if memory or a shared cache is full.
	surelyOverflow = anyOf(`maximum context length`, `exceeds the (\w+ )?context`, `context[ _]length[ _](is )?exceeded`,
		`(prompt|input) is too long`)

	// busyText is narrow, because a refusal must not pass for an outage.
	busyText = anyOf(`capacity[ _]exceeded`, `overloaded_error`, `resource[ _]?exhausted`, `rate[ _-]?limit[ _](reached|exceeded)`,
		`(model|server|service|engine|provider)s? (is |are )?(currently |temporarily |too )?(overloaded|busy|(at|over) capacity)`,
		`(model|server|service|provider)s? (is |are )?temporarily unavailable`, `degraded function cannot be invoked`)

	// rateText classifies an error without a status.
	rateText = anyOf(`rate[ _-]?limit`, `overloaded`, `quota`)

	waitText = anyOf(`try again in \d`, `retry after \d`, `wait before trying again`)

	// tooLargeForRate matches the error for a request that exceeds a rate limit on its own, so that waiting cannot help.
	tooLargeForRate = anyOf(`request too large`)
)

var (
	busyStatuses    = []int{http.StatusTooManyRequests, 498, http.StatusServiceUnavailable, 529} // 498: Groq, 529: Anthropic
	timeoutStatuses = []int{http.StatusRequestTimeout, 499, http.StatusGatewayTimeout, 524}      // 499: Gemini, 524: Cloudflare

	// temporaryStatuses are the other client errors that do not blame the request.
	temporaryStatuses = []int{http.StatusConflict, http.StatusMisdirectedRequest, http.StatusLocked, http.StatusFailedDependency,
		http.StatusTooEarly}
)

// classify interprets an error status and the server's message, from which secrets have been removed. An error may quote the
// request, so words that are also in the request's body prove nothing.
func classify(status int, message string, request []byte) *failure {
	says := func(pattern *regexp.Regexp) bool {
		return slices.ContainsFunc(pattern.FindAllString(message, 100), func(s string) bool { return !bytes.Contains(request, []byte(s)) })
	}

	f := &failure{cause: faulty, status: status,
		text: fmt.Sprintf("status %d: %s", status, cmp.Or(oneLine(message, 400), http.StatusText(status)))}
	isBusy := slices.Contains(busyStatuses, status) || says(busyText) || status == http.StatusOK && says(rateText)

	switch {
	case status == http.StatusUnauthorized: // the message is left out, because it often quotes a part of the key
		f.cause, f.text, f.hint = misconfigured, "status 401: the API key is missing or wrong", "check api_key_env or api_key_file"
	case status == http.StatusProxyAuthRequired:
		f.cause, f.hint = misconfigured, "check the proxy settings"
	case status == http.StatusPaymentRequired: // a smaller request might pass, but a lack of credit must not cost the history
		f.cause, f.hint = misconfigured, "check the account's credit, or set max_tokens"
	case status/100 == 3:
		f.cause, f.hint = misconfigured, "redirects are not followed, so set base_url to the final URL"
	case isBusy && (status/100 == 5 || !tooLargeForRate.MatchString(message)), status/100 == 4 && says(waitText):
		f.cause = unavailable
	case status == http.StatusForbidden: // also how firewalls and moderation refuse one conversation
		f.cause, f.hint = rejected, "check the API key and its permissions"
	case status == http.StatusNotFound, status == http.StatusMethodNotAllowed, status == http.StatusGone:
		// Routers also send 404 if no provider supports a conversation's content.
		f.cause, f.hint = rejected, "check model, which Ollama must have pulled, and base_url, which usually ends in /v1"
	case slices.Contains(timeoutStatuses, status):
		f.cause, f.hint = timedOut, "raise the timeout of the proxy before the model server, and keep stream on"
	case status == http.StatusRequestEntityTooLarge, says(surelyOverflow), status/100 == 4 && says(overflowText):
		f.cause, f.hint = overflow, "raise the server's context size, or offer fewer tools"
	case status/100 == 4 && !slices.Contains(temporaryStatuses, status):
		f.cause = rejected
	}
	return f
}

// generationErrors holds the errors that concern what the model wrote instead of the request, with their finish reasons.
var generationErrors = []struct {
	finish  string
	pattern *regexp.Regexp
}{
	{invalidOutput, anyOf(
		`tool_use_failed|output_parse_failed|json_validate_failed|tool call validation failed|failed_generation`,      // Groq
		`(error parsing|failed to (parse|generate)) tool.call|tool call parsing failed|XML syntax error on line`,      // Ollama, LM Studio
		`failed to parse input at pos|invalid diff: `,                                                                 // llama.cpp
		`tokens remaining in message header|while expecting start token|validation error for list\[.*\s+Invalid JSON`, // vLLM
		`malformed_function_call|unexpected_tool_call`,                                                                // Gemini
		`model produced (invalid|output that does not match)|invalid.tool.generation`)},
	{"length", anyOf(`output limit was reached`)},
}

// parseError interprets an error. status is that of the response, and inner is the one in its body, or 0.
func parseError(status, inner int, message string, request []byte) (*reply, *failure) {
	for _, e := range generationErrors {
		if e.pattern.MatchString(message) {
			return &reply{finish: e.finish, problem: oneLine(message, 1000)}, nil
		}
	}

	if status != http.StatusOK {
		return nil, classify(status, message, request)
	}
	f := classify(cmp.Or(inner, status), message, request)
	if f.is(rejected) { // the server had accepted the request
		f.cause = faulty
	}
	return nil, f
}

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
	for _, more := range []string{cmp.Or(details.text("code"), details.text("type")), details.object("metadata").text("raw"),
		details.text("failed_generation")} {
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

// isRefusal reports whether the server blames the request. It is false for nil.
func (f *failure) isRefusal() bool { return f.is(rejected) || f.is(overflow) }

// isFault reports whether the same request may work next time, although the server does not say so. It is false for nil.
func (f *failure) isFault() bool { return f.is(faulty) || f.is(brokenStream) || f.is(timedOut) }

// ofProbe converts the failure of a probe, which no conversation has caused, to one that makes the run wait or pause.
func (f *failure) ofProbe() *failure {
	switch {
	case f.isFault():
		return f.as(unavailable)
	case f.isRefusal(), f.is(oversized):
		return f.as(misconfigured)
	}
	return f
}
