package adminapi

import (
	"encoding/base64"
	"encoding/json"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"postrider/internal/ops"
	"postrider/internal/record"
	"postrider/internal/units"
	"postrider/internal/web/httpapi"
)

func errorOf[T any](_ T, err error) error { return err }

func TestPatternsAgreeWithTheParsers(t *testing.T) {
	t.Parallel()
	durations := []string{"", "0", "+0", "5", "90s", "1h30m", " 1.5 w 2d ", "+.5ms", "1µs", "1,5h", "5 min", "s"}
	times := []string{
		"", "2030-01-31T12:00:00Z", "2030-01-31 12:00+01", "2030-01-31t12:00:00.5 -0130", "2030-01-31 12:00 UTC",
		"2030-01-31T12:00:00 01:00", " 2030-01-31T12:00:00 01:00 ", "2030-01-31", "2030-01-31T12:00:00", "2030-13-01T12:00Z",
	}
	lists := []string{"all", "dead", "pending, done", "pending,dead", "pending,", ",", "Pending", "shipped , all"}
	texts := []string{"a", "A_b-1", "a b", "Спальня", "a\tb", "a\u0085", `"a\"b"`, `"a`, `""`, strings.Repeat("a", 65)}

	for name, c := range map[string]struct {
		values  []string
		accepts func(string) bool
	}{
		"name":     {texts, func(s string) bool { return record.CheckName(s) == nil }},
		"text":     {texts, func(s string) bool { return record.CheckText(s) == nil }},
		"duration": {durations, func(s string) bool { return errorOf(units.ParseDuration(s)) == nil }},
		"time":     {times, func(s string) bool { return errorOf(units.ParseTime(httpapi.RestorePlus(s))) == nil }},
		"key": {append(texts, ""), func(s string) bool {
			_, p := httpapi.ActionKey(&http.Request{URL: &url.URL{}, Header: http.Header{"Idempotency-Key": {s}}}, "", nil)
			return p == nil
		}},
		"branch": {
			[]string{"01KG9Z3V0D5Z9Q0W8C6T4N2R1B", "81KG9Z3V0D5Z9Q0W8C6T4N2R1B", "01KG9Z3V0D5Z9Q0W8C6T4N2R1U", "01KG"},
			func(s string) bool { return record.CheckBranch(s) == nil },
		},
		"base64": {
			[]string{"", "/w==", "/x==", "aGk=", "aGl=", "aGk", "aGkh"},
			func(s string) bool { return errorOf(base64.StdEncoding.Strict().DecodeString(s)) == nil },
		},
		"pastTime": {append(append([]string{"now", "-1h", "1h ago", "ago"}, durations...), times...), func(s string) bool {
			q := &request{query: url.Values{"since": {s}}}
			q.pastTime("since", time.Now())
			return q.problem() == nil
		}},
		"inputStates":  {lists, func(s string) bool { return errorOf(ops.InputStates(ops.SplitLists(s), "r")) == nil }},
		"recordStates": {lists, func(s string) bool { return errorOf(ops.RecordStates(ops.SplitLists(s))) == nil }},
		"callStatuses": {lists, func(s string) bool { return errorOf(ops.CallStatuses([]string{s})) == nil }},
	} {
		pattern := regexp.MustCompile(namedPatterns[name])
		for _, value := range c.values {
			if matches := pattern.MatchString(value); matches != c.accepts(value) {
				t.Errorf("pattern %s matches %q: %t, but the parser disagrees", name, value, matches)
			}
		}
	}
}

// A misspelled name would itself be a valid pattern.
func TestEveryPatternInTheDocumentIsExpanded(t *testing.T) {
	t.Parallel()
	body, err := document()
	if err != nil || !json.Valid(body) {
		t.Fatal(err)
	}
	if name := regexp.MustCompile(`"pattern":"[^^][^"]*"`).Find(body); name != nil {
		t.Errorf("the document has %s", name)
	}
}
