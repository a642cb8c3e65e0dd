//go:build sdk

package sdktest

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"postrider/internal/test/benchtest"
	"postrider/internal/test/testkit"
)

// BenchmarkReportHandler compares a handler's steps per second with those of an agent that speaks the protocol itself.
//
// The time runs from resuming the paused runs to the last commit. With 50 runs on two cores, the agent's CPU time
// counts in full. Validating the input and the state is then the largest part of Python's difference.
func BenchmarkReportHandler(b *testing.B) {
	for _, l := range languages {
		for _, c := range []struct{ runs, steps int }{{1, 1000}, {50, 5000}} {
			b.Run(fmt.Sprint(l.name, "/", c.runs), func(b *testing.B) {
				p, q := newProject(b, l), newProject(b, l)
				handler := p.serve("--app", p.program("bench")).counting(c.runs, c.steps)
				raw := q.serve("--agent", "counter=exec:"+q.program("bench_agent")).counting(c.runs, c.steps)
				benchtest.Compare(b, 9, "steps/s", handler, raw)
			})
		}
	}
}

// counting warms the agent counter up, and returns a function that measures its steps per second on stored inputs.
func (n *node) counting(runs, steps int) func() float64 {
	reading := object{"celsius": 21.5}
	each := func(f func(path string)) {
		for i := range runs {
			f(runPath("counter", fmt.Sprint("r", i)))
		}
	}

	count := 0
	awaitAll := func() {
		count++
		each(func(path string) {
			step := fetch[struct{ State struct{ Count int } }](n, path+"/inputs?type=reading&wait=2m", reading)
			if step.State.Count != count {
				n.t.Fatalf("%s has counted %d readings, want %d", path, step.State.Count, count)
			}
		})
	}
	awaitAll()

	measure := func() float64 {
		each(func(path string) {
			n.post(path+"/pause", nil)
			n.store(path, steps/runs, reading)
		})
		count += steps / runs

		begin := time.Now()
		each(func(path string) { n.post(path+"/resume", nil) })
		testkit.EventuallyEvery(n.t, 100*time.Millisecond, "the inputs are consumed", func() bool {
			return len(fetch[struct{ Items []input }](n, "/inbox?limit=1", nil).Items) == 0
		})
		took := n.lastCommit().Sub(begin)

		awaitAll()
		return float64(steps) / took.Seconds()
	}
	measure()
	return measure
}

// store gives a run several inputs of the type reading, in batches.
func (n *node) store(path string, inputs int, data any) {
	events := make([]object, inputs)
	for i := range events {
		events[i] = object{"specversion": "1.0", "id": rand.Text(), "source": "/bench", "type": "reading", "data": data}
	}
	for batch := range slices.Chunk(events, 1000) {
		fetch[any](n, path+"/inputs", batch, "Content-Type: application/cloudevents-batch+json")
	}
}

// lastCommit returns the time of the newest step, which does not depend on when the benchmark has polled.
func (n *node) lastCommit() (last time.Time) {
	for _, r := range list[run](n, "/runs?limit=1000") {
		if r.UpdatedAt.After(last) {
			last = r.UpdatedAt
		}
	}
	return last
}

// BenchmarkReportLargeState compares the CPU time of a handler's process with that of an agent that only parses and
// prints the same state. The node's time is left out, because it would hide a part of the difference.
//
// Python validates the lists against their types, and builds a dataclass for each of their records. The JavaScript
// handler has no validator.
func BenchmarkReportLargeState(b *testing.B) {
	for _, l := range languages {
		for _, shape := range []string{"records", "numbers", "texts", "table"} {
			b.Run(l.name+"/"+shape, func(b *testing.B) {
				p, q, state := newProject(b, l), newProject(b, l), largeState(b, shape)
				handler := p.serve("--app", p.program("bench_state"))
				raw := q.serve("--agent", "archive=exec:"+q.program("bench_state_agent"))
				benchtest.Compare(b, 5, "CPU-ms/step", handler.archiving(state), raw.archiving(state))
			})
		}
	}
}

// largeState returns a state for the agent archive, in which one field has 200 kB of JSON.
func largeState(b *testing.B, shape string) object {
	var records, numbers, texts []any
	table := object{}

	for i := 0; ; i++ {
		name, celsius := fmt.Sprint("sensor-", i), float64(i*37%4000)/100
		record := object{"name": name, "celsius": celsius, "online": i%3 > 0}
		records, numbers, table[name] = append(records, record), append(numbers, celsius), record
		texts = append(texts, name+strings.Repeat(" is online", 8))
		if i%100 > 0 {
			continue
		}

		state := object{shape: object{"records": records, "numbers": numbers, "texts": texts, "table": table}[shape]}
		text, err := json.Marshal(state)
		must(b, err)
		if len(text) >= 200_000 {
			return state
		}
	}
}

// archiving loads a state into the agent archive, and returns a function that measures the agent's CPU time per step.
func (n *node) archiving(state object) func() float64 {
	const steps = 25
	n.send("archive", "r", "load", state)

	measure := func() float64 {
		before := cpuSeconds(n.t, n.processes()[1:])
		n.store(runPath("archive", "r"), steps, nil)
		n.wantStatus("r", "idle")
		return 1000 * (cpuSeconds(n.t, n.processes()[1:]) - before) / steps
	}
	measure()

	if got := n.run("r").Step; got != 1+steps {
		n.t.Fatalf("the agent has taken %d steps, want %d; dead letters: %v", got, 1+steps, n.deadLetters())
	}
	return measure
}
