package httpapi

import (
	"cmp"
	"net/http"
	"strconv"
	"strings"

	"postrider/internal/record"
)

// logRefusal logs why a request failed, at most once a minute for each cause. Devices and webhooks rarely show the
// response to anyone. It never logs the problem's detail or the URL, which may hold data or a token.
func (i *inputAPI) logRefusal(r *http.Request, p *Problem) {
	cause := causeOf(p)
	i.log.Debug("request rejected", "code", p.Status, "cause", cause)

	t, ok := parsePath(r.URL.EscapedPath())
	isLookup := (r.Method == http.MethodGet || r.Method == http.MethodHead) && (!ok || t.hasID)
	switch {
	case t.result:
	case p.Status >= 500:
		if reason := cmp.Or(p.reason, reasonOther); r.Context().Err() == nil && i.throttle.Allow(reason) {
			i.log.Warn("rejecting inputs", "code", p.Status, "reason", reason)
		}
	case !isLookup && i.throttle.Allow(strconv.Itoa(p.Status)+cause):
		agent, _, _ := strings.Cut(t.agent, "@")
		if record.CheckName(agent) != nil {
			agent = ""
		}
		i.log.Warn("refused an input", "code", p.Status, "cause", cause, "agent", agent, "addr", r.RemoteAddr)
	}
}

// causeOf describes a problem with a text from a fixed set.
func causeOf(p *Problem) string {
	if p.reason != "" {
		return p.reason
	}
	if p.Status != http.StatusBadRequest {
		return cmp.Or(causes[p.Status], p.Title)
	}

	switch p.Field {
	case "data":
		return "the body is not valid JSON, or is too large for another node"
	case eventField:
		return "the CloudEvent is invalid"
	case "tenant", "agent", "run":
		return "the " + p.Field + " in the path is invalid"
	case "type", "in", "at", waitParameter, tokenParameter:
		return "the parameter " + p.Field + " is invalid"
	case keyHeader:
		return "the header " + keyHeader + " is invalid"
	}
	return "a parameter is unknown, or the query or a header is malformed"
}

var causes = map[int]string{
	http.StatusUnauthorized:          "the token is missing or wrong",
	http.StatusForbidden:             "the request lacks the admin access that wait needs, or is cross-site",
	http.StatusNotFound:              "the agent or the path does not exist",
	http.StatusMethodNotAllowed:      "the method is not allowed; inputs need POST",
	http.StatusRequestTimeout:        "the body did not arrive in time",
	http.StatusConflict:              "the ID was used for other content, or the run has ended or belongs to another agent",
	http.StatusRequestEntityTooLarge: "the body is too large",
	http.StatusUnsupportedMediaType:  "the content type is not supported",
	http.StatusTooManyRequests:       "the client has sent too many wrong tokens",
}

// because sets the cause that is logged for the problem. It must be a constant.
func (p *Problem) because(reason string) *Problem {
	p.reason = reason
	return p
}
