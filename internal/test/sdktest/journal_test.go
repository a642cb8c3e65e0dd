//go:build sdk

package sdktest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"postrider/internal/test/released"
	"postrider/internal/test/testkit"
)

// wait is a run that a release has left unfinished. testdata/sdk/README.md describes the fields.
type wait struct {
	Run, Agent, Only       string
	Before, Waiting, After []string
	Hangs                  bool
}

// Each unfinished run of a release must end as it does on the release itself, with the same actions.
func TestPinUnfinishedJournals(t *testing.T) {
	eachRelease(t, func(t *testing.T, r *released.Release, old stack) {
		old.apps = r.Path("sdk")
		stacks := old.upgrades()
		if *released.Pin != "" {
			stacks = map[string]stack{"release": old}
		}
		if *released.Pin != "" && *released.Fixtures {
			for _, l := range languages {
				recordJournals(old.newProject(t, l), r)
			}
		}

		for name, s := range stacks {
			t.Run(name, func(t *testing.T) {
				s.inBothLanguages(t, func(_ *testing.T, p *project) { continueJournals(p, r) })
			})
		}
	})
}

func readWaits(p *project, r *released.Release) (waits []wait) {
	must(p.t, json.Unmarshal([]byte(r.Read(p.t, "sdk/waits.json")), &waits))
	return slices.DeleteFunc(waits, func(w wait) bool { return w.Only != "" && w.Only != p.name })
}

// waitsNode finds the interpreter in PATH, because the node stores the app's command.
func waitsNode(p *project) *scenario {
	n := p.newNode("serve", "--no-relay", "--agent-procs", "2", "--app", p.either("python3 waits.py", "node waits.mjs"))
	return &scenario{node: n, where: "the console"}
}

// recordJournals brings each run to its wait, kills the node, and saves its database and the log of the actions.
func recordJournals(p *project, r *released.Release) {
	s, waits := waitsNode(p), readWaits(p, r)
	p.write("log", "")
	p.write("recording", "")
	s.start()

	// The node never settles while a function hangs, so those runs come last.
	settling := slices.DeleteFunc(slices.Clone(waits), func(w wait) bool { return w.Hangs })
	s.performInRounds(settling, func(w wait) []string { return w.Before })
	for _, w := range waits {
		if w.Hangs {
			for _, action := range w.Before {
				s.perform(w, action)
			}
			testkit.Eventually(p.t, w.Run+" hangs", func() bool { return slices.Contains(p.log(), w.Run+" hang") })
		}

		if got, _ := s.state(w.Run)["waiting"].([]any); fmt.Sprintf("%q", got) != fmt.Sprintf("%q", w.Waiting) {
			p.t.Errorf("run %s waits for %q, want %q; its error is %q", w.Run, got, w.Waiting, s.run(w.Run).LastError)
		}
	}

	s.stop(syscall.SIGKILL)
	must(p.t, os.Remove(filepath.Join(p.dir, "recording"))) // lets any surviving process end
	if p.t.Failed() {
		p.t.FailNow()
	}

	db := released.Open(p.t, s.db())
	defer db.Close()
	dump := strings.Join(db.Dump(), "\n") + "\n"
	for _, dir := range []string{p.dir, filepath.Dir(p.sdk)} { // they appear in tracebacks
		dump = strings.ReplaceAll(dump, dir, "/app")
	}

	header := "-- Written by Postrider " + r.Version + ". See recordJournals in internal/test/sdktest.\n"
	r.Write(p.t, "sdk/"+p.name+"/node.sql", header+dump)
	r.Write(p.t, "sdk/"+p.name+"/node.db.epoch", released.PortableEpoch(p.read("node.db.epoch")))
	r.Write(p.t, "sdk/"+p.name+"/log", p.read("log"))
}

