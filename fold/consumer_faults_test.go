//go:build faults

package fold

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
	"pgregory.net/rapid"

	"postrider/internal/record"
)

// These tests check that the Python example in testdata/consumer produces the same results as this package. They fail if
// python3 or its module zstandard is missing; they never skip.

// drive is a Python program that feeds lists of messages to the example. Each request and each reply is one line of JSON.
const drive = `
import base64, contextlib, io, json, sys
sys.path.insert(0, "../testdata/consumer")
import fold
for line in sys.stdin:
    db, told = fold.connect(":memory:"), io.StringIO()
    request = json.loads(line)
    with contextlib.redirect_stderr(told):
        for m in request["messages"]:
            fold.fold(db, m["topic"], base64.b64decode(m["payload"]))
    print(json.dumps({
        "shown": [fold.show(db, run) for run in request["runs"]],
        "records": db.execute("SELECT count(*) FROM event").fetchone()[0],
        "malformed": db.execute("SELECT count(*) FROM odd").fetchone()[0],
        "told": told.getvalue(),
    }), flush=True)
`

type message struct {
	Topic   string `json:"topic"`
	Payload []byte `json:"payload"`
}

// outcome is a consumer's result for a list of messages.
type outcome struct {
	Shown     []string `json:"shown"` // one JSON document per run
	Records   int64    `json:"records"`
	Malformed int64    `json:"malformed"`
	Told      string   `json:"told"` // stderr output
}

// conflicts counts the conflicts reported on stderr.
func (o *outcome) conflicts() int { return strings.Count("\n"+o.Told, "\nCONFLICT: ") }

// example is the running Python program.
type example struct {
	in     io.Writer
	out    *bufio.Reader
	stderr bytes.Buffer
}

func startExample(t *testing.T) *example {
	t.Helper()
	python := "python3"
	if exec.Command(python, "-c", "import zstandard").Run() != nil {
		python = "/usr/bin/python3" // only this one sees Debian's packages
	}

	cmd := exec.Command(python, "-c", drive)
	cmd.Env = append(os.Environ(), "PYTHONDONTWRITEBYTECODE=1")
	x := &example{}
	cmd.Stderr = &x.stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		in.Close()
		if err := cmd.Wait(); err != nil {
			t.Errorf("example: %v\n%s", err, &x.stderr)
		}
	})
	x.in, x.out = in, bufio.NewReader(out)
	return x
}

// fatal is the subset of methods that testing.T and rapid.T share.
type fatal interface {
	Helper()
	Fatalf(format string, args ...any)
}

func (x *example) fold(t fatal, messages []message, runs []string) (o outcome) {
	t.Helper()
	request, err := json.Marshal(map[string]any{"messages": messages, "runs": runs})
	if err == nil {
		_, err = x.in.Write(append(request, '\n'))
	}
	var answer []byte
	if err == nil {
		answer, err = x.out.ReadBytes('\n')
	}
	if err == nil {
		err = json.Unmarshal(answer, &o)
	}
	if err != nil {
		t.Fatalf("example: %v\n%s", err, &x.stderr)
	}
	return o
}

func onWire(records ...record.Record) []message {
	list := []message{}
	for _, r := range records {
		list = append(list, message{record.Topics{}.Of(&r), r.AppendCloudEvent(nil)})
	}
	return list
}

// everyHistory returns the expected output of the example: one line for each history of a run name.
func everyHistory(t fatal, f *Fold, tenant, run, node string) string {
	t.Helper()
	s, err := f.Show(context.Background(), tenant, run, node)
	if err != nil {
		t.Fatalf("%v", err)
	}
	if len(s.Histories) == 0 {
		return string(s.AppendJSON(nil))
	}
	var lines []string
	for _, h := range s.Histories {
		one, err := f.ShowHistory(context.Background(), tenant, run, node, h.Number)
		if err != nil {
			t.Fatalf("%v", err)
		}
		one.Histories = nil
		lines = append(lines, string(one.AppendJSON(nil)))
	}
	return strings.Join(lines, "\n")
}

