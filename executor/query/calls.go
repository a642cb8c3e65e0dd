package query

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"postrider/executor/internal/callorder"
	"postrider/executor/internal/calls"
	"postrider/executor/internal/validate"
	"postrider/internal/sqlite"
)

// The statuses of a call. The last three are final.
const (
	CallPending          = calls.Pending
	CallAwaitingApproval = calls.AwaitingApproval
	CallStarted          = calls.Started
	CallUncertain        = calls.Uncertain
	CallDone             = calls.Done
	CallRejected         = calls.Rejected
	CallCancelled        = calls.Cancelled
)

// CallStatuses lists all statuses of a call.
var CallStatuses = []string{
	CallPending, CallAwaitingApproval, CallStarted, CallUncertain, CallDone, CallRejected, CallCancelled,
}

// CallInfo is a tool call as an operator sees it.
type CallInfo struct {
	Row int64 // position in the order of creation, for CallFilter.After
	// ID identifies the call in operator actions. It is also the idempotency key.
	ID                 string
	Tenant, Run, Agent string
	Branch             string
	Step               int64
	CallID             string // the ID that the agent gave it
	Tool               string
	Args               json.RawMessage // byte for byte
	Status             string
	Outcome            string          // as in the result; "": unfinished, or cancelled by a rewind
	Result             json.RawMessage // byte for byte; nil: none, or not read
	Structured         json.RawMessage // an MCP tool's structured content; nil: none, not read, or no longer stored
	// Error is the tool's error, why the call was not performed, or why it is uncertain or delayed.
	Error    string
	Attempts int64
	Approved bool
	Undone   bool // a rewind has undone its step, so no result is delivered
	// Replayed means that the call may repeat an action from before a restore; see docs/reference/restore.md.
	Replayed    bool
	WaitsFor    string // ID of the run's unfinished call that must finish first; "": none
	Correlation string
	CreatedUS   int64
	UpdatedUS   int64

	Parallel bool
	// Held means that the call cannot start, because an operator has paused its run or is cancelling it.
	Held      bool
	ExpiresUS int64 // by the wall clock; 0: never
	// Stopped is cancelled or expired if the call gets no further attempt unless an operator retries it. Otherwise it
	// is empty.
	Stopped string

	// OriginalName is the text from which the run's name was derived, or empty if there is none.
	OriginalName string

	// Replaceable means that the run is paused because it cannot take the result that an operator has given the call. The
	// call can then be resolved again.
	Replaceable bool
}

// Version identifies the call's attempt and state, for admin.Deciding.ExpectVersion. Its format may change.
func (c *CallInfo) Version() string { return calls.Version(c.Attempts, c.Status, c.UpdatedUS) }

// Finished reports whether the call's status is final.
func (c *CallInfo) Finished() bool { return slices.Contains(CallStatuses[4:], c.Status) }

// CallFilter selects calls. Empty fields match all.
type CallFilter struct {
	Tenant, Run, Tool string
	Statuses          []string
	After             int64 // only calls with a higher Row
	Limit             int   // 0: 100
}

var callColumns = `SELECT
		c.id,
		c.ulid,
		r.tenant,
		r.name,
		r.agent,
		COALESCE(b.ulid, ''),
		c.step,
		c.call_id,
		c.tool,
		c.args,
		c.status,
		c.outcome,
		c.error,
		c.attempts,
		c.approved,
		c.undone,
		c.replay_us > 0,
		iif(
			c.finished OR c.first OR c.status = 'started',
			'',
			COALESCE((
				SELECT b.ulid
				FROM call b
				WHERE b.run = c.run AND b.finished = 0 AND ` + callorder.BlocksSQL + `
				ORDER BY b.id LIMIT 1
			), '')
		),
		c.correlation,
		c.created_us,
		c.updated_us,
		c.parallel IS 1,
		(c.status = 'pending' OR c.status = 'awaiting_approval') AND ` + callorder.SuspendedSQL + `,
		COALESCE(c.expires_us, 0),
		COALESCE(c.stopped, ''),
		COALESCE(r.original_name, ''),
		` + calls.ReplaceableSQL + ", "

const callJoins = " CROSS JOIN run r ON r.id = c.run LEFT JOIN branch b ON b.id = c.branch "

