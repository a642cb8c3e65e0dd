package replay

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/base64"
	"slices"
	"strings"
	"unicode/utf8"

	"postrider/agent"
	"postrider/internal/rawjson"
	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// comparison compares one reply with a recorded step. Both sides of an effect are written as in the agent protocol,
// without the fields that have their default.
type comparison struct {
	store *sqlite.Store
	node  *nodeFacts
	run   *run
	step  *step

	failed  *failure
	changes []change
	gaps    []Reason
}

func (c *comparison) gap(reason Reason) {
	if !slices.Contains(c.gaps, reason) {
		c.gaps = append(c.gaps, reason)
	}
}

func (c *comparison) diff(at path, recorded, replayed []byte) {
	c.changes = append(c.changes, diff(at, recorded, replayed)...)
}

// compare takes effects from Executor.Resolve.
func (c *comparison) compare(ctx context.Context, e agent.Effects) error {
	s := c.step
	if e.State == nil {
		e.State = s.request.State
	}
	c.diff(root("state"), s.state, e.State)
	c.diff(root("next"), quote(string(s.next)), quote(string(e.Next)))

	c.compareRecords(e)
	c.compareCalls(e.Calls)
	c.compareCancel(e.Cancel)
	withdraws := e.Withdraw != "" || len(e.CancelUnapproved)+len(e.CancelUnstarted) > 0
	if withdraws { // the node does not store which field has cancelled a call
		c.gap(NoCancel)
	} else {
		c.compareCancelCalls(e.CancelCalls)
	}

	if e.Cancellable && !c.run.cancellable {
		c.diff(root("cancellable"), []byte("false"), []byte("true"))
	}
	c.run.declared = c.run.declared || e.Cancellable
	return c.compareCommands(ctx, e)
}

func (c *comparison) compareRecords(e agent.Effects) {
	stored := &c.step.records
	if !stored.pauseKnown {
		c.gap(NoRecords)
	} else if !stored.pausedByOperator { // otherwise the agent's pause has no effect
		c.diff(root("pause"), quote(stored.pause), quote(strings.ToValidUTF8(record.Truncate(e.Pause, 1024), "\uFFFD")))
	}

	if !stored.complete {
		c.gap(NoRecords)
		return
	}

	compareLists(c, "events", stored.events, e.Events, eventJSON)
	compareLists(c, "messages", stored.messages, e.Messages, messageJSON)
	if slices.ContainsFunc(e.Messages, func(m agent.Message) bool { return m.ExpiresIn > 0 }) {
		c.gap(NoExpiry)
	}
}

// compareLists compares two lists of effects by position.
func compareLists[T any](c *comparison, field string, recorded, replayed []T, encode func(T) []byte) {
	for i := range max(len(recorded), len(replayed)) {
		var a, b []byte
		if i < len(recorded) {
			a = encode(recorded[i])
		}
		if i < len(replayed) {
			b = encode(replayed[i])
		}
		c.diff(root(field).index(i), a, b)
	}
}

func eventJSON(e agent.Event) []byte {
	b := rawjson.AppendField(nil, `{"type":`, e.Type)
	b = rawjson.AppendOptional(b, `,"subject":`, e.Subject)
	return append(appendData(b, `,"data":`, e.Data), '}')
}

func messageJSON(m agent.Message) []byte {
	b := rawjson.AppendField(nil, `{"topic":`, m.Topic)
	switch {
	case !utf8.Valid(m.Payload):
		b = rawjson.AppendField(b, `,"base64":`, base64.StdEncoding.EncodeToString(m.Payload))
	case rawjson.Valid(m.Payload):
		b = appendData(b, `,"data":`, m.Payload)
	default:
		b = rawjson.AppendField(b, `,"text":`, string(m.Payload))
	}

	b = appendFlag(b, `,"retain":`, m.Retain)
	b = appendFlag(b, `,"uplink":`, m.Uplink)
	return append(appendFlag(b, `,"expires":`, m.ExpiresIn > 0), '}')
}

// call is a row of table call. ExpiresIn says only whether it expires.
type call struct {
	agent.Call
	finished                bool
	outcome, stopped        string
	reportedStep, updatedUS int64

	retried bool // the node may have stored the end of its retries as the expiry
}

func (s *step) readCalls(ctx context.Context, tx *sqlite.Snapshot, r *run) error {
	n := s.request.Number
	return sqlite.EachRow(ctx, tx, "list calls", `SELECT
			call_id, tool, args, parallel IS 1, expires_us IS NOT NULL, finished, outcome, COALESCE(stopped, ''),
			reported_step, updated_us, attempts > finished OR failures > 0 OR repeat_risk <> 0
		FROM call
		WHERE run = ? AND step = ? AND branch = ?
		ORDER BY id`,
		[]any{r.id, n, r.branchOf(n).id},
		func(rows *sql.Rows) error {
			var c call
			err := rows.Scan(&c.ID, &c.Tool, (*[]byte)(&c.Args), &c.Parallel, &c.ExpiresIn, &c.finished, &c.outcome,
				&c.stopped, &c.reportedStep, &c.updatedUS, &c.retried)
			s.calls = append(s.calls, c)
			return err
		})
}

func (c *comparison) compareCalls(replayed []agent.Call) {
	recorded := make([]agent.Call, len(c.step.calls))
	for i := range recorded {
		recorded[i] = c.step.calls[i].Call
	}

	for i, call := range replayed {
		if call.ExpiresIn != 0 {
			c.gap(NoExpiry)
		}
		if i >= len(recorded) {
			continue
		}

		mayBeCleared := call.ExpiresIn != 0 && c.node.retriedUS >= c.step.committedUS
		mayBeAdded := call.ExpiresIn == 0 && c.step.calls[i].retried
		if mayBeCleared || mayBeAdded {
			recorded[i].ExpiresIn = call.ExpiresIn
		}
	}
	compareLists(c, "calls", recorded, replayed, callJSON)
}

func callJSON(c agent.Call) []byte {
	b := rawjson.AppendField(nil, `{"id":`, c.ID)
	b = rawjson.AppendField(b, `,"tool":`, c.Tool)
	b = appendData(b, `,"args":`, c.Args)
	b = appendFlag(b, `,"parallel":`, c.Parallel)
	return append(appendFlag(b, `,"expires":`, c.ExpiresIn > 0), '}')
}

// quote returns a text as JSON. An empty text is absent.
func quote(text string) []byte { return rawjson.AppendOptional(nil, "", text) }

func appendData(b []byte, name string, data []byte) []byte {
	return append(append(b, name...), cmp.Or(string(data), "null")...)
}

func appendFlag(b []byte, name string, set bool) []byte {
	if !set {
		return b
	}
	return rawjson.AppendBool(b, name, true)
}
