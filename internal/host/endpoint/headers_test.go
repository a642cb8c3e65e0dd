package endpoint

import (
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"

	"postrider/internal/test/testkit"
)

func sent(t *testing.T, name string, values ...string) string {
	t.Helper()
	var rules HeaderRules
	for _, value := range values {
		rule, err := ParseHeaderRule(value)
		if err != nil {
			return err.Error()
		}
		rules = append(rules, rule)
	}

	req := &http.Request{Header: http.Header{}}
	if _, err := rules.For(name).Apply(req); err != nil {
		t.Fatal(err)
	}
	return req.Host + fmt.Sprint(req.Header)
}

func TestHeaderRules(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("TOKEN", "hunter2")
	t.Setenv("QUOTED", "\"hunter2\"\r")
	for name, text := range map[string]string{"token": "\ufeffhunter2\r\n", "empty": "\n", "lines": "hunter2\nX: y", "open": "a"} {
		testkit.Must(t, os.WriteFile(name, []byte(text), 0o600))
	}
	testkit.Must(t, os.Chmod("open", 0o644))

	const bearer = "map[Authorization:[Bearer hunter2]]"
	for value, want := range map[string]string{
		"lamp=Authorization: Bearer ${TOKEN}":       bearer,
		"lamp=authorization:Bearer $TOKEN":          bearer,
		"fan, l* = Authorization: Bearer ${QUOTED}": bearer,
		"lamp=Authorization: Bearer ${file:token}":  bearer,
		"lamp=X-A: a=b: c":                          "map[X-A:[a=b: c]]",
		"lamp=Host: home":                           "homemap[]",
		"fan=Authorization: Bearer ${TOKEN}":        "map[]",

		"Authorization: Bearer hunter2==": "want NAME=HEADER: VALUE",
		"lamp=hunter2":                    "want NAME=HEADER: VALUE",
		"lamp=Authorization: Bearer ":     "lamp: the header Authorization has no value; in a shell, put ${…} in single quotes",
		"lamp=A(: hunter2":                "the header's name is invalid",
		"lamp=idempotency-key: hunter2":   "the header Idempotency-Key cannot be set",
		"lamp=A: hunter2 ${NO_SUCH_NAME}": "the environment variable NO_SUCH_NAME is not set",
		"lamp=A: ${file:missing}":         "missing: no such file",
		"lamp=A: ${file:empty}":           "empty is empty",
		"lamp=A: ${file:lines}":           "contains a control character",
		"lamp=A: ${file:open}":            "must not be world-readable",
	} {
		got := sent(t, "lamp", value)
		if !strings.Contains(got, want) || !strings.Contains(want, "hunter2") && strings.Contains(got, "hunter2") {
			t.Errorf("%s: got %s, want %s", value, got, want)
		}
	}

	if got := sent(t, "lamp", "*=A: 1", "lamp=A: 2", "*=B: 3"); got != "map[A:[2] B:[3]]" {
		t.Errorf("several rules give %s", got)
	}
}

func FuzzHeaderRule(f *testing.F) {
	f.Add("a,b*=Authorization: Bearer ${HOME} $HOME %HOME% ${A:-b}")
	f.Add("a=B: ~/${")
	f.Fuzz(func(t *testing.T, s string) {
		if strings.Contains(s, "file:") {
			return
		}
		rule, err := ParseHeaderRule(s)
		if err != nil {
			return
		}

		req, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://a", nil)
		if _, err := (Headers{rule.Header}).Apply(req); err != nil || strings.ContainsAny(req.Header.Get(rule.Name), "\r\n") {
			t.Errorf("an accepted header gives %q, %v", req.Header, err)
		}
	})
}
