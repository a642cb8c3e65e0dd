package query

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"

	"postrider/executor/internal/inbox"
	"postrider/executor/internal/validate"
	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
)

// The states of an input. Those up to InputElsewhere are live: the input has not ended.
const (
	InputWaiting   = "waiting"   // not due yet, or a command that waits for an earlier one
	InputPending   = "pending"   // due; waits for its run
	InputRunning   = "running"   // its step is in flight
	InputPaused    = "paused"    // its run is paused at it
	InputUnhosted  = "unhosted"  // due, but its agent is not hosted here
	InputElsewhere = "elsewhere" // due, and belongs to another node: will be handed over
	InputConsumed  = "consumed"
	InputCancelled = "cancelled" // cancelled by the agent that sent it
	InputDead      = "dead"
	InputHanded    = inbox.HandedOver
	InputDropped   = "dropped" // dropped by an operator
)

// InputStates lists all states of an input, live states first.
var InputStates = []string{
	InputWaiting, InputPending, InputRunning, InputPaused, InputUnhosted, InputElsewhere,
	InputConsumed, InputCancelled, InputDead, InputHanded, InputDropped,
}

// LiveStates is the number of live states at the start of InputStates.
const LiveStates = 6

// InputInfo is an input as an operator sees it.
type InputInfo struct {
	Row                int64 // inbox.id: in order of arrival, unique in this database
	Tenant, Run, Agent string
	// Node is an explicit @node, or the destination of an input that is elsewhere or handed over.
	Node                     string
	ID, Type, Source         string
	State                    string // one of InputStates
	ArrivedUS                int64
	DueUS, NextUS, ExpiresUS int64 // wall clock; 0: none
	Attempts, Hops           int64
	LastError                string
	// ErrorDetail is the traceback or stderr that belongs to LastError.
	ErrorDetail string
	// Reason is why the input ended, or what blocks a live input other than its position in the queue.
	Reason                        string
	Branch                        string // the branch on which the input was consumed or cancelled
	Step                          int64
	EndedUS                       int64 // 0 if the input is live, consumed or cancelled
	Correlation, Causation, Trace string
	Data                          []byte // as received; nil unless requested
	// Attributes is a JSON object with a CloudEvent's subject, time and extensions, or a command's from and reply_to. It
	// is "" unless the data is requested.
	Attributes string
	RunStatus  string // run.status; "": there is no such run here
	// RunPending and RunOldestDueUS are Pending and OldestDueUS of RunInfo. ReadInput and FindInput set them if the run
	// is paused.
	RunPending, RunOldestDueUS int64

	// OriginalName is the text from which the run's name was derived, or empty if there is none.
	OriginalName string

	steadyDueUS int64
}

// InputPosition is a place in the order of Inputs. Unlike a Row, it stays valid after its input has been deleted.
type InputPosition struct{ SteadyDueUS, Row int64 }

// Position returns the value of InputFilter.From that continues a list after this input.
func (in *InputInfo) Position() InputPosition { return InputPosition{in.steadyDueUS, in.Row} }

// inputQuery selects the fields of InputInfo. ?1 is steady time, and ?2 requests the data. Callers append a WHERE
// clause on i.
const inputQuery = `SELECT
		i.id,
		i.tenant,
		i.run_name,
		i.agent,
		COALESCE(i.node, t.node, ''),
		i.input_id,
		i.type,
		i.source,
		` + inbox.StateSQL + `,
		i.arrived_us,
		i.due_us,
		COALESCE(i.next_us, 0),
		COALESCE(i.expires_us, 0),
		iif(r.claim_input = i.id, max(r.attempts, i.attempts), i.attempts),
		i.hops,
		COALESCE(i.last_error, ''),
		COALESCE(
			i.reason,
			(
				SELECT 'waits for an earlier command from run ' || c.from_run || ' of node ' || c.node
				FROM waiting_command c
				WHERE c.input = i.id
			),
			''
		),
		COALESCE(b.ulid, ''),
		COALESCE(i.consumed_step, i.cancelled_step, 0),
		COALESCE(i.ended_us, 0),
		COALESCE(i.correlation, ''),
		COALESCE(i.causation, ''),
		COALESCE(i.trace, ''),
		iif(?2, i.data, NULL),
		COALESCE(r.status, ''),
		COALESCE(r.claim_input, 0),
		iif(t.best_effort, COALESCE(l.last_error, ''), ''),
		iif(t.best_effort, COALESCE(l.next_us, 0), 0),
		COALESCE(iif(?2, i.attributes, NULL), ''),
		COALESCE(iif(r.claim_input = i.id, r.error_detail, i.error_detail), ''),
		COALESCE(r.original_name, i.original_name, '')
	FROM inbox i
	LEFT JOIN branch b ON b.id = COALESCE(i.consumed_branch, i.cancelled_branch)
	LEFT JOIN relay_lease l ON l.id = 1` + inbox.StateJoinsSQL

