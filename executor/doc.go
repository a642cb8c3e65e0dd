// Package executor schedules runs, invokes their agents and commits each step. The new state, the consumed input, the
// outbox records, follow-up inputs and the claim on the next step are committed in one transaction, or not at all.
// Different runs step concurrently; the steps of one run are strictly ordered. The executor never calls a broker or
// waits for one.
//
// Most programs use package node instead, which wires an executor to a relay. Package query reads runs and inputs, and
// package admin has the operator actions.
//
// A step passes through these files in order:
//
//	schedule.go  finds ready runs and starts a worker for each
//	claim.go     claims the run's next step and picks its input
//	worker.go    invokes the agent
//	effects.go   validates what the agent returned
//	commit.go    commits the step; or failure.go records a failed attempt
//	calls.go     validates and stores its tool calls, which package runner then performs
//	damage.go    stops the run if the database is damaged
package executor
