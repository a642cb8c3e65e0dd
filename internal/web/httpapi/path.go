package httpapi

import (
	"net/url"
	"strings"
)

// target is the resource that a URL path identifies: the inputs of a named or new run, a single input, or a result.
type target struct {
	tenant, agent string
	run           string // "" for a new run
	id            string
	hasID, result bool
}

// path returns the canonical URL path of an input.
func (t target) path() string {
	id := url.PathEscape(t.id)
	if id == "." || id == ".." { // clients would resolve these as dot segments
		id = strings.ReplaceAll(id, ".", "%2E")
	}
	return "/v1/tenants/" + url.PathEscape(t.tenant) + "/agents/" + url.PathEscape(t.agent) + "/runs/" + url.PathEscape(t.run) + "/inputs/" + id
}

func isInputPath(escaped string) bool {
	_, ok := parsePath(escaped)
	return ok
}

// parsePath parses an escaped URL path. It splits the path before unescaping, because an ID may contain slashes, percent
// signs and dots.
func parsePath(escaped string) (t target, ok bool) {
	s := strings.Split(escaped, "/")
	for i := range s {
		var err error
		if s[i], err = url.PathUnescape(s[i]); err != nil {
			return t, false
		}
	}
	if len(s) < 7 || s[0] != "" || s[1] != "v1" || s[2] != "tenants" || s[4] != "agents" {
		return t, false
	}

	t.tenant, t.agent = s[3], s[5]
	switch s = s[6:]; {
	case len(s) == 1 && s[0] == "inputs":
		return t, true
	case len(s) == 3 && s[0] == "runs" && s[1] != "" && s[2] == "result":
		t.run, t.result = s[1], true
		return t, true
	case len(s) < 3 || len(s) > 4 || s[0] != "runs" || s[1] == "" || s[2] != "inputs":
		return t, false
	}

	t.run = s[1]
	if len(s) == 4 {
		t.id, t.hasID = s[3], true
	}
	return t, !t.hasID || t.id != ""
}
