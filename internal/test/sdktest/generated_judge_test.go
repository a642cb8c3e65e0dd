//go:build sdk

package sdktest

import (
	"fmt"
	"slices"
	"strings"
)

// verdict checks the log of one program. What the node says can only excuse a missing undo.
type verdict struct {
	*execution
	log      history
	runs     map[string]run
	events   map[string][]string // by run, as their type and data
	outcomes map[string][]string // of the calls, by statement
	counts   map[string]int

	recorded, backedUp map[string]bool // results of functions
}

func (tr *trial) judge(seed int) {
	v := verdict{runs: map[string]run{}, events: map[string][]string{}, outcomes: map[string][]string{}, counts: tr.counts}
	v.recorded, v.backedUp = tr.recordedResults(), tr.backedUp
	for _, c := range list[generatedCall](tr.node, "/calls?limit=1000") {
		v.outcomes[c.Args.Action.ID] = append(v.outcomes[c.Args.Action.ID], c.Outcome)
	}

	for _, r := range tr.workflows() {
		v.runs[r.Run] = r
		events, messages := (&scenario{node: tr.node}).effects(r)
		for _, event := range events {
			v.events[r.Run] = append(v.events[r.Run], fmt.Sprint(event))
		}
		for _, message := range messages { // a broker could repeat them, so they are counted as committed
			tr.execution(r.Run).note("act", fmt.Sprint(message.([]any)[1]))
		}
	}

	for _, e := range tr.programs {
		v.execution, v.log = e, e.history()
		if v.check(tr.mismatching); len(e.problems) > 0 {
			tr.t.Errorf("POSTRIDER_TEST_SEED=%d: %s", seed, v.report())
		}
	}
}

func (v *verdict) report() string {
	text := fmt.Sprintf("%s\nprogram:\n%s\nlog:\n%sruns:", strings.Join(v.problems, "\n"), v.statement, v.project.read(v.ID+".log"))
	for _, s := range v.all {
		if r, ok := v.runs[s.ID]; ok {
			text += fmt.Sprintf("\n%s is %s %q, with the events %s", r.Run, r.Status, r.LastError, v.events[r.Run])
		}
	}
	return text
}

func (v *verdict) check(mismatching bool) {
	for _, l := range v.log.with("act", "cancel", "force", "confirm", "deny", "retry", "resume") {
		v.counts[l.event]++
	}

	for _, s := range v.all {
		if r, ok := v.runs[s.ID]; ok {
			v.checkRun(s, r, mismatching)
		}
		if s.Kind == "run" {
			v.checkFunction(s)
		}
		if !s.isAction() {
			continue
		}

		if v.revived(s) {
			v.counts["revived by a restore"]++
			continue
		}

		v.checkOnce(s)
		if s.undoes != nil {
			v.checkUndo(s)
			v.checkUndoOrder(s)
		} else {
			v.checkOrder(s)
			v.checkBeforeCompensation(s)
			v.checkCancellation(s)
		}
	}
}

// acts returns the lines in which an action took effect. It leaves out a command that a restore has repeated, because the
// device is a run, whose steps are lost with those of the sender.
func (v *verdict) acts(s *statement) history {
	acts := v.log.of(s.ID).with("act")
	if s.Kind == "send" && len(acts) == 2 && len(acts.after(v.log.with("restore"))) == 1 {
		return acts[:1]
	}
	return acts
}

// revived reports whether a restore has retried an unattended idempotent call that the lost history had given up.
func (v *verdict) revived(s *statement) bool {
	if s.Tool != "idempotent" || s.owner.Agent != "unattended" {
		return false
	}

	lines, restore := v.log.of(s.ID), v.log.with("restore")
	return slices.ContainsFunc(v.acts(s).after(restore), func(act logLine) bool {
		return lines.before(restore).where(func(l logLine) bool { return l.key == act.key }).has("error", "final", "dropped")
	})
}

// emitted reports whether a workflow has an event with all the texts.
func (v *verdict) emitted(w *statement, texts ...string) bool {
	return slices.ContainsFunc(v.events[w.ID], func(event string) bool {
		return !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(event, text) })
	})
}

// ordered reports whether the log has two actions in the order in which they were issued. Each kind has its own delay, and
// a restore sends commands again.
func (v *verdict) ordered(a, b *statement) bool {
	if a.Kind == "send" && v.log.lost().has("act") {
		return false
	}
	return a.Kind == b.Kind && (a.Kind != "publish" || a.owner == b.owner)
}

// compensation returns the lines of a workflow's undos.
func (e *execution) compensation(h history, w *statement) history {
	return h.with("begin", "act").where(func(l logLine) bool {
		s := e.find(l.id)
		return s.undoes != nil && s.owner == w
	})
}

func (v *verdict) checkRun(w *statement, r run, mismatching bool) {
	v.counts["runs "+r.Status]++
	if !r.hasEnded() {
		v.errorf("%s has not ended", w.ID)
	}

	if v.emitted(w, "workflow.aborted") {
		v.counts["runs aborted"]++
		if !mismatching && !v.has(w, "bug") {
			v.errorf("%s has given up code that works", w.ID)
		}
	}
}

func (v *verdict) checkOnce(s *statement) {
	if len(v.acts(s)) > 1 {
		v.errorf("%s has acted twice", s.ID)
	}

	if slices.Contains(v.outcomes[s.ID], "") {
		v.errorf("%s has an unfinished call", s.ID)
	}
}

