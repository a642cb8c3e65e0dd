package tool

import (
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
)

// recordingFile has the output of real HTTP clients. RECORD=1 .ci/run clients rewrites it.
const recordingFile = "../../../testdata/clients/output.json.gz"

// clientOutput is how a program has ended after a fault of its HTTP request.
type clientOutput struct {
	Version, Client, Fault string

	Exit    int
	Stderr  string            // with the uncaught error
	Printed map[string]string // the error's message, alone and named by its class
}

func (o clientOutput) name() string { return o.Version + "/" + o.Client + "/" + o.Fault }

// want returns the outcome for a style of printing the error. Its exceptions are the limits that the manual states.
func (o clientOutput) want(style string) string {
	is := func(clients ...string) bool { return slices.Contains(clients, o.Client) }
	unsent := o.Fault == "control-refused" || o.Fault == "control-tls-untrusted"
	second := o.Fault == "redirect-refused" || o.Fault == "retry-refused"
	showsFirst := style == "uncaught" && (is("wget") || o.Fault == "retry-refused" && is("curl") ||
		o.Fault == "redirect-refused" && is("urllib", "urllib3", "requests", "axios"))

	switch {
	case (unsent || second) && style != "uncaught" && is("fetch", "ky"): // one message for all network errors
		return "uncertain"
	case strings.HasPrefix(o.Fault, "control"), second && !showsFirst:
		return "error"
	}
	return "uncertain"
}

// check classifies the error as a program and as an MCP server would report it.
func (o clientOutput) check(t *testing.T) {
	t.Helper()
	compare := func(style, where, text string, lost bool) {
		if want := o.want(style); lost != (want == "uncertain") {
			t.Errorf("%s, %s, %s: want %s for %.200q", o.name(), style, where, want, text)
		}
	}

	var stderr outputEnds
	io.WriteString(&stderr, o.Stderr)
	compare("uncaught", "script", o.Stderr, lostByProgram("node pay", o.Exit, stderr.String(), ""))

	for style, text := range o.Printed {
		if style == "message" && o.Fault == "garbage" && strings.TrimSpace(text) == "garbage" {
			continue // the message of http.client is only the line that it has received
		}

		compare(style, "stderr", text, lostByProgram("pay", 1, text+"\n", ""))
		compare(style, "stdout", text, lostByProgram("pay", 1, "", "payment failed: "+text+"\n"))

		result := fmt.Appendf(nil, `{"isError":true,"content":[{"type":"text","text":%s}]}`, jsonString("Error executing tool pay: "+text))
		_, err := callResult(result, defaultMaxResult)
		compare(style, "MCP", text, strings.HasPrefix(outcome(nil, reportedOutcome(err)), "uncertain"))
	}
}

func readRecording(t *testing.T) []clientOutput {
	file, err := os.Open(recordingFile)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()

	var outputs []clientOutput
	r, err := gzip.NewReader(file)
	if err == nil {
		err = json.NewDecoder(r).Decode(&outputs)
	}
	if err != nil || len(outputs) < 1000 {
		t.Fatalf("%d outputs, %v", len(outputs), err)
	}
	return outputs
}

func TestRecordedErrorsOfHTTPClients(t *testing.T) {
	t.Parallel()
	outputs := readRecording(t)

	// Many faults and clients give the same text.
	seen := map[string]bool{}
	for _, o := range outputs {
		repeats := func(style, text string) bool {
			key := o.want(style) + strings.ReplaceAll(text, "/"+o.Fault, "")
			defer func() { seen[key] = true }()
			return seen[key]
		}

		maps.DeleteFunc(o.Printed, repeats)
		if o.Exit != 0 && (!repeats("uncaught", o.Stderr) || len(o.Printed) > 0) {
			o.check(t)
		}
	}
}
