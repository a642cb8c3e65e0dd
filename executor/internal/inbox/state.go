package inbox

import "postrider/executor/internal/validate"

// HandedOver is the outcome, in tables inbox and seen, of an input that left for another node.
const HandedOver = "handed-over"

// HandOverPrefix precedes the node's name in the reason of a handed-over input.
const HandOverPrefix = "to node "

const (
	// StateJoinsSQL joins the tables that StateSQL needs to inbox row i. As in Resolve, a route does not apply to an
	// unassigned input whose run has steps or pending inputs here.
	StateJoinsSQL = ` LEFT JOIN run r ON r.id = i.run
		LEFT JOIN agent g ON i.run IS NULL AND g.name = i.agent
		LEFT JOIN route t
			ON i.run IS NULL
				AND i.node IS NULL
				AND i.ended_us IS NULL
				AND NOT COALESCE(g.hosted, 0)
				AND t.agent = i.agent
				AND NOT EXISTS (
					SELECT 1
					FROM run o
					WHERE o.tenant = i.tenant
						AND o.name = i.run_name
						AND o.agent = i.agent
						AND (
							EXISTS (SELECT 1 FROM branch WHERE run = o.id AND head_step > 0)
							OR EXISTS (
								SELECT 1
								FROM inbox w
								WHERE w.run = o.id
									AND w.consumed_branch IS NULL
									AND w.cancelled_branch IS NULL
									AND w.ended_us IS NULL
							)
						)
				) `

	// StateSQL is the state of inbox row i at steady time ?1.
	StateSQL = `CASE
		WHEN i.outcome IS NOT NULL THEN i.outcome
		WHEN i.cancelled_branch IS NOT NULL THEN 'cancelled'
		WHEN i.consumed_branch IS NOT NULL THEN 'consumed'
		WHEN i.due_us > ?1 THEN 'waiting'
		WHEN r.id IS NULL
			AND COALESCE(i.node, t.node, (SELECT node FROM meta)) <> (SELECT node FROM meta) THEN 'elsewhere'
		WHEN r.id IS NULL THEN iif(g.hosted, 'pending', 'unhosted')
		WHEN r.status = 'unhosted' THEN 'unhosted'
		WHEN r.claim_input = i.id
			AND (r.status = 'running' AND r.claim_alone IS NOT NULL OR r.status = 'paused') THEN r.status
		ELSE 'pending' END`

	// PendingSQL is true if inbox row i is not consumed, cancelled or ended.
	PendingSQL = "i.consumed_branch IS NULL AND i.cancelled_branch IS NULL AND i.ended_us IS NULL"

	// ReceivedSQL is the steady time at which inbox row i arrived.
	ReceivedSQL = "COALESCE(i.received_us, i.due_us)"

	// WaitingSinceSQL is the steady time since which inbox row i, or an input that it has superseded, has been due.
	WaitingSinceSQL = "i.due_us - COALESCE(i.waited_us, 0)"

	// TimerSQL is true if pending inbox row i is a timer, a delayed input or a tick of a schedule, even if it is due at
	// steady time ?1. A sender can choose the source, but not the creator.
	TimerSQL = "(i.due_us > ?1 OR " + delayedSQL + " OR EXISTS (SELECT 1 FROM schedule WHERE schedule.input = i.id))"

	// DroppableSQL is true if pending inbox row i may be dropped for its age at steady time ?1. Local commands and the
	// results of calls have a creator. The commands of other nodes and cancellations have an ID that no other sender
	// may use.
	DroppableSQL = `(
		NOT ` + TimerSQL + `
		AND i.created_branch IS NULL
		AND substr(i.input_id, 1, 3) <> '` + validate.CommandIDPrefix + `'
	)`
)
