package executor

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/executor/internal/inbox"
	"postrider/internal/sqlite"
)

func wantRefusedAsAnswered(t *testing.T, err error) {
	t.Helper()
	if !errors.Is(err, ErrConflict) || !strings.Contains(err.Error(), "was told that it has failed") {
		t.Errorf("the requeue ends with %v", err)
	}
}

func TestChildThatCannotStartIsAnswered(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ to, data, owner, earlier, want string }{
		"invalid data":  {to: "b", data: invalidData, want: "run c of b cannot answer: "},
		"ended run":     {to: "b", data: "{}", owner: "b", earlier: finish, want: "is done and accepts no input"},
		"another agent": {to: "b", data: "{}", owner: "a", earlier: "{}", want: "belongs to agent a"},
		"unknown agent": {to: "x", data: "{}", want: "never hosted here"},
	} {
		for _, at := range []string{"", "@n2"} {
			t.Run(name+at, func(t *testing.T) {
				n, remote := newNode(t, familyAgents(), noBackoff), newSecondNode(t)
				receiver := map[string]*node{"": n, "@n2": remote}[at]
				if c.owner != "" {
					receiver.Send(c.owner, "c", "", c.earlier)
					receiver.settle()
				}

				n.ask(c.to+at, "start", c.data)
				remote.take(n.outgoing())
				_, err := admin.Requeue(t.Context(), receiver.store, receiver.question("inbox"), "")
				wantRefusedAsAnswered(t, err)
				n.Must(admin.Drop(t.Context(), receiver.store, receiver.question("inbox"), ""))

				n.take(remote.outgoing())
				n.wantAnswers(c.want)
				n.Rewind("p", 1)
				n.wantAnswers(c.want)
			})
		}
	}
}

func TestStartDoesNotWaitForAnUnhostedAgent(t *testing.T) {
	t.Parallel()
	n, agents := newNode(t, familyAgents(), noBackoff), familyAgents()
	delete(agents, "b")
	n.restart(t, agents, noBackoff)
	n.ask("b", "start", "{}")
	n.wantAnswers("agent b is not hosted here")
}

func TestAnswerLeavesOutAPrivateError(t *testing.T) {
	t.Parallel()
	agents := familyAgents()
	agents["b"] = agent.Func(func(context.Context, agent.Step) (agent.Effects, error) {
		return agent.Effects{}, errors.New("secret")
	})
	n := newNode(t, agents, Options{MaxAttempts: 1, DeadLetter: true})
	n.ask("b", "start", "{}")
	n.wantAnswers(`cannot answer: 1 failed attempts"`)
}

func TestOtherQuestionsWaitForAnOperatorUnlessUnattended(t *testing.T) {
	t.Parallel()
	for _, unattended := range []string{"a", "b"} {
		n := newNode(t, familyAgents(), Options{Unattended: []string{unattended}})
		n.ask("b", "check", invalidData)
		n.wantAnswers("reply.failure")
	}

	n, remote := newNode(t, familyAgents(), Options{Unattended: []string{"a"}}), newSecondNode(t)
	n.ask("b@n2", "check", invalidData)
	remote.take(n.outgoing())
	n.take(remote.outgoing())
	n.wantAnswers("reply.failure")

	n = newNode(t, familyAgents(), noBackoff)
	n.ask("b", "check", invalidData)
	n.wantAnswers()
	n.Must(admin.Requeue(t.Context(), n.store, n.question("inbox"), ""))
	n.Must(admin.Drop(t.Context(), n.store, n.question("inbox"), ""))
	n.wantAnswers("the question was dropped")
}

func TestExpiredOrConflictingQuestionIsNotAnswered(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, familyAgents(), noBackoff)
		n.ask("b", "start", `{},"expires_in":"1s"`)
		advance(time.Minute)
		n.wantAnswers()

		n = parentWithChild(t)
		n.ask("b", "start", "{}")
		n.wantAnswers()
		n.wantCount(1, deadLetters)
	})
}

func TestChildEndedByForceIsAnsweredOnce(t *testing.T) {
	t.Parallel()
	n := parentWithChild(t)
	n.Must(admin.ForceCancel(t.Context(), n.store, "d", "c", "stuck"))
	n.Rewind("c", 1) // before the parent has seen the answer
	n.wantAnswers()

	n.Must(admin.ForceCancel(t.Context(), n.store, "d", "c", "stuck"))
	n.wantAnswers("cancelled by an operator: stuck")

	n.Exec("UPDATE branch SET shipped = exportable")
	n.Must(admin.RemoveRun(t.Context(), n.store, "d", "c", ""))
	n.wantAnswers("cancelled by an operator: stuck")
}

func TestQuestionsInTheQueueOfAnEndedRun(t *testing.T) {
	t.Parallel()
	behindTheEnd := func(inputType string) *node {
		n := newNode(t, familyAgents(), noBackoff)
		n.Send("b", "c", "", finish)
		n.ask("b", inputType, "{}")
		return n
	}

	n := behindTheEnd("start")
	n.wantAnswers("the run has ended")
	n.Must(admin.Reopen(t.Context(), n.store, "d", "c", ""))
	n.settle()
	n.wantCount(0, startedQuestions)

	n = behindTheEnd("check")
	n.Must(admin.ForceCancel(t.Context(), n.store, "d", "c", ""))
	n.wantAnswers("cancelled by an operator")

	n = behindTheEnd("check")
	n.wantAnswers()
	n.Exec("UPDATE branch SET shipped = exportable")
	n.Must(admin.RemoveRun(t.Context(), n.store, "d", "c", ""))
	n.wantAnswers("the run was removed")
}

