package replay

import (
	"context"
	"encoding/json"
	"regexp"
	"strings"

	"postrider/agent"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
)

// records is the part of a reply that is stored in the outbox.
type records struct {
	complete bool // otherwise the lists are empty, or have only the commands that are left
	events   []agent.Event
	messages []agent.Message // ExpiresIn says only whether the message expires
	commands []outboxRow

	pause            string
	pauseKnown       bool
	pausedByOperator bool // an operator's pause has taken the place of the agent's
}

// outboxRow is a row of table outbox.
type outboxRow struct {
	step, recordedUS                      int64
	kind                                  record.Kind
	typ, subject, topic                   string
	node, agent, run, inputID, attributes string
	retain, uplink, expires               bool
	data                                  []byte
}

const outboxColumns = `o.step, o.recorded_us, o.kind, o.type, COALESCE(o.subject, ''), COALESCE(o.topic, ''),
	COALESCE(o.to_node, ''), COALESCE(o.to_agent, ''), COALESCE(o.to_run, ''), COALESCE(o.input_id, ''),
	COALESCE(o.attributes, ''), o.retain IS 1, o.uplink IS 1, o.expires_us IS NOT NULL, o.data`

// fields returns the destinations for outboxColumns.
func (o *outboxRow) fields() []any {
	return []any{
		&o.step, &o.recordedUS, &o.kind, &o.typ, &o.subject, &o.topic, &o.node, &o.agent, &o.run,
		&o.inputID, &o.attributes, &o.retain, &o.uplink, &o.expires, &o.data,
	}
}

var outboxQuery = `SELECT ` + outboxColumns + `
	FROM ` + chain.Records.Range("?1", "?2", "?3") + `
	ORDER BY o.lsn`

// readOutbox returns the records (after, upTo] of a branch, back to the first that is deleted.
func readOutbox(ctx context.Context, tx *sqlite.Snapshot, branch, after, upTo int64) ([]outboxRow, error) {
	if upTo <= after {
		return nil, nil
	}

	return sqlite.All(ctx, tx, "list records", outboxQuery, []any{branch, after, upTo}, (*outboxRow).fields)
}

// readRecords reads the step's records, which are among the LSNs (after, upTo], and its pause.
func (s *step) readRecords(ctx context.Context, tx *sqlite.Snapshot, r *run, after, upTo int64) error {
	n := s.request.Number
	b := r.branchOf(n)
	from := max(after, b.forkLSN)
	rows, err := readOutbox(ctx, tx, b.id, from, upTo)
	if err != nil {
		return err
	}

	// The range may begin with the runtime's events about the previous step, which need not exist.
	s.records.complete = int64(len(rows)) == upTo-from || len(rows) > 0 && rows[0].step < n

	// A restore divides a step if retention has deleted its first records; see history.Rekey.
	if after < b.forkLSN && b.openedUS > s.committedUS {
		var divided bool
		err := tx.QueryRowContext(ctx,
			"SELECT EXISTS (SELECT 1 FROM branch WHERE run = ? AND id < ? AND head_step = ? AND gone_lsn > ?)",
			r.id, b.id, n-1, after).Scan(&divided)
		if err != nil {
			return err
		}
		s.records.complete = s.records.complete && !divided
	}

	for _, o := range rows {
		if o.step == n || o.lost() {
			s.records.add(o)
		}
	}
	return s.readPause(ctx, tx, r, upTo)
}

// lost reports whether the row is the placeholder for a record of a salvaged database.
func (o *outboxRow) lost() bool {
	return o.typ == record.TypeRecordDead || o.kind == record.Message && o.topic == ""
}

func (r *records) add(o outboxRow) {
	switch {
	case o.lost():
		r.complete = false
	case o.kind == record.Command:
		r.commands = append(r.commands, o)
	case o.kind == record.Message:
		m := agent.Message{Topic: o.topic, Payload: o.data, Retain: o.retain, Uplink: o.uplink}
		if o.expires {
			m.ExpiresIn = 1
		}
		r.messages = append(r.messages, m)
	case !record.IsReserved(o.typ):
		r.events = append(r.events, agent.Event{Type: o.typ, Subject: o.subject, Data: o.data})
	}
}

// tooManySteps matches the reason with which the node itself pauses a run in a step's transaction.
var tooManySteps = regexp.MustCompile(`^\d+ steps in a row without input$`)

// readPause reads the event with which the step's own transaction paused the run. It follows the step's last LSN.
func (s *step) readPause(ctx context.Context, tx *sqlite.Snapshot, r *run, lsn int64) error {
	n := s.request.Number
	b := r.branchOf(n)
	type candidates struct{ branch, after, upTo int64 }

	// A restore may have moved the event behind the two records that open a later branch.
	places, err := sqlite.All(ctx, tx, "list branches",
		`SELECT id, ?2, min(head_lsn, ?2 + 1) FROM branch WHERE id = ?1
		UNION ALL
		SELECT id, fork_lsn, min(head_lsn, fork_lsn + 3) FROM branch WHERE ?5 AND run = ?3 AND id > ?1 AND fork_step = ?4`,
		[]any{b.id, lsn, r.id, n, n == b.lastStep},
		func(c *candidates) []any { return []any{&c.branch, &c.after, &c.upTo} })
	if err != nil {
		return err
	}

	s.records.pauseKnown = true
	for _, c := range places {
		rows, err := readOutbox(ctx, tx, c.branch, c.after, c.upTo)
		if err != nil {
			return err
		}
		if int64(len(rows)) < c.upTo-c.after {
			s.records.pauseKnown = false
		}

		for _, o := range rows {
			if o.lost() {
				s.records.pauseKnown = false
			}
			if o.typ == record.TypeRunPaused && o.step == n && o.recordedUS == s.committedUS {
				s.records.setPause(o.data)
				return nil
			}
		}
	}
	return nil
}

func (r *records) setPause(event []byte) {
	var data struct {
		Reason string `json:"reason"`
	}
	err := json.Unmarshal(event, &data)

	r.pauseKnown, r.pausedByOperator = err == nil, strings.HasPrefix(data.Reason, "paused by an operator")
	if !tooManySteps.MatchString(data.Reason) {
		r.pause = data.Reason
	}
}
