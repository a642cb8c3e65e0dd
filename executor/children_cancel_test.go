package executor

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"postrider/executor/admin"
	"postrider/executor/internal/history"
	"postrider/executor/internal/inbox"
	"postrider/executor/internal/restored"
	"postrider/internal/sqlite"
)

const (
	childsOwnAnswer = `reply.failure {"reason":"late"}`
	confirmed       = `reply.cancel {"confirmed":true}`
	unconfirmed     = `reply.cancel {"confirmed":false}`
	withdrawn       = "its sender has cancelled the question"

	startedQuestions = "inbox WHERE type = 'start' AND consumed_step IS NOT NULL"
	deadLetters      = "inbox WHERE outcome = 'dead'"
)

func TestParentCancelsOnlyItsOwnChild(t *testing.T) {
	t.Parallel()
	startedBy := func(own, other string) string { return strings.Replace(startedChild, own, other, 1) }
	for name, c := range map[string]struct{ child, answer, status string }{
		"waiting":          {startedChild, childsOwnAnswer, "failed"},
		"journal of 0.3.0": {startedBy(":2,", ":1,"), childsOwnAnswer, "failed"},
		"paused":           {startedBy("{", `{"pause":"stuck",`), childsOwnAnswer, "failed"},
		"restarting":       {childWith(`"next":` + startEntry), childsOwnAnswer, "failed"},
		"aborted":          {startedBy(`"start"`, `"abort"`), childsOwnAnswer, "failed"},
		"ended":            {startedBy("{", `{"next":"done",`), confirmed, "done"},
		"another question": {startedBy("ask:1", "ask:2"), confirmed, "idle"},
		"another run":      {startedBy(`"p"`, `"q"`), confirmed, "idle"},
		"another node":     {startedBy("n1", "n2"), confirmed, "idle"},
		"no asker":         {childWith(`"journal":[{"kind":"start"}]`), confirmed, "idle"},
		"no workflow":      {`{"cancellable":true}`, unconfirmed, "idle"},
		"not cancellable":  {startedBy("true", "false"), unconfirmed, "idle"},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t, familyAgents(), noBackoff)
			n.ask("b", "start", c.child)
			n.settle()
			n.cancelChild("b")
			n.wantAnswers(c.answer)
			n.MustBe("c", c.status, "")
			n.wantCount(0, deadLetters)
		})
	}
}

func parentWithChild(t *testing.T) *node {
	n := newNode(t, familyAgents(), noBackoff)
	n.ask("b", "start", startedChild)
	n.settle()
	return n
}

func TestCancellationPassesAChildsHoldAndQueue(t *testing.T) {
	t.Parallel()
	n := parentWithChild(t)
	n.Must(admin.Pause(t.Context(), n.store, "d", "c", ""))
	n.Send("b", "c", "", finish)
	n.cancelChild("b")
	n.restart(t, familyAgents(), noBackoff)
	n.wantAnswers(childsOwnAnswer)
}

func TestUnhostedChildIsCancelledLater(t *testing.T) {
	t.Parallel()
	n, agents := parentWithChild(t), familyAgents()
	delete(agents, "b")
	n.restart(t, agents, noBackoff)
	n.cancelChild("b")
	n.wantAnswers(unconfirmed)

	n.restart(t, familyAgents(), noBackoff)
	n.wantAnswers(unconfirmed, childsOwnAnswer)
}

func TestCancellationFencesAChildsFirstStep(t *testing.T) {
	t.Parallel()
	n := newNode(t, familyAgents(), noBackoff)
	n.ask("b", "start", startedChild)
	c := n.claimWith("c", n.claimInfo())
	plan := n.plan(c)

	n.parentDoes(`{"commands":[` + cancellationFor("b") + `]}`)
	err := n.store.Write(t.Context(), n.committing(c, plan, false))
	if !errors.Is(err, history.ErrFenced) {
		t.Errorf("the child's step ends with %v", err)
	}
	n.wantAnswers(confirmed)

	n.Rewind("p", 1)
	n.wantAnswers(withdrawn)
	n.wantCount(0, startedQuestions)
}

func TestChildCancelledInTheAskingStepNeverStarts(t *testing.T) {
	t.Parallel()
	for to, answer := range map[string]string{"b": confirmed, "b@n2": unconfirmed} {
		n, remote := newNode(t, familyAgents(), noBackoff), newSecondNode(t)
		n.parentDoes(`{"commands":[` + questionFor(to, "start", startedChild) + "," + cancellationFor(to) + `]}`)
		remote.take(n.outgoing())
		n.wantAnswers(answer)
		n.wantCount(0, startedQuestions)
		remote.wantCount(0, "run")
	}
}

