package tool

import (
	"errors"
	"io"
	"net/http"
	"testing"

	"postrider/agent"
)

func wantFinal(t *testing.T, what string, err error, want bool) {
	t.Helper()
	if _, final := errors.AsType[*agent.FinalError](err); err == nil || final != want {
		t.Errorf("%s: got %#v, want final to be %t", what, err, want)
	}
}

func TestProgramMarksAFinalErrorWithItsExitStatus(t *testing.T) {
	t.Parallel()
	for command, want := range map[string]bool{
		"true; exit 1":                      false,
		"true; exit 122":                    true,
		"echo declined; exit 122":           true,
		"echo read timed out >&2; exit 122": true,
	} {
		_, err := load(t, Options{Specs: []string{"t=exec:" + command}}).Call(bounded(t), request("t", "{}"))
		wantFinal(t, command, err, want)
	}
}

func TestServiceMarksAFinalErrorWithAHeader(t *testing.T) {
	t.Parallel()
	tool, _ := service(t, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		w.Header().Set("Postrider-Final", string(body))
		w.WriteHeader(http.StatusServiceUnavailable)
	})

	for header, want := range map[string]bool{"true": true, "false": false} {
		r := request("t", header)
		r.Idempotent = true
		_, err := tool.Call(bounded(t), r)
		wantFinal(t, header, err, want)
	}
}

func TestServerAndAppMarkAFinalErrorInTheResult(t *testing.T) {
	t.Parallel()
	const failure = `{"postrider/failure":{"code":"stolen"}}`
	for value, want := range map[string]bool{"true": true, "false": false} {
		raw := []byte(`{"isError":true,"structuredContent":` + failure + `,"_meta":{"postrider/final":` + value + `}}`)
		_, err := callResult(raw, 1024)
		wantFinal(t, "server", reportedOutcome(err), want)

		_, structured, err := (&AppProcess{session: &session{}, server: &server{}}).result("pay", raw)
		wantFinal(t, "app", err, want)
		expect(t, string(structured), failure)
	}
}