// compare applies the messages in order to a Fold and to the example, one transaction per message, and compares the results.
// Each element of runs has the form /<node>/<tenant>/<run>.
func compare(t *testing.T, x *example, messages []message, runs ...string) outcome {
	t.Helper()
	f := openNew(t, Options{})
	var want outcome
	conflicts := 0
	for _, m := range messages {
		r, err := f.Apply(t.Context(), []Arrived{Arrive(record.Topics{}, m.Topic, m.Payload)})
		if err != nil {
			t.Fatal(err)
		}
		conflicts += r.Conflicts
	}
	v := verify(t, f)
	want.Records, want.Malformed = v.Records, v.Malformed
	for _, run := range runs {
		part := strings.Split(run, "/")
		want.Shown = append(want.Shown, everyHistory(t, f, part[2], part[3], part[1]))
	}
	got := x.fold(t, messages, runs)
	if !slices.Equal(got.Shown, want.Shown) {
		t.Errorf("the example shows\n%s\nwant\n%s", strings.Join(got.Shown, "\n"), strings.Join(want.Shown, "\n"))
	}
	if got.Records != want.Records || got.Malformed != want.Malformed || got.conflicts() != conflicts {
		t.Errorf("the example has %d records, %d malformed, %d conflicts; want %d, %d, %d\n%s",
			got.Records, got.Malformed, got.conflicts(), want.Records, want.Malformed, conflicts, got.Told)
	}
	return got
}

func TestExampleConsumerFollowsTheRule(t *testing.T) {
	t.Parallel()
	x := startExample(t)
	started, second := ev("A", 1, 0), ev("A", 2, 1)
	poison := mark(second, "poison")
	for _, c := range []struct {
		name      string
		in        []record.Record
		shown     string // expected substring of the shown JSON
		conflicts int
	}{
		{"duplicates", []record.Record{started, second, started, second, second}, `"lsn":2,"records"`, 0},
		{"out of order", []record.Record{ev("A", 3, 2), second, started}, `"lsn":3,"records"`, 0},
		{"two databases", []record.Record{ev("A", 1, 0, db("a")), ev("B", 1, 0, db("b"), gen(1, 2))}, "}\n{", 0},
		{"a higher epoch without evidence", []record.Record{started, ev("B", 1, 0, gen(1, 2))}, "}\n{", 0},
		{"a reused name", []record.Record{started, opened("B", "A", 1, 1, gen(2, 1)), ev("C", 1, 0, gen(3, 1))}, "}\n{", 0},
		{"an upgrade and a restore", []record.Record{started, ev("R", 1, 0, run("r2"), db("a")), ev("S", 1, 0, run("r3"), db("a"), gen(1, 2))}, `"lsn":0,`, 0},
		{"a gap", []record.Record{started, ev("A", 3, 2)}, `"lsn":1,"records"`, 0},
		{
			"event before its branch.opened, which abandons a stored record",
			[]record.Record{ev("B", 4, 3, gen(2, 1)), started, second, ev("A", 3, 2), opened("B", "A", 2, 2, gen(2, 1))},
			`"branch":"` + ulid("B") + `","lsn":4,"records"`, 0,
		},
		{"missing branch.opened", []record.Record{ev("B", 4, 3, gen(2, 1)), started, second}, `"branch":"` + ulid("A") + `"`, 0},
		{"generations are numbers", []record.Record{started, opened("C", "A", 1, 1, gen(9, 1)), opened("B", "A", 1, 1, gen(10, 1))}, `"branch":"` + ulid("B") + `"`, 0},
		{"epochs are numbers", []record.Record{started, opened("C", "A", 1, 1, gen(2, 9)), opened("B", "A", 1, 1, gen(2, 10))}, `"branch":"` + ulid("B") + `"`, 0},
		{"restore seen on another run", []record.Record{started, second, ev("R", 1, 0, run("r2")), opened("S", "R", 1, 1, run("r2"), gen(2, 2))}, `"branch":"","lsn":0,"records":[]`, 0},
		{"a mark alone", []record.Record{started, poison, ev("A", 3, 2)}, `"type":"postrider.record.dead"`, 0},
		{"a mark, then its record", []record.Record{started, poison, second}, `"lsn":2,"type":"counted"`, 0},
		{"a record, then its mark", []record.Record{started, second, poison}, `"lsn":2,"type":"counted"`, 0},
		{"two marks", []record.Record{started, poison, mark(second, "lost")}, `"type":"postrider.record.dead"`, 0},
		{"a conflict", []record.Record{started, second, conflicting(second), second, conflicting(second)}, `"lsn":2,"type":"counted"`, 1},
		{"conflict in prevlsn or time only", []record.Record{started, second, ev("A", 2, 0), ev("A", 2, 1, func(r *record.Record) { r.Occurred++ })}, "", 2},
		{"conflict under a key that has a mark", []record.Record{started, poison, conflicting(second), second}, `"lsn":2,"type":"counted"`, 1},
		{"different subject is a conflict", []record.Record{started, second, ev("A", 2, 1, func(r *record.Record) { r.Subject = "s" })}, "", 1},
		{"data is preserved byte for byte", []record.Record{ev("A", 1, 0, data(`{ "a" : 1e2,  "data":["<\u00e9&>"] , "n": 12345678901234567890 }`))}, `"data":{ "a" : 1e2,  "data":["<\u00e9&>"] , "n": 12345678901234567890 },"subject":""`, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			in := onWire(c.in...)
			for range 2 {
				got := compare(t, x, in, "/n1/acme/r1")
				if n := got.conflicts(); n != c.conflicts {
					t.Errorf("got %d reported conflicts, want %d", n, c.conflicts)
				}
				if !strings.Contains(got.Shown[0], c.shown) {
					t.Errorf("shown %s, want %s in it", got.Shown[0], c.shown)
				}
				slices.Reverse(in)
			}
		})
	}
}