// A step would make the child a workflow that waits for its start forever, and that retention keeps.
func TestParentsNoticeReachesOnlyAChildThatHasStarted(t *testing.T) {
	t.Parallel()
	expiring := startedChild + `,"expires_in":"1s"`

	for name, tc := range map[string]struct {
		to, question string
		then         string
		steps        int
	}{
		"started":              {"b", startedChild, "", 2},
		"withdrawn":            {"b", startedChild, "cancel", 0},
		"expired":              {"b", expiring, "wait", 0},
		"invalid":              {"b", invalidData, "", 0},
		"restored and started": {"b", startedChild, "restore", 2},
		"restored and invalid": {"b", invalidData, "restore", 0},
		"remote and started":   {"b@n2", startedChild, "", 2},
		"remote and withdrawn": {"b@n2", startedChild, "cancel", 0},
		"remote and expired":   {"b@n2", expiring, "wait", 0},
		"remote and invalid":   {"b@n2", invalidData, "", 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n, remote := newNode(t, familyAgents(), noBackoff), newSecondNode(t)
				n.parentDoes(`{"commands":[` + questionFor(tc.to, "start", tc.question) + "," + noticeFor(tc.to) + `]}`)

				switch tc.then {
				case "cancel":
					n.cancelChild(tc.to)
				case "wait":
					advance(time.Minute)
				case "restore":
					backup := filepath.Join(t.TempDir(), "backup.db")
					n.Must(sqlite.Backup(t.Context(), n.path, backup, nil))
					n.restore(t, backup, familyAgents(), noBackoff)
				}
				remote.take(n.outgoing())

				host := map[string]*node{"b": n, "b@n2": remote}[tc.to]
				host.wantCount(tc.steps, "inbox WHERE run_name = 'c' AND consumed_step IS NOT NULL")
				host.wantCount(0, "inbox i WHERE "+inbox.PendingSQL)
				host.wantCount(0, deadLetters+" AND type <> 'start'")
			})
		})
	}
}

func noticeFor(to string) string {
	return fmt.Sprintf(`{"agent":%q,"run":"c","type":"reply.cancel","reply_to":"ask:1","data":{"no_approvals":true}}`, to)
}

func TestCancellationWithdrawsADeadQuestion(t *testing.T) {
	t.Parallel()
	n := newNode(t, familyAgents(), noBackoff)
	n.ask("b", "check", invalidData)
	n.settle()
	n.Exec("DELETE FROM seen")
	n.cancelChild("b")
	n.wantAnswers(confirmed)
	n.wantCount(0, deadLetters)
}

func TestRewindOfAParentTakesBackAPendingCancellation(t *testing.T) {
	t.Parallel()
	n := parentWithChild(t)
	n.cancelChild("b")
	n.Rewind("p", 1)
	n.wantAnswers()
	n.MustBe("c", "idle", "")

	n.cancelChild("b")
	n.wantAnswers(childsOwnAnswer)
	n.Rewind("p", 1)
	n.wantAnswers(childsOwnAnswer)
}

func TestChildsCancellationInheritsTheMarkOfARestore(t *testing.T) {
	t.Parallel()
	for _, to := range []string{"b", "b@n2"} {
		n, remote := newNode(t, familyAgents(), noBackoff), newSecondNode(t)
		n.ask(to, "start", startedChild)
		remote.take(n.outgoing())

		n.Send("a", "p", "", `{"commands":[`+cancellationFor(to)+`]}`)
		n.Write(restored.Note)
		n.restart(t, familyAgents(), noBackoff)
		remote.take(n.outgoing())
		n.take(remote.outgoing())
		n.wantCount(1, "inbox WHERE type = 'reply.failure' AND consumed_step > 0 AND replay_us > 0")
	}
}

func TestRemoteChildIsCancelledAfterItsParentHasEnded(t *testing.T) {
	t.Parallel()
	for _, to := range []string{"b", "b@n2"} {
		agents := familyAgents()
		delete(agents, "b")
		n, remote := newNode(t, agents, routed("b=n2")), newSecondNode(t)
		n.ask(to, "start", startedChild)
		remote.take((&commandLink{t: t, from: n}).ship())

		n.cancelChild(to)
		n.wantAnswers(unconfirmed)
		n.parentDoes(`{"next":"fail"}`)
		n.restart(t, agents, routed("b=n2"))
		remote.take(n.outgoing())
		remote.MustBe("c", "failed", "")

		n.take(remote.outgoing())
		n.wantCount(0, deadLetters)
		n.Rewind("p", 1)
		n.wantAnswers(childsOwnAnswer)
	}
}

func TestUnsentQuestionIsRecalled(t *testing.T) {
	t.Parallel()
	for _, onProbation := range []bool{false, true} {
		n, remote := newNode(t, familyAgents(), noBackoff), newSecondNode(t)
		n.ask("b@n2", "start", startedChild)
		inFlight, reject := n.outgoing(), func() {}
		if onProbation {
			reject = n.holdQuestion()
		}

		n.cancelChild("b@n2")
		reject()
		remote.take(n.outgoing())
		remote.take(inFlight)
		remote.wantCount(0, "run WHERE name = 'c'")
		n.wantAnswers(unconfirmed)

		n.Rewind("p", 1)
		n.wantAnswers(withdrawn)
	}
}

func TestCancellationForAnUnknownAgentLeavesNothing(t *testing.T) {
	t.Parallel()
	for to, answer := range map[string]string{"x": confirmed, "x@n2": unconfirmed} {
		n, remote := newNode(t, familyAgents(), noBackoff), newSecondNode(t)
		n.cancelChild(to)
		remote.take(n.outgoing())
		n.wantAnswers(answer)
		for _, n := range []*node{n, remote} {
			n.wantCount(0, deadLetters)
			n.wantCount(0, "run WHERE name = 'c'")
		}
	}
}
