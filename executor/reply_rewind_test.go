package executor

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"postrider/executor/admin"
	"postrider/internal/record/ingress"
	"postrider/internal/test/testkit"
	"postrider/internal/test/testsize"
)

// remoteReply stores a reply to the command id, from a run of another node. effects are for the scripted agent.
func (n *node) remoteReply(run, id, effects string) {
	n.T.Helper()
	lsn := int64(len(n.Inbox()) + 1)
	in := fromNode("n2", 1, lsn, "a", run, fmt.Sprint("pr:n2/d/desk/", lsn), effects, 1)
	in.Attributes = ingress.CommandAttributes(ingress.Sender{Node: "n2", Agent: "b", Run: "desk", ID: "x"}, id, 0)
	n.Deliver(in)
}

// repliesOf lists the replies in the report of a rewind, each as its reply_to and what it becomes.
func repliesOf(out admin.Rewound) (list []string) {
	for _, in := range out.Inputs {
		if in.ReplyTo != "" {
			list = append(list, in.ReplyTo+": "+in.Becomes)
		}
	}
	return list
}

func remoteAsk(id string) string {
	return fmt.Sprintf(`{"commands": [{"agent": "b@n2", "run": "desk", "type": "ask", "id": %q}]}`, id)
}

func TestRewindRedeliversALocalReply(t *testing.T) {
	t.Parallel()
	for _, id := range []string{"q", ""} {
		var k asking
		n := newNode(t, k.agents(), noBackoff)
		n.Send("a", "r", "", ask(id, ""))
		n.settle()
		reply := k.got[2]

		for range 3 {
			for _, dry := range []bool{true, false} {
				out := n.RewindWith(admin.Rewinding{Run: "r", To: 1, DryRun: dry})
				n.Want("replies", repliesOf(out), []string{reply.ReplyTo + ": pending again"})
			}
			n.settle()
			n.Want("consumed", n.StepInputs("r")[1:], []string{reply.ID})
		}
		n.Want("replies", repliesOf(n.Rewind("r", 0)), []string{reply.ReplyTo + ": left consumed"})
		n.settle()
		n.MustBe("r", "idle", "null")
		if len(k.got) != 6 {
			t.Errorf("the agents got %d inputs, want the question once and the reply four times", len(k.got))
		}
	}
}

func TestRewindLeavesTheReplyOfARewoundRun(t *testing.T) {
	t.Parallel()
	n := newNode(t, new(asking).agents(), noBackoff)
	n.Send("a", "r", "", ask("q", ""))
	n.settle()
	n.Rewind("desk", 0)
	n.Want("replies", repliesOf(n.Rewind("r", 1)), []string{"q: left consumed"})
}

// Each step may consume a reply to q, and may send q. Every such history of four steps is rewound to each of its steps.
func TestRewindMatchesRepliesWithReusedIDs(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	length := testsize.Full(3, 4)
	histories := make([][]mStep, 1<<(2*length))
	var batch []ingress.Inbound
	for h := range histories {
		for i := range length {
			var s mStep
			in := fromNode("n2", 1, int64(len(batch)+1), "a", fmt.Sprint("r", h), fmt.Sprint(i), "{}", 1)
			if h>>(2*i)&1 != 0 {
				s.sent, in.Data = []string{"q"}, []byte(remoteAsk("q"))
			}
			if h>>(2*i)&2 != 0 {
				s.replyTo, in.Attributes = "q", `{"reply_to":"q"}`
			}
			histories[h], batch = append(histories[h], s), append(batch, in)
		}
	}
	n.Deliver(batch...)
	n.consumeAll(t)

	for h, steps := range histories {
		for to := 1; to < length; to++ {
			var got, want []string
			for step := to + 1; step <= length; step++ {
				if asked := askedAt(steps, step); 0 < asked && asked <= to {
					want = append(want, fmt.Sprint(step-1))
				}
			}
			for _, in := range n.RewindWith(admin.Rewinding{Run: fmt.Sprint("r", h), To: int64(to), DryRun: true}).Inputs {
				if in.Becomes == admin.PendingAgain {
					got = append(got, in.ID)
				}
			}
			n.Want(fmt.Sprintf("redelivered by a rewind of %v to step %d", steps, to), got, want)
		}
	}
}

// Retention deletes the command's record, and then the step that sent it.
func TestReplyIsRedeliveredAfterRetention(t *testing.T) {
	t.Parallel()
	n, clock := newNode(t, singleAgent(scripted), noBackoff), &testkit.Clock{}
	o := noBackoff
	o.KeepShipped, o.KeepSteps = time.Hour, 4
	n.clocks = clock.Clocks()
	n.restart(t, singleAgent(scripted), o)

	n.Send("a", "r", "", remoteAsk("old"))
	n.Steps("r", 2, 20)
	n.Send("a", "r", "", remoteAsk("undone"))
	n.settle()
	n.Rewind("r", 20)
	clock.Advance(time.Second)
	for _, id := range []string{"old", "undone"} {
		n.remoteReply("r", id, "{}")
	}
	n.settle()

	n.AckPending(1000, nil)
	n.Exec("DELETE FROM unreceipted")
	for range 3 {
		n.runRetention()
		clock.Advance(2 * time.Hour)
	}
	left := n.Value("SELECT (SELECT count(*) FROM outbox WHERE input_id LIKE '%/old') + count(*) " +
		"FROM checkpoint WHERE sent = 'old'")
	if left != "0" {
		t.Fatalf("%s rows of the command are left", left)
	}
	n.Want("replies", repliesOf(n.Rewind("r", 20)), []string{"undone: left consumed", "old: pending again"})
}

func TestReplyToAnEarlierRewoundStepIsNotRedelivered(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.Send("a", "r", "", remoteAsk(""))
	n.settle()
	undone := "pr:" + n.Show("r").Branch + "/1/0"
	n.Rewind("r", 0)
	n.Send("a", "r", "", remoteAsk(""))
	n.settle()
	kept := "pr:" + n.Show("r").Branch + "/1/0"

	for _, id := range []string{undone, "never sent", kept} {
		n.remoteReply("r", id, "{}")
	}
	n.settle()
	n.Want("replies", repliesOf(n.Rewind("r", 1)),
		[]string{undone + ": left consumed", "never sent: left consumed", kept + ": pending again"})
}

// A restore moves unshipped steps to a new branch, but their generated IDs name the old one.
func TestReplyIsRedeliveredAfterARestore(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.Send("a", "r", "", remoteAsk(""))
	n.settle()
	branch := n.Show("r").Branch
	n.renewAfterRollback()
	n.renewAfterRollback()
	if got := n.Value("SELECT request_branch FROM checkpoint WHERE step = 1"); got != branch {
		t.Errorf("the moved step has the request branch %q, want %s", got, branch)
	}

	n.remoteReply("r", "pr:"+branch+"/1/0", "{}")
	n.settle()
	n.Want("replies", repliesOf(n.Rewind("r", 1)), []string{"pr:" + branch + "/1/0: pending again"})
}

func TestDroppingAQueueKeepsReplies(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.Send("a", "r", "", remoteAsk("q"))
	n.settle()
	n.remoteReply("r", "q", "{}")
	n.Send("a", "r", "outside", "{}")
	n.Must(admin.DropPending(t.Context(), n.store, "d", "r", ""))
	n.settle()
	if got := n.StepInputs("r"); len(got) != 2 || !slices.ContainsFunc(got, func(id string) bool { return strings.HasPrefix(id, "pr:n2/") }) {
		t.Errorf("the run consumed %v, want its first input and the reply", got)
	}
}
