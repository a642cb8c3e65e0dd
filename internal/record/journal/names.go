package journal

// Types of the inputs that a workflow receives from the node.
const (
	TypeTimer   = "workflow.timer"
	TypeMessage = "workflow.message" // brings an MQTT message to a run that waits for its topic
)

// Types of the SDKs' events that the node reads.
const (
	TypeFailed            = "workflow.failed"
	TypeAborted           = "workflow.aborted"
	TypeUndoFailed        = "workflow.undo_failed"
	TypeNotUndone         = "workflow.not_undone"
	TypeCancelUnconfirmed = "workflow.cancel_unconfirmed"
)

// SideEffectPrefix starts the line with which an SDK warns of a side effect in a workflow's own code.
const SideEffectPrefix = "workflow.side_effect:"