// checkOrder checks that no action is skipped or overtaken. That includes those that inputs select.
func (v *verdict) checkOrder(s *statement) {
	acts := v.acts(s)
	if len(acts) == 0 && !s.Caught && v.runs[s.owner.ID].Status == "done" {
		v.errorf("%s has not acted, but its run is done", s.ID)
	}

	for _, earlier := range s.follows {
		if len(acts) == 0 || !v.ordered(earlier, s) || v.revived(earlier) {
			continue
		}
		if done := v.acts(earlier); len(done.after(acts)) > 0 || len(done) == 0 && !earlier.Caught {
			v.errorf("%s has acted before %s", s.ID, earlier.ID)
		}
	}
}

func (v *verdict) checkBeforeCompensation(s *statement) {
	if v.log.of(s.owner.ID).has("force") {
		return // nothing waits for the calls in flight
	}

	for _, w := range s.awaitedBy() {
		undos := v.compensation(v.log, w).where(func(l logLine) bool {
			return s.Kind == "call" || v.ordered(s, v.find(l.id))
		})
		if len(v.acts(s).after(undos)) > 0 {
			v.errorf("%s has acted after the undo %s began", s.ID, undos[0].id)
		}

		// A run that succeeds does not stop a child whose ask has timed out.
		if w.Time != "" && v.runs[w.owner.ID].Status == "done" {
			return
		}
	}
}

// checkCancellation checks an action that was approved after a cancellation, or follows a call that ended after it.
func (v *verdict) checkCancellation(s *statement) {
	h := v.log.before(v.log.with("restore"))
	late := h.after(h.of(s.owner.ID).with("cancel", "force"))

	stopped, hasUndo := late.of(s.ID).has("approve"), s.UndoFirst
	for _, earlier := range s.follows {
		if earlier.owner == s.owner {
			stopped = stopped || late.of(earlier.ID).has("ok", "error", "final", "lost", "dropped")
			hasUndo = hasUndo || earlier.UndoFirst || earlier.Undo != nil && !earlier.Caught
		}
	}

	// Without an undo, a message may be the workflow's way to clean up. In Go, it always may.
	if stopped && (s.Kind == "call" || hasUndo && !v.project.isGo()) && late.of(s.ID).has("begin", "act") {
		v.errorf("%s has acted after its run was cancelled", s.ID)
	}
}

func (v *verdict) checkUndo(undo *statement) {
	s, status := undo.undoes, v.runs[undo.owner.ID].Status
	succeeded := len(v.acts(s)) > 0 || v.runs[s.ID].Status == "done"
	began := v.log.of(s.ID).has("begin", "act") || v.runs[s.ID].Step > 0

	if v.log.kept().of(undo.ID).has("act") && (status == "done" || !succeeded && !s.UndoFirst) {
		v.errorf("%s has undone %s without a reason", undo.ID, s.ID)
	}
	if status != "failed" || !succeeded && !(s.UndoFirst && began) {
		return
	}

	if len(v.acts(undo)) > 0 {
		v.counts["undone"]++
	} else if excuse := v.excuse(undo); excuse != "" {
		v.counts["not undone: "+excuse]++
	} else {
		v.errorf("%s has not undone %s; the outcomes of their calls are %q and %q", undo.ID, s.ID, v.outcomes[undo.ID], v.outcomes[s.ID])
	}
}

// excuse returns the documented reason for which a failed run has left an action without its undo, if there is one.
func (v *verdict) excuse(undo *statement) string {
	s, w := undo.undoes, undo.owner
	attempts := v.log.of(undo.ID)

	// An idempotent undo is retried until it has an answer.
	uncertain := slices.Contains(v.outcomes[undo.ID], "uncertain") &&
		(v.log.has("restore") || undo.Tool == "plain" && (attempts.has("dropped") || v.log.has("kill")))
	refused := slices.Contains(v.outcomes[undo.ID], "error") &&
		(attempts.has("final") || len(attempts.with("error")) > undo.Retry)

	unaware := !slices.ContainsFunc(v.outcomes[s.ID], func(outcome string) bool { return outcome != "error" || s.UndoFirst })
	mayGiveUp := s.Tool != "idempotent" || s.Time != "" || w.owner != nil || v.log.has("cancel", "restore")
	if v.project.isGo() && (v.has(w, "gather") || v.has(w, "all")) {
		mayGiveUp = true // a failure cancels the other branches, which ends the retries of their calls
	}

	switch {
	case v.log.of(w.ID).has("force"):
		return "ended by force"
	case w.Agent == "unattended" && (uncertain || refused) && v.emitted(w, "workflow.undo_failed", undo.Tool):
		return "unattended undo failed"
	case len(v.log.lost().of(s.ID)) > 0 && !v.log.kept().of(s.ID).has("act") && unaware:
		return "only in the lost history"
	case s.UndoFirst:
		return ""

	// In the other cases, the workflow has not reached the line that registers the undo.
	case w.Agent == "unattended" && mayGiveUp && slices.Contains(v.outcomes[s.ID], "uncertain"):
		return "unattended action uncertain"
	case s.Kind == "call" && v.emitted(w, "workflow.not_undone", "call "+s.Tool),
		s.Kind == "workflow" && v.emitted(w, "workflow.not_undone", "ask "+s.Agent):
		return "aborted"
	case s.Kind == "workflow" && (s.Detach || s.Time != ""):
		return "child not awaited"
	}
	return ""
}

func (v *verdict) checkUndoOrder(undo *statement) {
	for _, earlier := range undo.undoes.follows {
		later := earlier.Undo
		if later == nil || later.owner != undo.owner || !v.ordered(later, undo) {
			continue
		}

		// The lost history may have had a shorter list.
		if len(v.acts(undo).after(v.log.kept().of(later.ID).with("act"))) > 0 {
			v.errorf("the undo %s has acted before the undo %s", later.ID, undo.ID)
		}
	}
}