// continueJournals starts a node as if two hours had passed since the recording, whatever the date, and ends each wait.
func continueJournals(p *project, r *released.Release) {
	s, stopped := waitsNode(p), time.Now().Add(-2*time.Hour)
	moveTimers := fmt.Sprintf("UPDATE inbox SET at_us = at_us + %d - (SELECT wall_us FROM meta);", stopped.UnixMicro())
	db := released.Open(p.t, s.db())
	_, err := db.Exec(p.read("node.sql") + moveTimers + released.StoppedAt(stopped))
	must(p.t, cmp.Or(err, db.Close()))

	p.cli(0, "replay", "--all", "--db", s.db(), "--app", p.program("waits"))
	s.start()
	s.settle()
	if *released.Pin == "" {
		s.checkWorkflowPages()
	}

	waits := readWaits(p, r)
	s.performInRounds(waits, func(w wait) []string { return w.After })
	for _, w := range waits {
		if got := s.run(w.Run); got.Status != "done" && got.Status != "failed" {
			p.t.Errorf("the run has not ended: %+v", got)
		}
	}

	ends := s.describeRuns()
	r.CheckPins(p.t, "sdk/ends-"+p.name+".txt", ends)
	pinned := r.Read(p.t, "sdk/ends-"+p.name+".txt")
	for _, line := range ends {
		if !strings.Contains(pinned, line+"\n") {
			p.t.Errorf("not as in %s: %s", r.Version, line)
		}
	}
}

// performInRounds performs the first action of each run, lets the node settle, and so on.
func (s *scenario) performInRounds(waits []wait, actions func(wait) []string) {
	for round, more := 0, true; more; round++ {
		more = false
		for _, w := range waits {
			if round < len(actions(w)) {
				s.perform(w, actions(w)[round])
				more = true
			}
		}
		s.settle()
	}
}

func (s *scenario) perform(w wait, action string) {
	if rest, ok := strings.CutPrefix(action, "child "); ok {
		child := s.run(w.Run + "-child")
		w.Run, w.Agent, action = child.Run, child.Agent, rest
	}
	decide := func(status, decision string, body object) {
		calls := slices.DeleteFunc(s.calls(status), func(c call) bool { return c.Run != w.Run })
		if len(calls) != 1 {
			s.t.Fatalf("%s: %d calls are %s in %+v", action, len(calls), status, s.run(w.Run))
		}
		s.post("/calls/"+calls[0].ID+"/"+decision, body)
	}

	switch verb, _, _ := strings.Cut(action, " "); verb {
	case "start", "send":
		typ, data, _ := strings.Cut(strings.TrimPrefix(action, "send "), " ")
		s.send(w.Agent, w.Run, typ, json.RawMessage(cmp.Or(data, "null")))
	case "pause", "resume", "cancel":
		s.post(runPath(w.Agent, w.Run)+"/"+verb, object{"reason": "test"})
	case "approve", "reject":
		decide("awaiting_approval", verb, object{"reason": "test"})
	case "retry":
		decide("uncertain", verb, nil)
	case "resolve":
		decide("uncertain", verb, object{"result": "resolved"})
	case "fail":
		decide("uncertain", "resolve", object{"error": "not performed"})
	default:
		s.t.Fatalf("run %s: unknown action %q", w.Run, action)
	}
}

// describeRuns lists all that each run has done since its start. A later SDK may add warnings, so it leaves those out.
func (s *scenario) describeRuns() (lines []string) {
	actions := map[string][]string{}
	for _, line := range s.log() {
		name, action, _ := strings.Cut(line, " ")
		actions[name] = append(actions[name], action)
	}
	isWarning := func(event any) bool {
		name, bySDK := strings.CutPrefix(event.([]any)[0].(string), "workflow.")
		return bySDK && name != "done" && name != "failed"
	}

	for _, r := range s.runs() {
		events, messages := s.effects(r)
		end := object{"actions": actions[r.Run], "events": slices.DeleteFunc(events, isWarning), "messages": messages}
		if r.Agent == "tally" { // it adds up the workflows' commands
			end["total"] = s.state(r.Run)["total"]
		}

		text, err := json.Marshal(end)
		must(s.t, err)
		lines = append(lines, fmt.Sprintf("%s: %s %s", r.Run, r.Status, text))
	}
	return lines
}
