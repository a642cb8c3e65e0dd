//go:build sdk

package sdktest

import (
	"cmp"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"postrider/internal/test/bintest"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/released"
	"postrider/internal/test/testkit"
)

// wait is a run that a release has left unfinished. testdata/sdk/README.md describes the fields.
type wait struct {
	Run, Agent, Only       string
	Device                 string
	Earlier, Before, After []string
	Waiting, Has           []string
	Hangs                  bool
}

// Each unfinished run of a release must end as it does on the release itself, with the same actions.
func TestPinUnfinishedJournals(t *testing.T) {
	t.Parallel()
	for _, r := range released.Since(released.V030) {
		for name, s := range continuers(t, r, "sdk") {
			t.Run(r.Version+"/"+name, func(t *testing.T) {
				s.inBothLanguages(t, func(t *testing.T, p *project) {
					if r.ShouldRecord("sdk/" + p.name + "/node.sql") {
						recordJournals(s.newProject(t, p.language), r)
					}
					continueJournals(p, r)
				})
			})
		}
	}
}

// A Go app is one binary with its node, so it has no stage with the released SDK.
func TestPinUnfinishedGoJournals(t *testing.T) {
	t.Parallel()
	for _, r := range released.Since(released.V060) {
		t.Run(r.Version, func(t *testing.T) {
			t.Parallel()
			s, program := currentStack(), storedGoProgram(t, r)
			s.apps = r.Path("sdk")
			newProject := func() *project {
				p := s.newProject(t, golang)
				p.binary = func(testing.TB) string { return program }
				return p
			}

			if r.ShouldRecord("sdk/go/node.sql") {
				recordJournals(newProject(), r)
			}
			continueJournals(newProject(), r)
		})
	}
}

// storedGoProgram compiles the app of a release's runs in Go with this tree, or with -pin with that release.
func storedGoProgram(t *testing.T, r *released.Release) string {
	if !*released.Pin {
		return bintest.Program(t, "./testdata/stored/"+r.Version+"/sdk/go")
	}

	source, program := r.Extract(t), filepath.Join(t.TempDir(), "waits")
	must(t, os.CopyFS(filepath.Join(source, "waits"), os.DirFS(r.Path("sdk/go"))))
	released.Build(t, source, "./waits", program)
	return program
}

func readWaits(p *project, r *released.Release) (waits []wait) {
	file := "sdk/waits.json"
	if p.isGo() {
		file = "sdk/go/waits.json"
	}
	must(p.t, json.Unmarshal([]byte(r.Read(p.t, file)), &waits))
	return slices.DeleteFunc(waits, func(w wait) bool { return w.Only != "" && w.Only != p.name })
}

// waitsApps returns the names of the apps that a project's node starts. A strict app is a program of its own.
func waitsApps(p *project, r *released.Release) []string {
	switch {
	case p.isGo():
		return nil
	case r.AtLeast(released.V050):
		return []string{"waits", "strict_waits"}
	default:
		return []string{"waits"}
	}
}

// waitsNode finds the interpreter in PATH, because the node stores each app's command.
func waitsNode(p *project, r *released.Release) *scenario {
	n := p.newNode("serve", "--agent-procs", "2")
	for _, app := range waitsApps(p, r) {
		n.args = append(n.args, "--app", p.either("python3 ", "node ")+app+p.extension)
	}
	n.horizon = time.Minute // an unattended workflow waits five minutes for a cancelled child

	if r == released.V030 { // its app has no subscription
		n.args = append(n.args, "--no-relay")
	} else {
		n.broker = mqtttest.StartBroker(p.t).Addr()
		n.args = append(n.args, "--broker", "tcp://"+n.broker)
	}
	return &scenario{node: n, where: "the console"}
}

// recordJournals brings each run to its wait, kills the node, and saves its database and the log of the actions.
func recordJournals(p *project, r *released.Release) {
	s, waits := waitsNode(p, r), readWaits(p, r)
	p.write("log", "")
	p.write("recording", "")
	if !p.isGo() {
		inheritJournals(p, released.All[slices.Index(released.All, r)-1], waits)
	}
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
		s.awaitJournal(w)
	}

	s.stop(syscall.SIGKILL)
	must(p.t, os.Remove(filepath.Join(p.dir, "recording"))) // lets any surviving process end
	s.saveRecording(r, "sdk/"+p.name)
}

// inheritJournals gives a project the runs that begin with the app and the SDK of the previous release.
func inheritJournals(p *project, previous *released.Release, waits []wait) {
	old := stack{p.binary, filepath.Join(previous.Extract(p.t, "sdk"), "sdk"), previous.Path("sdk")}
	s := waitsNode(old.newProject(p.t, p.language), previous)
	s.write("log", "")
	must(p.t, os.Remove(s.db()+".epoch"))

	s.start()
	s.performInRounds(waits, func(w wait) []string { return w.Earlier })
	s.stop(syscall.SIGTERM)

	for _, name := range []string{"node.db", "node.db.epoch", "log"} {
		must(p.t, os.Rename(filepath.Join(s.dir, name), filepath.Join(p.dir, name)))
	}
}