// The test sends every wire format to a run's events topic. Messages that are not valid events there must be counted as
// malformed and must not block the others.
func TestExampleConsumerParsesWireFormats(t *testing.T) {
	t.Parallel()
	x := startExample(t)
	files, err := filepath.Glob("../testdata/wire/*.json")
	if err != nil || len(files) < 10 {
		t.Fatal(files, err)
	}
	topic := record.Topics{}.Events("default", "edge-1", "order-9")
	var in []message
	for _, name := range files {
		b, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		in = append(in, message{topic, b})
	}
	event, err := os.ReadFile("../testdata/wire/event.json")
	if err != nil {
		t.Fatal(err)
	}
	spaced := bytes.ReplaceAll(event, []byte(`,"`), []byte(" ,\r\n\t\""))
	for _, odd := range []string{
		"", "{", "[]", "null", "{}", `"}"`, "[" + string(event) + "]", string(event) + "x", string(event[:len(event)-1]), "\xff",
		strings.Repeat("[", 100_000), strings.Replace(string(event), `"id":"3"`, `"id":"99999999999999999999"`, 1),
		strings.Replace(string(event), `"type":"counted"`, `"type":"\ud800"`, 1), strings.Replace(string(event), `,"data":{"n":3}`, "", 1),
		strings.Replace(string(event), `"counted"`, `"postrider.branch.opened"`, 1),
	} {
		in = append(in, message{topic, []byte(odd)})
	}
	in = append(in, message{topic, spaced}, // the same event
		message{record.Topics{}.Events("default", "edge-2", "order-9"), event},
		message{record.Topics{}.Events("acme", "edge-1", "order-9"), event},
		message{"postrider/v1/default/events/7/.+/order-9", event},
		message{"postrider/v1/default/nodes/edge-1/inbox", event})
	for range 2 {
		got := compare(t, x, in, "/edge-1/default/order-9")
		if got.Malformed < 20 || got.Records < 3 {
			t.Errorf("%+v", got)
		}
		slices.Reverse(in)
	}
	// The data reaches the output byte for byte, regardless of whitespace between the attributes.
	full := strings.Replace(string(spaced), `"prevlsn":"2"`, `"prevlsn":"0"`, 1)
	full = strings.NewReplacer(`"id":"3"`, `"id":"1"`, "0000000003", "0000000001", `{"n":3}`, `{ "n" : 3.00 }`).Replace(full)
	if got := compare(t, x, []message{{topic, []byte(full)}}, "/edge-1/default/order-9"); !strings.Contains(got.Shown[0], `"data":{ "n" : 3.00 }`) {
		t.Errorf("%s from %s", got.Shown, full)
	}
}

