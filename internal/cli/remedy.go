package cli

import (
	"cmp"
	"fmt"
	"strings"

	"postrider/internal/cli/cmdkit"
	"postrider/internal/ops"
)

// rowNouns names the items of each queue.
var rowNouns = map[ops.Queue]string{ops.Inbox: "input", ops.Outbox: "record"}

// withRemedy adds the remedy that package ops suggests for an error as a hint.
func withRemedy(err error) error {
	r := ops.RemedyOf(err)
	run := cmp.Or(r.Run, "RUN")
	hint := func(format string, args ...any) error { return cmdkit.WithHint(err, format, args...) }

	switch r.Advice {
	case ops.ListRuns:
		return noRun(err)
	case ops.ListAgents:
		return hint("run postrider runs ls --tenant '' to list all runs with their agents")
	case ops.ListSteps:
		return hint("run postrider runs steps %s to list its steps and their inputs", run)
	case ops.ShowRun:
		return hint("run postrider runs show %s to see its status", run)
	case ops.ShowOrResumeRun:
		return hint("run postrider runs show %s to see its status; use postrider runs resume for a paused run", run)
	case ops.ForceCancel:
		return hint("run postrider runs cancel %s --force to end it as failed, without a step to clean up", run)
	case ops.ResumeRemaining:
		return hint("run the command again to resume the others")

	case ops.ListDeadLetters:
		return hint("run postrider %[1]s dead --tenant '' to list all dead letters, "+
			"or %[1]s ls to list unfinished items", r.Queue)
	case ops.ListStates:
		return hint("run postrider %s ls --run RUN --state all to see the states of a run's %ss",
			r.Queue, rowNouns[r.Queue])
	case ops.ListNeededRecords:
		return hint("run postrider outbox ls --run %s --state %s to list them", run, r.State)
	case ops.DropAwaited:
		return hint("they are resent until a receipt arrives; run postrider outbox drop %s to discard %d of them",
			strings.Trim(fmt.Sprint(r.Awaited), "[]"), len(r.Awaited))
	case ops.DropRow:
		return hint("run postrider %s drop %d to discard it", r.Queue, r.Row)
	case ops.RequeueOrDrop:
		return hint("run postrider inbox requeue %d to retry it, or postrider inbox drop %[1]d to discard it", r.Row)
	case ops.ResumeOrDrop:
		return hint("run postrider runs resume %s to retry the input, "+
			"or postrider inbox drop %d to continue without it%s", run, r.Row, cmdkit.QueueHint(r.Backlog))
	case ops.ReopenOrDrop:
		return hint("run postrider runs reopen %s to let the run accept inputs again, "+
			"or postrider inbox drop %d to discard this input", run, r.Row)

	case ops.ListCalls:
		return noCall(err)
	case ops.FollowCallStatus:
		return hint("%s", cmdkit.CallHint(r.Call, r.State))

	case ops.ListFolds:
		return hint("run postrider outbox folds to list the known folds")
	case ops.VerifyFold:
		return hint("run postrider fold verify to list the nodes with missing events")
	case ops.ListNodes:
		return hint("run postrider fold nodes to list the nodes, or add --search TEXT to find one by a part of its name")
	case ops.StopNode:
		return hint("%s", ops.StopNodeAdvice)
	case ops.StartFold:
		return hint("%s", ops.StartFoldAdvice)
	}
	return err
}