// awaitJournal waits until a run's journal is as its wait describes it. A function can start before its step commits.
func (s *scenario) awaitJournal(w wait) {
	name := s.nameOf(w)
	testkit.Eventually(s.t, fmt.Sprintf("run %s waits for %q, and has %q", name, w.Waiting, w.Has), func() bool {
		state := s.state(name)
		text, err := json.Marshal(state)
		must(s.t, err)

		waiting, _ := state["waiting"].([]any)
		lacks := func(word string) bool { return !regexp.MustCompile(`"` + word + `[" ]`).Match(text) }
		return fmt.Sprintf("%q", waiting) == fmt.Sprintf("%q", w.Waiting) && !slices.ContainsFunc(w.Has, lacks)
	})
}

// saveRecording writes the database and the log of a stopped node to one of a release's directories.
func (n *node) saveRecording(r *released.Release, dir string) {
	if n.t.Failed() {
		n.t.FailNow()
	}

	// These rows have the host's name, paths and ports. A node writes them again when it starts.
	db := released.Open(n.t, n.db())
	defer db.Close()
	_, err := db.Exec(`DELETE FROM subscription; DELETE FROM relay_lease;
		DELETE FROM setup WHERE process IN ('node', 'relay') OR process LIKE 'session %'`)
	must(n.t, err)

	dump := strings.Join(db.Dump(), "\n") + "\n"
	for _, path := range []string{n.dir, filepath.Dir(n.sdk), repository} { // they appear in tracebacks and commands
		dump = strings.ReplaceAll(dump, path, "/app")
	}

	header := "-- Written by Postrider " + r.Version + ". See saveRecording in internal/test/sdktest.\n"
	r.Write(n.t, dir+"/node.sql", header+dump)
	r.Write(n.t, dir+"/node.db.epoch", released.PortableEpoch(n.read("node.db.epoch")))
	r.Write(n.t, dir+"/log", n.read("log"))
}

// loadRecording gives a node the database and the log of a recording.
func (n *node) loadRecording(r *released.Release, dir string) {
	for _, name := range []string{"node.db.epoch", "log"} {
		n.write(name, r.Read(n.t, dir+"/"+name))
	}
	n.execSQL(r.Read(n.t, dir+"/node.sql"))
}

// passTwoHours changes a loaded recording as if it had been made two hours ago, whatever the date.
func (n *node) passTwoHours() {
	// Without an earlier boot, the downtime is final. Otherwise expiring work waits 45 s on an unsynchronized clock.
	const forgetBoot = "; UPDATE meta SET boot = '', up_us = 0"

	stopped := time.Now().Add(-2 * time.Hour)
	moveTimers := fmt.Sprintf("UPDATE inbox SET at_us = at_us + %d - (SELECT wall_us FROM meta);", stopped.UnixMicro())
	n.execSQL(moveTimers + released.StoppedAt(stopped) + forgetBoot)
}

func (n *node) execSQL(statements string) {
	db := released.Open(n.t, n.db())
	_, err := db.Exec(statements)
	must(n.t, cmp.Or(err, db.Close()))
}