func TestExampleConsumerReadsBatches(t *testing.T) {
	t.Parallel()
	x := startExample(t)

	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest))
	if err != nil {
		t.Fatal(err)
	}
	sized := func(content string) []byte { return encoder.EncodeAll([]byte(content), nil) }
	unsized := func(content string) []byte {
		var frame bytes.Buffer
		encoder.Reset(&frame)
		_, err := io.WriteString(encoder, content)
		if err := errors.Join(err, encoder.Flush(), encoder.Close()); err != nil {
			t.Fatal(err)
		}
		return frame.Bytes()
	}

	first := frameOf(t, ev("A", 1, 0), ev("A", 2, 1, run("r2")), ev("A", 2, 1, data(`{ "s" : "],\u00e9é", "n": 1.00 }`)))
	third, fourth := string(onWire(ev("A", 3, 2))[0].Payload), string(onWire(ev("A", 4, 3))[0].Payload)
	padded := func(event string, size int) string { return "[" + event + strings.Repeat(" ", size-len(event)-2) + "]" }

	var in []message
	for _, frame := range [][]byte{
		first, unsized(padded(third, record.MaxBatchBytes)), sized(" [ " + third + " ,\n" + third + " ] "),
		// These are malformed as a whole.
		sized(padded(fourth, record.MaxBatchBytes+1)), unsized(padded(fourth, record.MaxBatchBytes+1)),
		sized("[" + strings.Repeat(fourth+",", record.MaxBatchEvents) + fourth + "]"), sized(fourth), sized("[]"),
		sized("[" + fourth), first[:len(first)-1], append(sized("["+fourth+"]"), 0), first[:4],
	} {
		in = append(in, message{topicOfR1, frame})
	}

	if got := compare(t, x, in, "/n1/acme/r1"); got.Records != 3 || got.Malformed != 10 {
		t.Errorf("%+v", got)
	}

	sample := message{record.Topics{}.Events("default", "edge-1", "order-9"), []byte(readRepositoryFile(t, "testdata/wire/batch.zst"))}
	if got := compare(t, x, []message{sample, sample}, "/edge-1/default/order-9"); got.Records != 3 {
		t.Errorf("%+v", got)
	}
}

// The example shows the same as the fold for any history of runs, rewinds and restores, including marks and conflicts,
// delivered in any order, with duplicates and with some events missing.
func TestExampleConsumerMatchesTheFold(t *testing.T) {
	t.Parallel()
	x, dir := startExample(t), t.TempDir()
	rapid.Check(t, func(t *rapid.T) {
		h := newHistory(t, "n1")
		list, _ := addMarksAndConflicts(t, h.sent())
		list = rapid.Permutation(withDuplicates(t, list)).Draw(t, "order")
		list = list[:rapid.IntRange(0, len(list)).Draw(t, "arrived")]

		f := tempFold(t, dir)
		defer f.remove()
		f.apply(t, list)
		runs, want := []string{}, []string{}
		for _, name := range []string{"r1", "r2"} {
			if _, err := f.Show(t.Context(), "acme", name, "n1"); err == nil {
				runs, want = append(runs, "/n1/acme/"+name), append(want, everyHistory(t, f.Fold, "acme", name, "n1"))
			}
		}
		got := x.fold(t, onWire(list...), runs)
		if !slices.Equal(got.Shown, want) {
			t.Fatalf("the example shows\n%s\nwant\n%s", strings.Join(got.Shown, "\n"), strings.Join(want, "\n"))
		}
		if v := verifyRapid(t, f.Fold); got.Records != v.Records || got.Malformed != 0 {
			t.Fatalf("the example has %d records, %d malformed, want %d, 0\n%s", got.Records, got.Malformed, v.Records, got.Told)
		}
	})
}