// readInputs returns the results of an inputQuery.
func readInputs(
	ctx context.Context, store *sqlite.Store, from sqlite.Querier, query string, args ...any,
) (list []InputInfo, err error) {
	now := store.Wall(store.SteadyUS())
	err = sqlite.EachRow(ctx, from, "", query, args, func(rows *sql.Rows) error {
		var in InputInfo
		var inFlight, reconnectUS int64
		var relayError string // for a best-effort route, why the relay is disconnected; it retries at reconnectUS
		err := rows.Scan(&in.Row, &in.Tenant, &in.Run, &in.Agent, &in.Node, &in.ID, &in.Type, &in.Source, &in.State,
			&in.ArrivedUS, &in.DueUS, &in.NextUS, &in.ExpiresUS, &in.Attempts, &in.Hops, &in.LastError, &in.Reason,
			&in.Branch, &in.Step, &in.EndedUS, &in.Correlation, &in.Causation, &in.Trace, &in.Data,
			&in.RunStatus, &inFlight, &relayError, &reconnectUS, &in.Attributes, &in.ErrorDetail, &in.OriginalName)
		if err != nil {
			return err
		}

		in.steadyDueUS = in.DueUS
		for _, us := range []*int64{&in.DueUS, &in.NextUS, &in.ExpiresUS} {
			*us = wallOrZero(store, *us)
		}
		if in.steadyDueUS == inbox.NeverDue { // only its predecessor delays it
			in.DueUS = in.ArrivedUS
		}
		if in.State == InputElsewhere && relayError != "" {
			in.NextUS = max(in.NextUS, reconnectUS)
		}
		if in.NextUS <= now { // the retry time has passed, so it no longer delays the input
			in.NextUS = 0
		}

		switch {
		case in.Reason == "":
			in.Reason = in.waitsFor(inFlight, relayError)
		case in.State == InputHanded && in.Node == "":
			in.Node = strings.TrimPrefix(in.Reason, inbox.HandOverPrefix)
		}
		list = append(list, in)
		return nil
	})
	return list, err
}

// waitsFor describes what blocks a live input. It returns "" if the input is only queued.
func (in *InputInfo) waitsFor(inFlight int64, relayError string) string {
	if in.RunOver() {
		return "its run is " + in.RunStatus
	}

	switch in.State {
	case InputPending:
		switch {
		case in.RunStatus == "paused" && inFlight != 0:
			return fmt.Sprintf("its run is paused at input %d", inFlight)
		case in.RunStatus == "paused":
			return "its run is paused"
		}
	case InputUnhosted:
		return "agent " + in.Agent + " is not hosted here"
	case InputElsewhere:
		if relayError != "" {
			return "routed to node " + in.Node + ", but the relay is disconnected: " + relayError
		}
		return "routed to node " + in.Node
	}

	return ""
}

// RunOver reports whether the input is live but its run is done or failed. The run must be reopened to consume it.
func (in *InputInfo) RunOver() bool {
	return slices.Contains(InputStates[:LiveStates], in.State) && (in.RunStatus == "done" || in.RunStatus == "failed")
}

