// Package runstate is the state machine of a run. It alone writes a run's status, wake time, claim, attempts, errors,
// operator's pause and cancellation (TestOnlyRunstateWritesARunsState). schema.sql describes those columns.
//
//	Create ──▶ idle, waiting ◀───────── Commit, Retry ─────────┐
//	              │     ▲                                      │
//	         Wake │     │ Sleep, HandOver                      │
//	              ▼     │              Claim                   │
//	            ┌─────────┐ ───────────────────────────▶ ┌─────────┐ ──┐ Commit,
//	    ┌────── │  ready  │                              │ running │   │ Isolate
//	    │  ┌──▶ └─────────┘ ◀───── Release, Commit ───── └─────────┘ ◀─┘
//	    │  │      ▲     ▲                                  │     │
//	    │  │      │     └─ Resume ── paused ◀─── Pause ────┘     │
//	    │  │      └─────── Resume ── done, failed ◀─── Commit ───┘
//	    │  └───── Rehost ──┐
//	    └─ Unhost ──▶ unhosted
//
// A waiting run counts as ready once its wake time has come. Other events apply to any run that has not ended:
// PauseByOperator pauses it, Cancel and Withdraw make it ready, and ForceCancel and Abandon make it failed. Rewind
// applies to every run.
//
// Each event is a function that works in its caller's transaction, and has its guard in the WHERE clause. An event that
// needs a claim or a status returns history.ErrFenced without it. The functions keep these rules for their callers:
//
//   - Failed attempts and their error belong to one step with one input. They outlast a release, a crash, a restore and
//     a pause. A paused run keeps its error even without that input.
//   - Taking a run from its worker fences the step in flight, and tells the executor to cancel the agent.
//   - A pause emits postrider.run.paused. Its end emits postrider.run.resumed, unless a rewind ends it.
//   - A run that an operator has paused (column hold) takes no step except for a cancellation. Its calls wait during
//     that pause or a cancellation, apart from a device's command to rest (see callorder.SuspendedSQL).
//   - An ended run has no operator's pause and no cancellation, and is counted in table meta.
//   - An ended run has no place under a concurrency limit. After a Commit that ends such a run, the caller calls FreePlace.
//
// Its tests are in packages executor and admin.
package runstate
