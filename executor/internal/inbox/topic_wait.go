package inbox

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"postrider/executor/internal/inputstate"
	"postrider/executor/internal/validate"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/record/journal"
	"postrider/internal/sqlite"
)

// A run waits for a topic while it has a pending timer with that topic. So the wait commits with the command that a device
// will answer, and it follows rewinds, restores and cancellations by the rules for timers.
//
// Such a timer has its waitKey in the column command_id, whose index then finds the waits of a topic. A cancellation finds
// the timer through table seen.

// waitKey returns a text that no command ID equals, because it starts with a control character. The keys of an agent's
// filters with wildcards share a prefix.
func waitKey(agent, filter string) string {
	if strings.ContainsAny(filter, "+#") {
		return wildcardKeys(agent) + filter
	}
	return "\n" + agent + "=" + filter
}

func wildcardKeys(agent string) string { return "\n" + agent + "*" }

// AwaitTopic makes a timer, which a run sets for itself, the wait for a topic filter.
func (a *Arrival) AwaitTopic(filter string) {
	a.CommandID = waitKey(a.Agent, filter)
	a.awaitsTopic = true
}

// topicWait is a pending timer with a topic.
type topicWait struct {
	row, run, dueUS   int64
	tenant, name, key string
	data              []byte
}

// findWaits returns the waits that a message satisfies, by run and in the order of their creation. A timer that was overdue
// at its arrival counts only for a queued message. A run that cannot take steps gets no more than 100.
func findWaits(ctx context.Context, from sqlite.Querier, in *ingress.Inbound, steadyUS int64) ([]topicWait, error) {
	const waits = `SELECT i.id, r.id, i.due_us, r.tenant, r.name, i.command_id, i.data
		FROM inbox i INDEXED BY inbox_command
		CROSS JOIN run r ON r.id = i.run
		WHERE ` + PendingSQL + ` AND i.received_us <= ?3 AND (i.due_us > ?4 OR ?5) AND r.status NOT IN ('done', 'failed')
			AND (r.status <> 'paused' AND r.status <> 'unhosted' AND r.last_error IS NULL OR NOT EXISTS (
				SELECT 1 FROM inbox i
				WHERE i.run = r.id AND i.type = '` + journal.TypeMessage + `' AND ` + PendingSQL + `
				LIMIT 1 OFFSET 99
			))`

	wildcards := wildcardKeys(in.Agent)
	found, err := sqlite.All(ctx, from, "find the waits for a topic",
		waits+" AND i.command_id = ?1 UNION ALL "+waits+" AND i.command_id > ?2 AND i.command_id < ?2 || char(0x10FFFF)",
		[]any{
			waitKey(in.Agent, in.Topic), wildcards,
			cmp.Or(in.ArrivedUS, math.MaxInt64), cmp.Or(in.ArrivedUS, steadyUS), in.CatchingUp,
		},
		func(w *topicWait) []any { return []any{&w.row, &w.run, &w.dueUS, &w.tenant, &w.name, &w.key, &w.data} })

	found = slices.DeleteFunc(found, func(w topicWait) bool { return !record.FilterMatches(w.key[len(wildcards):], in.Topic) })
	slices.SortFunc(found, func(a, b topicWait) int { return cmp.Or(cmp.Compare(a.run, b.run), cmp.Compare(a.row, b.row)) })
	return found, err
}

// hasRoomForAnswers replaces the node's limits for awaited messages. Like the results of calls, they finish work that the
// node has started, and their timeouts would fire anyway.
func hasRoomForAnswers(ctx context.Context, store *sqlite.Store) bool {
	disk, err := Limits{}.MeasureDisk(ctx, store)
	return err == nil && disk.Level < DiskNearlyFull
}

// noneAwaited reports whether no run waits for one of the messages, which then need no commit. A wait that this read cannot
// see yet has not sent its command either.
func noneAwaited(ctx context.Context, store *sqlite.Store, in []ingress.Inbound) bool {
	return !slices.ContainsFunc(in, func(m ingress.Inbound) bool {
		waits, err := findWaits(ctx, store, &m, store.SteadyUS())
		return err != nil || len(waits) > 0 // the write reports the error
	})
}

// receiveAwaited gives a message to each run that waits for it. The input names the waits, because the run may create
// another before it consumes the input.
func receiveAwaited(ctx context.Context, tx *sqlite.Tx, a Arrival, in *ingress.Inbound) (record.Outcome, error) {
	waits, err := findWaits(ctx, tx, in, tx.SteadyUS)
	if err != nil {
		return record.Unawaited, err
	}
	if len(waits) == 0 {
		return record.Unawaited, nil
	}

	if fault := faultOf(in); fault != "" {
		_, err := Insert(ctx, tx, 0, a, fault)
		return record.DeadInput, err
	}

	a.complete(tx, in)
	key := seriesKey(a, "\x00"+in.Topic) // a repeated CloudEvent must not confirm the command of a later run
	if fresh, err := isNew(ctx, tx, key); !fresh && !errors.Is(err, validate.ErrConflict) {
		return record.Duplicate, err
	}

	for _, answer := range answersTo(waits, a, tx.SteadyUS) {
		if _, _, err := accept(ctx, tx, answer); err != nil {
			return "", err
		}
	}
	return record.Stored, RememberID(ctx, tx, key, 0, "")
}

// answersTo returns a message as the input of each run that has one of the waits.
func answersTo(waits []topicWait, message Arrival, steadyUS int64) (answers []Arrival) {
	message.ExplicitID = false
	message.Topic = "" // the wait has its own timeout, so no rule skips the input

	a := message
	var names [][]byte
	for i, w := range waits {
		names = append(names, w.data)
		a.Queued = a.Queued || w.dueUS <= steadyUS
		if i+1 < len(waits) && waits[i+1].run == w.run {
			continue
		}

		a.Tenant = w.tenant
		a.Run = w.name
		a.Data = fmt.Appendf(nil, `%s,"waits":[%s]}`, message.Data[:len(message.Data)-1], bytes.Join(names, []byte(",")))
		answers = append(answers, a)

		a = message
		names = nil
	}
	return answers
}

var waitByID = inputstate.Select("",
	"id = (SELECT input FROM seen WHERE tenant = ?3 AND run_name = ?4 AND input_id = ?5) AND command_id < ' '")

// CancelWaits is CancelCommands for the timers with a topic, by their input IDs.
func CancelWaits(ctx context.Context, tx *sqlite.Tx, tenant, run string, branch, step int64, inputIDs []string) error {
	for _, id := range inputIDs {
		if _, err := cancelInputs(ctx, tx, "wait "+id, waitByID, branch, step, tenant, run, id); err != nil {
			return err
		}
	}
	return nil
}