// InputFilter chooses what Inputs lists. The zero value of a field does not filter, but States and Limit must be set.
type InputFilter struct {
	Tenant, Run, Agent string
	States             []string // values from InputStates
	After              int64    // only inputs that sort after the one with this Row
	Limit              int
	Data               bool // include the data

	From InputPosition // only inputs that sort after this position; ignored if After is set
}

func (f InputFilter) validate() error {
	switch {
	case f.Limit < 0:
		return fmt.Errorf("%w limit: %d is negative", validate.ErrInvalid, f.Limit)
	case !slices.ContainsFunc(f.States, func(s string) bool { return slices.Contains(InputStates, s) }):
		return fmt.Errorf("%w states: %v include none of %v", validate.ErrInvalid, f.States, InputStates)
	case slices.Contains(f.States, InputConsumed) && f.Run == "":
		return fmt.Errorf("%w states: listing consumed inputs requires a run", validate.ErrInvalid)
	}
	return nil
}

// Inputs lists at most f.Limit inputs, ordered by due time and then by arrival, and reports whether there are more.
// Consumed inputs are read only if f.States includes them, which requires f.Run. Errors: ErrInvalid, ErrNotFound
// (f.After is not an input).
func Inputs(ctx context.Context, store *sqlite.Store, f InputFilter) (list []InputInfo, more bool, err error) {
	if err := f.validate(); err != nil {
		return nil, false, err
	}

	tx, err := store.Reader().BeginTx(ctx, nil)
	if err != nil {
		return nil, false, fmt.Errorf("list inputs: %w", err)
	}
	defer tx.Rollback()

	if f.After != 0 {
		f.From.Row = f.After
		err := tx.QueryRowContext(ctx, "SELECT due_us FROM inbox WHERE id = ?", f.After).Scan(&f.From.SteadyDueUS)
		if errors.Is(err, sql.ErrNoRows) {
			return nil, false, fmt.Errorf("%w: there is no input %d", validate.ErrNotFound, f.After)
		}
		if err != nil {
			return nil, false, fmt.Errorf("list inputs: %w", err)
		}
	}

	// Choose the page by small columns, so that data is read only for the rows returned.
	chosen, args := f.query()
	list, err = readInputs(ctx, store, tx, inputQuery+"WHERE i.id IN ("+chosen+") ORDER BY i.due_us, i.id",
		append([]any{
			store.SteadyUS(), f.Data, f.Tenant, f.Run, f.Agent, f.From.SteadyDueUS, f.From.Row, f.Limit + 1,
		}, args...)...)
	if err != nil {
		return nil, false, fmt.Errorf("list inputs: %w", err)
	}

	more = len(list) > f.Limit
	if more {
		list = list[:f.Limit]
	}

	return list, more, nil
}

// query selects the row IDs of one page. Parameters: ?1 steady time, ?3 tenant, ?4 run, ?5 agent, ?6 and ?7 the due
// time and row that precede the page, ?8 the limit, and the states from ?9. Partial indexes keep it from reading inputs
// in unrelated states.
func (f InputFilter) query() (query string, states []any) {
	placeholders := make([]string, len(f.States))
	for i, s := range f.States {
		placeholders[i] = fmt.Sprint("?", 9+i)
		states = append(states, s)
	}

	return `SELECT i.id
		FROM (` + strings.Join(f.candidateQueries(), " UNION ") + `) x
		JOIN inbox i ON i.id = x.id` + inbox.StateJoinsSQL + `
		WHERE (?3 = '' OR i.tenant = ?3)
			AND (?5 = '' OR i.agent = ?5)
			AND (i.due_us, i.id) > (?6, ?7)
			AND ` + inbox.StateSQL + ` IN (` + strings.Join(placeholders, ", ") + `)
		ORDER BY i.due_us, i.id
		LIMIT ?8`,
		states
}