// continueJournals starts a node on the recording, and ends each wait.
func continueJournals(p *project, r *released.Release) {
	s := waitsNode(p, r)
	s.loadRecording(r, "sdk/"+p.name)

	replay := []string{"replay", "--all", "--db", s.db()}
	for _, app := range waitsApps(p, r) {
		replay = append(replay, "--app", p.program(app))
	}
	p.cli(0, replay...) // before the timers are moved, because it compares their times

	s.passTwoHours()
	s.start()
	s.settle()
	if !*released.Pin {
		s.checkWorkflowPages()
	}

	waits := readWaits(p, r)
	ends := s.describeDevices(waits, "after the upgrade")

	// The node repeats an idempotent call for only an hour, so after two it is uncertain. 0.6.0 itself has no such limit.
	if runsV060 := *released.Pin && r == released.V060; !runsV060 {
		s.perform(wait{Run: "call-idempotent-in-flight"}, "retry")
	}
	s.performInRounds(waits, func(w wait) []string { return w.After })
	for _, w := range waits {
		name := s.nameOf(w)
		s.awaitStop(name)
		if got := s.run(name); !got.hasEnded() {
			p.t.Errorf("the run has not ended: %+v", got)
		}
	}
	s.settle()

	ends = slices.Concat(ends, s.describeDevices(waits, "at the end"), s.describeRuns(waits))
	r.CheckStored(p.t, "sdk/ends-"+p.name+".txt", ends)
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

// nameOf returns the name of a wait's run. If the node chooses that name, it is empty until the run exists.
func (s *scenario) nameOf(w wait) string {
	if w.Run == "" {
		if runs := list[run](s.node, "/runs?agent="+w.Agent); len(runs) > 0 {
			return runs[0].Run
		}
	}
	return w.Run
}

func (s *scenario) perform(w wait, action string) {
	w.Run = s.nameOf(w)
	if rest, ok := strings.CutPrefix(action, "child "); ok {
		child := s.run(w.Run + "-child")
		w.Run, w.Agent, action = child.Run, child.Agent, rest
	}
	if rest, ok := strings.CutPrefix(action, "device "); ok {
		w.Run, w.Agent, action = w.Device, strings.TrimSuffix(w.Device, "-"+w.Run), rest
	}

	decide := func(status, decision string, body object) {
		calls := slices.DeleteFunc(s.calls(status), func(c call) bool { return c.Run != w.Run })
		if len(calls) != 1 {
			s.t.Fatalf("%s: %d calls are %s in %+v", action, len(calls), status, s.run(w.Run))
		}
		s.post("/calls/"+calls[0].ID+"/"+decision, body)
	}

	switch verb, args, _ := strings.Cut(action, " "); verb {
	case "start", "send":
		typ, data, _ := strings.Cut(strings.TrimPrefix(action, "send "), " ")
		s.send(w.Agent, w.Run, typ, json.RawMessage(cmp.Or(data, "null")))
	case "form":
		name, value, _ := strings.Cut(args, "=")
		s.postForm(runPath(w.Agent, w.Run)+"/inputs?type=start", map[string]string{name: value})
	case "instance":
		class, data, _ := strings.Cut(args, " ")
		header := fmt.Sprintf("Postrider-Classes: [[%q]]", class)
		fetch[any](s.node, runPath(w.Agent, w.Run)+"/inputs?type=start", json.RawMessage(data), header)
	case "await":
		testkit.Eventually(s.t, w.Run+" waits for "+args, func() bool {
			waiting, _ := s.state(w.Run)["waiting"].([]any)
			return slices.Contains(waiting, any(args))
		})
	case "publish":
		topic, text, _ := strings.Cut(args, " ")
		s.publishTo(w, topic, []byte(text))
	case "bytes":
		topic, digits, _ := strings.Cut(args, " ")
		payload, err := hex.DecodeString(digits)
		must(s.t, err)
		s.publishTo(w, topic, payload)
	case "tick":
		testkit.Eventually(s.t, "a tick starts "+w.Agent, func() bool { return s.nameOf(w) != "" })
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

// publishTo sends a device's message, and waits until it has reached a wait's run, even if that is paused.
func (s *scenario) publishTo(w wait, topic string, payload []byte) {
	type progress struct {
		Run           string
		Step, Pending int
	}
	read := func() []progress {
		runs := list[progress](s.node, "/runs?agent="+w.Agent)
		return slices.DeleteFunc(runs, func(p progress) bool { return w.Run != "" && p.Run != w.Run })
	}

	before := read()
	s.publishUntil(func() bool { return !slices.Equal(read(), before) }, topic, payload)
}

// loggedActions returns the actions of each run.
func (s *scenario) loggedActions() map[string][]string {
	actions := map[string][]string{}
	for _, line := range s.log() {
		name, action, _ := strings.Cut(line, " ")
		actions[name] = append(actions[name], action)
	}
	return actions
}

// describeDevices lists each device's value, holders, notices and commands. It leaves out the repeats of a command,
// because their number depends on timing.
func (s *scenario) describeDevices(waits []wait, when string) (lines []string) {
	actions := s.loggedActions()
	for _, w := range waits {
		if w.Device == "" {
			continue
		}

		state, holders := s.state(w.Device), []any{}
		holds, _ := state["holds"].([]any)
		for _, hold := range holds {
			holders = append(holders, hold.(object)["holder"])
		}

		events, messages := s.effects(s.run(w.Device))
		text, err := json.Marshal(object{
			"wanted": state["wanted"], "reported": state["reported"], "holders": holders, "events": events,
			"messages": slices.CompactFunc(messages, sameJSON), "actions": slices.Compact(actions[w.Device]),
		})
		must(s.t, err)
		lines = append(lines, fmt.Sprintf("%s %s: %s", w.Device, when, text))
	}
	return lines
}

// describeRuns lists all that each run but a device's has done since its start. A later SDK may add warnings, so it
// leaves those out.
func (s *scenario) describeRuns(waits []wait) (lines []string) {
	actions := s.loggedActions()
	isWarning := func(event any) bool {
		name, bySDK := strings.CutPrefix(event.([]any)[0].(string), "workflow.")
		return bySDK && name != "done" && name != "failed"
	}

	for _, r := range s.runs() {
		if slices.ContainsFunc(waits, func(w wait) bool { return w.Device == r.Run }) {
			continue
		}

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
