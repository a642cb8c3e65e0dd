package replay

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"postrider/agent"
	"postrider/internal/rawjson"
	"postrider/internal/record"
	"postrider/internal/record/journal"
	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
)

const (
	shownArguments = 5   // changes that the explanation of a mismatch lists
	shownWidth     = 200 // bytes of a value or a path

	askPrefix = "ask:" // followed by the ID of the operation, it is the ID of a workflow's question
	typeNotes = `args["postrider/types"]`
)

// ExplainMismatch says which arguments of an operation have changed, for the detail of a step's error. state is the
// journal that the step has replayed. The result is "" if the error has no such explanation.
//
// The journal has only checksums, so the recorded values come from the step's calls, commands and messages. The text
// has users' values: never log or publish it.
func ExplainMismatch(ctx context.Context, store *sqlite.Store, runID int64, state []byte, stepErr error) string {
	return explainMismatch(ctx, store, runID, state, stepErr, false)
}

// explaining makes the checks of a run fail with the explanation of a mismatch as their detail.
func (p *replayer) explaining(runID int64, ask agent.Func) agent.Func {
	return func(ctx context.Context, s agent.Step) (agent.Effects, error) {
		e, err := ask(ctx, s)
		if said, ok := errors.AsType[*agent.Error](err); ok {
			said.Detail = cmp.Or(explainMismatch(ctx, p.store, runID, s.State, err, true), said.Detail)
		}
		return e, err
	}
}

// explainMismatch shows the arguments of a function only forReplay, whose output the node does not store.
func explainMismatch(
	ctx context.Context, store *sqlite.Store, runID int64, state []byte, stepErr error, forReplay bool,
) string {
	said, ok := errors.AsType[*agent.Error](stepErr)
	if !ok || said.Mismatch == nil {
		return ""
	}

	m := said.Mismatch
	j, _ := journal.Parse(state)
	op, position, total := j.Counterpart(m.ID, m.Operation)
	if op == nil {
		return ""
	}

	subject := fmt.Sprintf("The arguments of %s in step %d have changed",
		record.Shorten(strings.TrimSpace(op.Kind+" "+op.Name), shownWidth), op.Started.Step)
	switch {
	case len(m.Effect) == 0:
		return subject + ". The new ones are too large to show."
	case op.Kind == "run" && !forReplay:
		return subject + ". Those of a function are never stored; postrider replay shows the new ones."
	case op.Kind == "run":
		return subject + ". Those of a function are never stored." + newValue(m.Effect)
	}

	var now effectFields
	if json.Unmarshal(m.Effect, &now) != nil {
		return ""
	}
	if text := now.Text; text != nil && strings.HasPrefix(*text, "{") && rawjson.Valid([]byte(*text)) {
		now.Data = []byte(*text) // so that the change is found within it
		now.Text = nil
	}

	recorded, err := readEffect(ctx, store, runID, op, position, total)
	switch {
	case err != nil:
		return subject + ". The recorded ones cannot be read: " + err.Error() + newValue(now.arguments(op.Kind))
	case recorded == nil:
		return subject + ". The recorded ones are no longer stored." + newValue(now.arguments(op.Kind))
	case op.Kind == "publish" && len(recorded.payload) == 0: // retention leaves such a record
		return subject + ". The recorded payload was empty, or is no longer stored." + newValue(now.arguments(op.Kind))
	}

	recorded.writeLike(&now)
	return subject + listChanges(diff(path{}, recorded.arguments(op.Kind), now.arguments(op.Kind)))
}

// effectFields has the fields of a call, a command or a message that a checksum covers.
type effectFields struct {
	Args, Data   json.RawMessage
	Run          string
	Text, Base64 *string

	payload []byte // of a recorded message
}

// writeLike gives a recorded effect the notation of a new one, so that only the content can differ.
func (e *effectFields) writeLike(now *effectFields) {
	if e.Run != "" && e.Run == record.RunName(now.Run) {
		e.Run = now.Run
	}

	switch {
	case e.payload == nil:
	case now.Base64 != nil || !utf8.Valid(e.payload):
		e.Base64 = new(base64.StdEncoding.EncodeToString(e.payload))
	case now.Text != nil || !rawjson.Valid(e.payload):
		e.Text = new(string(e.payload))
	default:
		e.Data = e.payload
	}
}

// arguments returns the fields as a JSON object.
func (e *effectFields) arguments(kind string) []byte {
	var b []byte
	switch {
	case kind == "call":
		b = appendData(nil, `{"args":`, e.Args)
	case kind != "publish":
		b = appendData(rawjson.AppendField(nil, `{"run":`, e.Run), `,"data":`, e.Data)
	case e.Base64 != nil:
		b = rawjson.AppendField(nil, `{"base64":`, *e.Base64)
	case e.Text != nil:
		b = rawjson.AppendField(nil, `{"payload":`, *e.Text)
	default:
		b = appendData(nil, `{"payload":`, e.Data)
	}
	return append(b, '}')
}

