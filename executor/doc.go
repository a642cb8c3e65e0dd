// Package executor schedules runs, invokes their agents and commits each step. The new state, the consumed input, the
// outbox records, follow-up inputs and the claim on the next step are committed in one transaction, or not at all.
// Different runs step concurrently; the steps of one run are strictly ordered. The executor never calls a broker or
// waits for one.
//
// This package is no API, and may change in any release; docs/embedding.md lists the packages that are.
//
// # Read first
//
//	Executor.commitStep  commit.go    the transaction of a step
//	Executor.step        worker.go    invokes the agent for a claimed step, and commits the result
//	Executor.claimStep   claim.go     claims a run's next step; the commit checks that claim
//	Executor.Run         executor.go  the scheduler's loop
//
// # Related packages
//
// Most programs use package node instead, which wires an executor to a relay. Package query reads runs and inputs, and
// package admin has the operator actions. Every change of a run's status goes through package internal/runstate.
//
// # How a step starts
//
// A step starts in one of five ways. Each must respect fences, crashes and shutdown, so do not add a sixth:
//
//	1 scheduled       schedule ──────────▶ claimStep ──▶ COMMIT ──┐
//	2 isolated retry  scheduleIsolated ──▶ claimStep ──▶ COMMIT ──┤
//	3 early claim     WriteAndClaim ─────▶ claimStep ──▶ COMMIT ──┼──▶ compute ──▶ commitStep
//	4 next step       commitStep ────────▶ claimNext ──▶ COMMIT ──┤
//	5 assumed claim   speculateOn, assumeNext ────────────────────┘
//
// The scheduler finds every ready run (1), and after a crash it first retries the interrupted steps one at a time (2).
// The other ways only save commits. A claim can share the transaction of its input (3) or of the previous step (4). A
// step without side effects can be computed before its claim is made (5): for an input that is about to be stored, or
// after the uncommitted step of a pure run. The result counts only if its commit then makes the same claim.
//
// # Files
//
// A step passes through these files in order:
//
//	schedule.go  finds ready runs and starts a worker for each
//	claim.go     claims the run's next step and picks its input
//	skip.go      passes over stale inputs
//	worker.go    takes the run's steps, and writes their results
//	attempt.go   invokes the agent
//	effects.go   validates what the agent returned
//	commands.go  validates its commands, and gives them their targets and IDs
//	calls.go     validates and stores its tool calls, which package runner then performs
//	commit.go    commits the step
//
// These files handle failures:
//
//	classify.go          decides whether a failed attempt is retried, pauses the run or drops the input
//	failure.go           records the failed attempt
//	failure_detail.go    extracts its traceback
//	unattended.go        limits the retries of unattended agents, and reports their failures
//	reported_failure.go  counts the failures that an SDK reports in events
//	pending_failure.go   stores what a workflow waits for, and announces its pending failures
//	outage.go            makes the runs of an unavailable agent wait
//	timeouts.go          keeps messages that time out from delaying a timer
//	stall.go             limits the steps that may time out
//	recovery.go          finds the step that has caused a crash
//	isolation.go         schedules the retries for that
//	restore.go           forks runs after a restore, and asks package restored which steps may repeat the lost history
//	restore_devices.go   ends the holds of a backup, and withdraws its commands for devices
//	damage.go            stops a run if the database is damaged
//	reserve.go           chooses the runs that may use the last disk space
//
// These files save commits:
//
//	early_claim.go         claims a run in the transaction that stores its input
//	speculation.go         computes the step for that input first
//	speculation_assume.go  assumes the claim of that step
//	speculation_commit.go  makes the real claim, and commits the step with its input
//	state_cache.go         keeps the states for those steps
//	call_reservation.go    lets a step's commit start its calls
//	lookahead.go           computes the next steps of a pure run
//	group.go               commits several of them at once
//
// The other files support them:
//
//	executor.go     Options, New, the scheduler loop and the health checks
//	input.go        Submit, Receive and the limits on inputs
//	transaction.go  an app's transaction, with its inputs and records
//	workflow_run.go a program's signals and cancellations, which need a run that has a start
//	progress.go     tells those who watch a workflow's run about its steps
//	register.go     stores the agents, routes and limits at startup
//	start.go        starts and removes workers
//	pool.go         limits the workers of each agent
//	traits.go       combines the traits of an agent with the options
//	trace.go        decides which trace a step belongs to
//	concurrency.go  makes the runs of a workflow with a concurrency limit wait for a place
//	cancel.go       the step that an operator requests to cancel a run, even if its workflow is gone
//	device_start.go makes the stopped runs of declared devices work again, with the devices paused
//	drain.go        lets holds end while a node that stops waits for its calls
//	deferral.go     lets a run take inputs while its step without input waits for the agent
//	clock.go        reschedules timers when the wall clock is set
//	downtime.go     makes a run's first input after downtime wait for those that belong before it
//	maintenance.go  schedules, routing and retention
//	loops.go        warns of a run that keeps commanding itself
//	unsent.go       reports the messages and commands that expire unsent
//	leftover.go     logs the inputs that ended runs have left pending
//	dryrun.go       takes a step without committing it
//	replay.go       sends recorded steps to new code
//	metrics.go      the Prometheus metrics
package executor
