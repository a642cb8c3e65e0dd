package journal

// Types of the inputs that a workflow receives from the node.
const (
	TypeTimer   = "workflow.timer"
	TypeMessage = "workflow.message" // brings an MQTT message to a run that waits for its topic

	TypeSkipUndo = "postrider.run.skip_undo" // its data is a SkipUndo
)

// SkipUndo is an operator's request to give up the undo at which a run has paused.
type SkipUndo struct {
	Op     string `json:"op"` // the ID of the operation resume
	Reason string `json:"reason"`
}

// Recorded operations that concern the undo list.
const (
	OpRollback  = "rollback"  // a part of the list is due, although the workflow continues
	OpUndo      = "undo"      // the next operation belongs to a rollback
	OpWithdrawn = "withdrawn" // the item that it names is left out
)

// Recorded operations that concern cleanup and unread inputs.
const (
	OpCleanup = "cleanup" // the next operation is cleanup, which starts although the workflow has stopped
	OpKeep    = "keep"    // the operation that it names is cleanup, and outlasts the stop
	OpRelease = "release" // a hold ends, and cleanup waits for the run of its device
	OpUnread  = "unread"  // the input of the step that it names is unread again
	OpPass    = "pass"    // the losers of races are the last to be offered the entry's input
)

// OpDevice waits for the workflow's own hold. Its name is worded for an operator: "valve-2 to end the hold". A result
// also ends the older operations of the same name, and the list of waits has that name once.
const OpDevice = "device"

// Types of the SDKs' events that the node reads.
const (
	TypeFailed            = "workflow.failed"
	TypeAborted           = "workflow.aborted"
	TypeUndoFailed        = "workflow.undo_failed"
	TypeUndoSkipped       = "workflow.undo_skipped"
	TypeNotUndone         = "workflow.not_undone"
	TypeCancelUnconfirmed = "workflow.cancel_unconfirmed"
)

// SideEffectPrefix starts the line with which an SDK warns of a side effect in a workflow's own code.
const SideEffectPrefix = "workflow.side_effect:"