// Calls lists calls in order of creation, without their results. It returns ErrInvalid for an unknown status.
func Calls(ctx context.Context, store *sqlite.Store, f CallFilter) ([]CallInfo, error) {
	unfinished := len(f.Statuses) > 0
	for _, status := range f.Statuses {
		if !slices.Contains(CallStatuses, status) {
			return nil, fmt.Errorf("%w status %q: must be one of %s",
				validate.ErrInvalid, status, strings.Join(CallStatuses, ", "))
		}
		unfinished = unfinished && !(&CallInfo{Status: status}).Finished()
	}

	// The subquery narrows the rows through an index, so that neither case reads all calls of the node.
	var rows string
	const ofRun = "SELECT id FROM run WHERE tenant = ?1 AND name = ?2"
	oneRun := f.Tenant != "" && f.Run != ""
	switch {
	case oneRun && unfinished:
		rows = "c.id IN (SELECT id FROM call WHERE finished = 0 AND run = (" + ofRun + ")) AND "
	case oneRun:
		rows = "c.id IN (SELECT id FROM call WHERE id > ?5 AND run = (" + ofRun + ")) AND "
	case unfinished:
		rows = "c.id IN (SELECT id FROM call WHERE finished = 0) AND "
	}

	if f.Limit <= 0 {
		f.Limit = 100
	}
	return readCalls(ctx, store, callColumns+"NULL FROM call c"+callJoins+"WHERE "+rows+`c.id > ?5
			AND ?1 IN ('', r.tenant)
			AND ?2 IN ('', r.name)
			AND ?3 IN ('', c.tool)
			AND (?4 = '' OR instr(?4, c.status) > 0)
		ORDER BY c.id
		LIMIT ?6`,
		f.Tenant, f.Run, f.Tool, strings.Join(f.Statuses, ","), f.After, f.Limit)
}

// ReplaceableCalls returns a run's call with Replaceable and its result, if the run has one.
func ReplaceableCalls(ctx context.Context, store *sqlite.Store, tenant, run string) ([]CallInfo, error) {
	return readCalls(ctx, store, callColumns+"c.result FROM call c"+callJoins+`WHERE c.ulid = (
			SELECT causation FROM inbox WHERE id = (SELECT claim_input FROM run WHERE tenant = ? AND name = ?)
		) AND `+calls.ReplaceableSQL, tenant, run)
}

// ReadCall reads one call with its result. IDs are unique across tenants, and case does not matter. It returns
// ErrNotFound if there is no such call.
func ReadCall(ctx context.Context, store *sqlite.Store, id string) (CallInfo, error) {
	list, err := readCalls(ctx, store, callColumns+"c.result FROM call c"+callJoins+"WHERE c.ulid = ?",
		calls.NormalizeID(id))
	if err != nil {
		return CallInfo{}, err
	}
	if len(list) == 0 {
		return CallInfo{}, calls.NotFound(id)
	}

	c := list[0]
	if c.Status == CallDone {
		c.Structured, err = readStructured(ctx, store, c.Row)
	}
	return c, err
}

// readStructured reads the structured content from the input that carries a call's result.
func readStructured(ctx context.Context, store *sqlite.Store, row int64) (json.RawMessage, error) {
	var result struct{ Structured json.RawMessage }
	err := sqlite.EachRow(ctx, store, "read the result of a call", `SELECT i.data
		FROM call c
		CROSS JOIN inbox i ON i.created_branch = c.branch AND i.created_step = c.step
		WHERE c.id = ? AND i.input_id = ? || c.ulid
		LIMIT 1`,
		[]any{row, calls.ResultIDPrefix},
		func(rows *sql.Rows) error {
			var data []byte
			if err := rows.Scan(&data); err != nil {
				return err
			}
			return json.Unmarshal(data, &result)
		})
	return result.Structured, err
}

func readCalls(ctx context.Context, store *sqlite.Store, query string, args ...any) (list []CallInfo, err error) {
	err = sqlite.EachRow(ctx, store, "list calls", query, args, func(rows *sql.Rows) error {
		var c CallInfo
		err := rows.Scan(&c.Row, &c.ID, &c.Tenant, &c.Run, &c.Agent, &c.Branch, &c.Step, &c.CallID, &c.Tool,
			(*[]byte)(&c.Args), &c.Status, &c.Outcome, &c.Error, &c.Attempts, &c.Approved, &c.Undone, &c.Replayed,
			&c.WaitsFor, &c.Correlation, &c.CreatedUS, &c.UpdatedUS, &c.Parallel, &c.Held, &c.ExpiresUS, &c.Stopped,
			&c.OriginalName, &c.Replaceable, (*[]byte)(&c.Result))
		if c.ExpiresUS != 0 {
			if c.Status == CallUncertain && c.ExpiresUS <= store.SteadyUS() {
				c.Stopped = cmp.Or(c.Stopped, "expired")
			}
			c.ExpiresUS = store.Wall(c.ExpiresUS)
		}
		list = append(list, c)
		return err
	})
	return list, err
}

// CallsOfStep lists the calls that one step of any branch has requested, in order and without their results.
func CallsOfStep(ctx context.Context, store *sqlite.Store, branch string, step int64) ([]CallInfo, error) {
	return readCalls(ctx, store, callColumns+"NULL FROM call c"+callJoins+
		"WHERE c.run = (SELECT run FROM branch WHERE ulid = ?1) AND c.step = ?2 AND b.ulid = ?1 ORDER BY c.id",
		branch, step)
}