// readEffect returns the stored effect of an operation, or nil. Messages and commands have no ID, so they are found by
// their position, and only while none of their total is deleted.
func readEffect(
	ctx context.Context, store *sqlite.Store, runID int64, op *journal.Operation, position, total int,
) (*effectFields, error) {
	s, err := readEffects(ctx, store, runID, op.Started.Step)
	if err != nil {
		return nil, err
	}

	var alike []*effectFields
	for _, c := range s.calls {
		if op.Kind == "call" && c.ID == op.ID {
			return &effectFields{Args: c.Args}, nil
		}
	}
	for _, m := range s.records.messages {
		if op.Kind == "publish" && m.Topic == op.Name {
			alike = append(alike, &effectFields{payload: m.Payload})
		}
	}

	receiver, typ, _ := strings.Cut(op.Name, " ")
	slices.SortStableFunc(s.commands, func(a, b command) int { return cmp.Compare(a.index, b.index) })
	for _, c := range s.commands {
		matches := c.Type == typ && withoutNode(c.Agent) == withoutNode(receiver)
		if op.Kind == "ask" && matches && c.ID == askPrefix+op.ID {
			return &effectFields{Run: c.Run, Data: c.Data}, nil
		}
		if op.Kind == "send" && matches && !strings.HasPrefix(c.ID, askPrefix) {
			alike = append(alike, &effectFields{Run: c.Run, Data: c.Data})
		}
	}

	if len(alike) != total {
		return nil, nil
	}
	return alike[position], nil
}

func withoutNode(receiver string) string {
	name, _, _ := strings.Cut(receiver, "@")
	return name
}

// stepRecordsQuery lists the records of step ?2 on branch ?1, whose last LSN is ?3.
var stepRecordsQuery = `SELECT ` + outboxColumns + `
	FROM ` + chain.Records.Walk(chain.Records.Start("?1", "?3"), "step >= ?2") + `
	WHERE o.step = ?2
	ORDER BY o.lsn`

// readEffects reads what is left of a step's calls, records and commands. Unlike readStep, it needs no checkpoint.
func readEffects(ctx context.Context, store *sqlite.Store, runID, number int64) (*step, error) {
	r, s := &run{id: runID}, &step{request: agent.Step{Number: number}}
	return s, store.Snapshot(ctx, func(tx *sqlite.Snapshot) error {
		var facts nodeFacts
		var live, headLSN int64
		err := tx.QueryRowContext(ctx, `SELECT (SELECT node FROM meta), r.tenant, r.name, b.id, b.head_step
			FROM run r
			JOIN branch b ON b.id = r.live
			WHERE r.id = ?`,
			runID).Scan(&facts.name, &r.tenant, &r.name, &live, &r.head)
		if err != nil || number > r.head { // a rewind may have happened meanwhile
			return err
		}
		if r.lineage, err = readLineage(ctx, tx, live, r.head); err != nil {
			return err
		}

		branch := r.branchOf(number).id
		if err := tx.QueryRowContext(ctx, "SELECT head_lsn FROM branch WHERE id = ?", branch).Scan(&headLSN); err != nil {
			return err
		}
		rows, err := sqlite.All(ctx, tx, "list records", stepRecordsQuery, []any{branch, number, headLSN}, (*outboxRow).fields)
		if err != nil {
			return err
		}
		for _, o := range rows {
			s.records.add(o)
		}

		if err := s.readCalls(ctx, tx, r); err != nil {
			return err
		}
		return s.readCommands(ctx, tx, r, &facts)
	})
}

// listChanges continues a sentence with the changes. Added and removed fields come last, because the checksum may have
// left them out as defaults.
func listChanges(changes []change) string {
	changes = slices.DeleteFunc(changes, func(c change) bool { return strings.HasPrefix(c.at.text, "."+typeNotes) })
	if len(changes) == 0 {
		return ", but their JSON is the same. Look for a changed type, default or timeout."
	}

	oneSided := func(c change) int {
		if c.recorded == nil || c.replayed == nil {
			return 1
		}
		return 0
	}
	slices.SortStableFunc(changes, func(a, b change) int { return oneSided(a) - oneSided(b) })

	var text strings.Builder
	text.WriteString(":")
	for _, c := range changes[:min(len(changes), shownArguments)] {
		recorded, now := ShownValues(c.recorded, c.replayed)
		name := record.Shorten(strings.TrimPrefix(c.at.text, "."), shownWidth)
		fmt.Fprintf(&text, "\n%s\n  recorded  %s\n  now       %s", name, recorded, now)
	}
	if len(changes) > shownArguments {
		text.WriteString("\nFurther changes are omitted.")
	}
	return text.String()
}

func newValue(value []byte) string {
	_, now := ShownValues(nil, value)
	return "\n  now       " + now
}

// ShownValues returns two JSON values for one line each. If they are long and begin alike, it leaves out most of that
// start.
func ShownValues(recorded, replayed []byte) (a, b string) {
	same := 0
	for same < min(len(recorded), len(replayed)) && recorded[same] == replayed[same] {
		same++
	}

	show := func(value []byte) string {
		if value == nil {
			return "(none)"
		}

		value = bytes.Clone(value)
		rawjson.JoinLines(value)
		text := string(value)
		if same > shownWidth/2 {
			text = "…" + text[len(record.Truncate(text, same-shownWidth/4)):]
		}
		return record.Shorten(text, shownWidth)
	}
	return show(recorded), show(replayed)
}