// candidateQueries returns queries that together select the row IDs of all inputs that can be in one of f.States. Their
// parameters are those of query.
func (f InputFilter) candidateQueries() []string {
	wants := func(some ...string) bool {
		return slices.ContainsFunc(some, func(s string) bool { return slices.Contains(f.States, s) })
	}
	runs, tenant := "(SELECT id FROM run WHERE name = ?4)", ""
	if f.Tenant != "" {
		runs, tenant = "(SELECT id FROM run WHERE tenant = ?3 AND name = ?4)", " AND i.tenant = ?3"
	}

	var from []string
	add := func(index, where string) {
		if f.Run == "" {
			from = append(from, "SELECT i.id FROM main.inbox i INDEXED BY "+index+" WHERE "+where)
			return
		}
		from = append(from, "SELECT i.id FROM main.inbox i INDEXED BY "+index+" WHERE "+where+" AND i.run IN "+runs)
	}
	addUnassigned := func(index, where string) { // these inputs have only the name of a run
		if f.Run != "" {
			from = append(from, `SELECT i.id
				FROM main.inbox i INDEXED BY `+index+`
				WHERE `+where+` AND i.run IS NULL AND i.run_name = ?4`+tenant)
		}
	}

	if wants(InputStates[:LiveStates]...) {
		add("inbox_pending", inbox.PendingSQL)
		addUnassigned("inbox_stray", inbox.PendingSQL)
	}

	ended := slices.DeleteFunc([]string{InputDead, InputHanded, InputDropped}, func(s string) bool {
		return !slices.Contains(f.States, s)
	})
	if i := slices.Index(ended, InputDead); i >= 0 && f.Run == "" {
		ended = slices.Delete(ended, i, i+1)
		add("inbox_dead", "i.outcome = 'dead'"+tenant)
	}
	if len(ended) > 0 {
		outcomes := "i.outcome IN ('" + strings.Join(ended, "', '") + "')"
		add("inbox_ended", outcomes)
		addUnassigned("inbox_ended", outcomes)
	}

	if wants(InputCancelled) {
		add("inbox_cancelled", "i.cancelled_branch IS NOT NULL")
		addUnassigned("inbox_cancelled", "i.cancelled_branch IS NOT NULL")
	}

	if wants(InputConsumed) {
		from = append(from, `SELECT DISTINCT i.id
			FROM branch b
			CROSS JOIN inbox i ON i.id IN (SELECT c.input FROM `+chain.Steps.Range("b.id", "b.fork_step", "b.head_step")+`)
			WHERE b.run IN `+runs)
	}

	return from
}

// ReadInput returns the input with the given Row, including its data, or ErrNotFound.
func ReadInput(ctx context.Context, store *sqlite.Store, row int64) (InputInfo, error) {
	return readInput(ctx, store, row, true)
}

// ReadInputState is ReadInput without the data and the attributes, for callers that poll.
func ReadInputState(ctx context.Context, store *sqlite.Store, row int64) (InputInfo, error) {
	return readInput(ctx, store, row, false)
}

func readInput(ctx context.Context, store *sqlite.Store, row int64, withData bool) (InputInfo, error) {
	list, err := readInputs(ctx, store, store.Reader(), inputQuery+"WHERE i.id = ?3", store.SteadyUS(), withData, row)
	if err != nil {
		return InputInfo{}, fmt.Errorf("read input %d: %w", row, err)
	}
	if len(list) == 0 {
		return InputInfo{}, fmt.Errorf("%w: there is no input %d", validate.ErrNotFound, row)
	}

	in := list[0]
	if in.RunStatus == "paused" {
		in.RunPending, in.RunOldestDueUS, err = ReadQueue(ctx, store, in.Tenant, in.Run)
	}
	return in, err
}

// WaitingCommands lists the oldest commands from other nodes that wait for an earlier command, up to limit.
func WaitingCommands(ctx context.Context, store *sqlite.Store, limit int) (list []InputInfo, err error) {
	list, err = readInputs(ctx, store, store.Reader(),
		inputQuery+"WHERE i.run IS NULL AND i.due_us = ?3 AND "+inbox.PendingSQL+" ORDER BY i.id LIMIT ?4",
		store.SteadyUS(), false, int64(inbox.NeverDue), limit)
	if err != nil {
		return nil, fmt.Errorf("list waiting commands: %w", err)
	}
	return list, nil
}