// The question has no receipt, but has started the child.
func TestQuestionLostInTheOutboxIsAnsweredAndCancelled(t *testing.T) {
	t.Parallel()
	for _, dead := range []bool{true, false} {
		n, remote := newNode(t, familyAgents(), noBackoff), newSecondNode(t)
		n.ask("b@n2", "start", startedChild)
		remote.take(n.outgoing())

		if dead {
			n.holdQuestion()()
			_, err := admin.RequeueRecords(t.Context(), n.store, n.question("outbox"), "")
			wantRefusedAsAnswered(t, err)
		} else {
			(&commandLink{t: t, from: n}).ship()
		}
		n.Must(admin.DropRecords(t.Context(), n.store, n.question("outbox"), ""))

		n.wantAnswers("could not be delivered to node n2")
		remote.take(n.outgoing())
		remote.MustBe("c", "failed", "")
	}
}

func TestLateAnswerNeedsNoOperator(t *testing.T) {
	t.Parallel()
	const answer = `{"commands":[{"agent":"a","run":"p","reply_to":"ask:1","type":"reply"}]}`
	n := newNode(t, familyAgents(), noBackoff)
	n.Send("b", "c", "", answer)
	n.settle()
	n.wantCount(0, "run WHERE name = 'p'")

	n.Send("b", "c", "", answer) // is pending when the parent ends
	n.Send("a", "p", "", finish)
	n.settle()
	n.Send("b", "c", "", answer)
	n.wantAnswers()
	n.wantCount(0, "inbox i WHERE outcome = 'dead' OR "+inbox.PendingSQL)

	n.Must(admin.Reopen(t.Context(), n.store, "d", "p", ""))
	n.wantAnswers("reply null", "reply null")
}

// The lost history may have had the same forced cancellation, and the parent's calls after it.
func TestAnswerForARestoredChildThatIsEndedByForceIsMarked(t *testing.T) {
	t.Parallel()
	n := parentWithChild(t)
	backup := n.path + ".backup"
	n.Must(sqlite.Backup(t.Context(), n.path, backup, nil))
	n.restore(t, backup, familyAgents(), noBackoff)
	n.Must(admin.ForceCancel(t.Context(), n.store, "d", "c", ""))
	n.wantCount(1, "inbox WHERE type = 'reply.failure' AND replay_us > 0")
}

// The lost history may have put the same question to a child that is not in the backup, if the question's cause is.
func TestAnswerForAChildThatIsAskedAgainAndEndedByForceIsMarked(t *testing.T) {
	t.Parallel()
	const conversation = `{"state":{"llm":1,"current":{"asker":{"node":"n1","agent":"a","run":"p","id":"ask:1"}}}}`
	workflow, llm := questionFor("b", "start", startedChild), questionFor("b", "message", conversation)

	for name, c := range map[string]struct {
		question     string
		earlierInput bool // the child gets a new input before the question
		rewound      bool // the child is rewound to the step that took the question
	}{
		"workflow":           {question: workflow},
		"rewound workflow":   {question: workflow, rewound: true},
		"conversation":       {question: llm},
		"later conversation": {question: llm, earlierInput: true},
	} {
		for _, causeIsInBackup := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s/inBackup=%t", name, causeIsInBackup), func(t *testing.T) {
				n := newNode(t, familyAgents(), noBackoff)
				ask := func() { n.Send("a", "p", "", `{"commands":[`+c.question+`]}`) }
				if causeIsInBackup {
					ask()
				}

				backup := n.path + ".backup"
				n.Must(sqlite.Backup(t.Context(), n.path, backup, nil))
				n.restore(t, backup, familyAgents(), noBackoff)
				if c.earlierInput {
					n.Send("b", "c", "", `{}`)
				}
				if !causeIsInBackup {
					ask()
				}
				n.settle()
				if c.rewound {
					n.Send("b", "c", "", `{}`)
					n.settle()
					n.Rewind("c", 1)
				}

				n.Must(admin.ForceCancel(t.Context(), n.store, "d", "c", ""))
				n.wantCount(1, fmt.Sprint("inbox WHERE type = 'reply.failure' AND (replay_us IS NOT NULL) = ", causeIsInBackup))
			})
		}
	}
}

// The end of an attended run leaves its queued questions to the operator. An unattended one would answer them.
func TestCommitIgnoresAReloadAfterItsStep(t *testing.T) {
	t.Parallel()
	var unattended bool
	agents := familyAgents()
	agents["b"] = reloadingAgent{scripted, &unattended}
	n := newNode(t, agents, noBackoff)
	n.Send("b", "c", "", `{"next":"done"}`)
	n.ask("b", "t", "{}")

	n.before = func(query string) error {
		unattended = unattended || strings.HasPrefix(query, "INSERT INTO checkpoint")
		return nil
	}
	n.wantAnswers()
	n.MustBe("c", "done", "")
}
