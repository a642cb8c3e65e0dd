package restored

import (
	"context"
	"fmt"
	"slices"

	"postrider/agent"
	"postrider/internal/sqlite"
)

// Values of call.repeat_risk: what the lost history may have done with the call.
const (
	NoRisk      = 0
	RiskSameKey = 1 // the lost history may have performed this very call
	// With RiskOtherKey, the lost history may have performed the same action under another key, so no retry is safe.
	RiskOtherKey = 2
)

// CallRules is what Decide has found out about a step's calls. With the zero value, the step's mark alone decides.
type CallRules struct {
	// repeatsUpTo is the last step whose uncertain calls this step may repeat, or 0.
	repeatsUpTo int64
	// undos has the IDs of the calls that reverse an action of the backup, which the lost history may have reversed
	// too.
	undos          []string
	commandsDevice bool // Step.CommandsDevice
}

// Call is a call that a step is about to store.
type Call struct {
	agent.Call
	Run         int64
	Correlation string
	Mark        int64 // the restore mark of the call's step

	Transactional bool // it acts only on this database
}

// NewCall returns the mark and the risk of a new call. With any risk, it starts as uncertain.
func (r CallRules) NewCall(ctx context.Context, tx *sqlite.Tx, c Call) (mark, risk int64, err error) {
	if r.commandsDevice {
		return 0, NoRisk, nil
	}
	if c.Transactional { // its effect in the lost history is lost too, unlike that of the calls that follow from it
		return c.Mark, NoRisk, nil
	}

	repeats, err := r.repeatsUncertain(ctx, tx, c)
	switch {
	case err != nil:
		return 0, NoRisk, err
	case c.Mark != 0 && !repeats:
		return c.Mark, RiskOtherKey, nil
	case slices.Contains(r.undos, c.ID):
		return 0, RiskOtherKey, nil
	}

	// The result of a repeat is new, but the timers of its chain may still lead to calls of the lost history.
	return 0, NoRisk, nil
}

// Limits of repeatsUncertain.
const (
	// maxUncertain limits the calls of one tool in one chain, if their arguments keep changing.
	maxUncertain = 16
	// maxSearched limits the search to that many of a run's newest calls.
	maxSearched = 1000
)

// repeatsUncertain reports whether a marked step repeats a call that an unattended agent's run has given up since the
// restore, in the same chain of results and timers. That is a retry or the next round of a poll, and is performed.
// Otherwise the chain would stay uncertain for as long as the backup was old.
func (r CallRules) repeatsUncertain(ctx context.Context, tx *sqlite.Tx, c Call) (repeats bool, err error) {
	if c.Mark == 0 || r.repeatsUpTo == 0 {
		return false, nil
	}

	err = tx.Get(ctx, `SELECT count(*) >= ? OR total(args = ?) > 0
		FROM call
		WHERE id IN (SELECT id FROM call INDEXED BY call_step WHERE run = ? ORDER BY step DESC LIMIT ?)
			AND outcome = 'uncertain' AND replay_us > 0 AND undone = 0 AND tool = ? AND correlation = ?
			AND step <= ? AND next_us >= (SELECT restored_us FROM meta WHERE id = 1)`,
		[]any{maxUncertain, []byte(c.Args), c.Run, maxSearched, c.Tool, c.Correlation, r.repeatsUpTo}, &repeats)
	if err != nil {
		return false, fmt.Errorf("look for an earlier call like %s: %w", c.ID, err)
	}
	return repeats, nil
}

// UnfinishedCall returns the new mark and risk of a call that has been due for waitedUS at the time of a restore.
func UnfinishedCall(mark, risk, waitedUS int64) (newMark, newRisk int64) {
	return max(mark, waitedUS, 1), max(risk, RiskSameKey)
}

// MayRetry reports whether its risk allows the automatic retry of an idempotent call. In the lost history the call may
// have failed, and an attended workflow may then have used another key or compensated.
func MayRetry(risk int64, attendedWorkflow bool) bool {
	return risk == NoRisk || risk == RiskSameKey && !attendedWorkflow
}

// StartCall returns the mark of a call that starts. Only an operator's retry removes the risk of a marked call, and it says
// that the lost history did not get this far in the run. So whatever follows from the call is new, and so are the pending
// timers that the run has set since the restore.
func StartCall(ctx context.Context, tx *sqlite.Tx, run, mark, risk int64) (int64, error) {
	if mark == 0 || risk != NoRisk {
		return mark, nil
	}

	_, _, err := tx.Exec(ctx, `UPDATE inbox AS i SET replay_us = NULL
		WHERE run = ? AND source = 'timer' AND replay_us IS NOT NULL
			AND i.consumed_branch IS NULL AND i.cancelled_branch IS NULL AND i.ended_us IS NULL`,
		run)
	if err != nil {
		return 0, fmt.Errorf("remove the restore marks of the timers of run %d: %w", run, err)
	}
	return 0, nil
}
