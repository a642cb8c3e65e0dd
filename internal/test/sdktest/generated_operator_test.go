//go:build sdk

package sdktest

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// execution is a program that has started. Its tools, its device and the operator append to one log.
type execution struct {
	*program
	project  *project
	sent     int // of its inputs
	problems []string
}

func (e *execution) errorf(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(e.problems, text) {
		e.problems = append(e.problems, text)
	}
}

func (e *execution) note(event, id string) {
	file, err := os.OpenFile(filepath.Join(e.project.dir, e.ID+".log"), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	must(e.project.t, err)
	defer file.Close()

	_, err = fmt.Fprintln(file, event, id, "")
	must(e.project.t, err)
}

func (e *execution) history() (h history) {
	lines := strings.Split(e.project.read(e.ID+".log"), "\n")
	for i, line := range lines[:len(lines)-1] {
		fields := strings.Split(line, " ")
		h = append(h, logLine{i, fields[0], fields[1], fields[2]})
	}
	return h
}

type logLine struct {
	number         int
	event, id, key string
}

// history is a log, or a selection of its lines.
type history []logLine

func (h history) where(keep func(logLine) bool) history {
	return slices.DeleteFunc(slices.Clone(h), func(l logLine) bool { return !keep(l) })
}

func (h history) of(id string) history { return h.where(func(l logLine) bool { return l.id == id }) }

func (h history) with(events ...string) history {
	return h.where(func(l logLine) bool { return slices.Contains(events, l.event) })
}

func (h history) has(events ...string) bool { return len(h.with(events...)) > 0 }

// after returns the lines after the first mark, and none if there is no mark.
func (h history) after(marks history) history {
	return h.where(func(l logLine) bool { return len(marks) > 0 && l.number > marks[0].number })
}

// before returns the lines before the first mark, and all if there is no mark.
func (h history) before(marks history) history {
	return h.where(func(l logLine) bool { return len(marks) == 0 || l.number < marks[0].number })
}

// lost returns the lines of which the node may know nothing, because of a restore.
func (h history) lost() history {
	if !h.has("restore") {
		return nil
	}
	return h.after(h.with("backup")).before(h.with("restore"))
}

// kept returns the other lines.
func (h history) kept() history {
	lost := h.lost()
	return h.where(func(l logLine) bool { return !slices.Contains(lost, l) })
}

// generatedCall is a call with its statement.
type generatedCall struct {
	ID, Status, Outcome string
	Args                struct{ Action struct{ ID string } }
}

// execution returns the program that has a statement.
func (tr *trial) execution(id string) *execution {
	name, _, _ := strings.Cut(id, "-")
	return tr.programs[slices.IndexFunc(tr.programs, func(e *execution) bool { return e.ID == name })]
}

// try reports whether the node has accepted an action. Its object may have changed since the operator saw it.
func (tr *trial) try(path string, body any) bool {
	code, response := tr.request(path, body)
	if code >= http.StatusBadRequest && code != http.StatusConflict && code != http.StatusNotFound {
		tr.t.Fatalf("%s: status %d: %s", path, code, response)
	}
	return code < http.StatusBadRequest
}

// operate does once what is waiting for a person.
func (tr *trial) operate() {
	for _, e := range tr.programs {
		tr.sendInput(e)
		tr.cancelAsPlanned(e)
	}

	for _, c := range list[generatedCall](tr.node, "/calls?status=awaiting_approval,uncertain") {
		e := tr.execution(c.Args.Action.ID)
		if s := e.find(c.Args.Action.ID); c.Status == "uncertain" {
			tr.decideUncertain(e, s, "/calls/"+c.ID)
		} else if s.Decision != "ignore" {
			e.note(s.Decision, s.ID)
			tr.try("/calls/"+c.ID+"/"+s.Decision, object{"reason": "planned"})
		}
	}

	for _, r := range list[run](tr.node, "/runs?status=paused") {
		tr.attend(r)
	}
}

// sendInput sends no input that a restore would lose, because sending it again repeats its calls.
func (tr *trial) sendInput(e *execution) {
	if e.sent < len(e.inputs) && !tr.doomed {
		tr.try(runPath(e.Agent, e.ID)+"/inputs?type="+e.inputs[e.sent].Input, e.sent)
		e.sent++
	}
}

func (tr *trial) cancelAsPlanned(e *execution) {
	h := e.history()
	for _, s := range e.all {
		if s.Cancels == "" || !h.of(s.ID).has("begin", "act") || h.kept().of(s.ID).has("release") {
			continue
		}

		// A run that sends waits for the cancellation. After a restore, it may not exist yet.
		if tr.cancel(e.find(s.Cancels), s.Force) || s.Kind == "call" {
			e.note("release", s.ID)
		}
	}
}

// cancel logs the cancellation after it is committed, so all later lines have happened after it.
func (tr *trial) cancel(w *statement, force bool) (accepted bool) {
	if !tr.try(runPath(w.Agent, w.ID)+"/cancel", object{"force": force}) {
		return false
	}

	if force {
		tr.execution(w.ID).note("force", w.ID)
	} else {
		tr.execution(w.ID).note("cancel", w.ID)
	}
	return true
}

// decideUncertain tells the node what the log says about an action, under any key.
func (tr *trial) decideUncertain(e *execution, s *statement, path string) {
	h := e.history()
	if s.owner.Agent == "unattended" {
		return // the node must end the call itself
	}

	// A retry overrides a cancellation, and after a restore it claims that the lost history has not got this far.
	// The log does not show whether that has passed a call that timed out or lost a race.
	stopped := slices.ContainsFunc(s.awaitedBy(), func(w *statement) bool {
		return h.of(w.ID).has("cancel", "force") || len(e.compensation(h, w)) > 0
	})
	passed := len(h.lost().of(s.ID)) > 0 || h.has("restore") && (s.Time != "" || s.Caught)
	unwanted := s.GiveUp || s.Decision == "reject" || s.Decision == "ignore"

	switch {
	case h.of(s.ID).has("act"):
		e.note("confirm", s.ID)
		tr.try(path+"/resolve", object{"result": nil})
	case s.undoes == nil && (stopped || passed || unwanted) || h.kept().of(s.owner.ID).has("force"):
		e.note("deny", s.ID)
		tr.try(path+"/resolve", object{"error": "not performed"})
	default:
		e.note("retry", s.ID)
		tr.try(path+"/retry", object{})
	}
}

// attend retries a failed undo, and cancels a run whose code cannot continue.
func (tr *trial) attend(r run) {
	e := tr.execution(r.Run)
	undoFailed := strings.Contains(r.LastError, "the compensation")
	bug := fmt.Sprintf("generated%s:%d", tr.extension, tr.line("generated", "planned bug"))
	broken := strings.Contains(r.LastError, bug) || tr.mismatching && strings.Contains(r.LastError, "journal")

	switch {
	case r.Agent == "attended" && undoFailed:
		e.note("resume", r.Run)
		tr.try(r.path()+"/resume", object{})
	case r.Agent == "attended" && broken && len(e.history().of(r.Run).with("cancel")) < 10:
		tr.cancel(e.find(r.Run), false)
	default:
		e.errorf("%s has paused: %s", r.Run, r.LastError)
		tr.cancel(e.find(r.Run), true)
	}
}
