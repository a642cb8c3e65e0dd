package inbox

import (
	"context"
	"fmt"
	"strings"
	"time"

	"postrider/internal/record"
	"postrider/internal/setup"
	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
)

// SkipRules says which inputs from subscription rules are deleted instead of consumed. They are applied when a step is
// claimed, so no step starts with a stale input, and by the Sweeper, so stale inputs do not wait on disk. They
// apply to whatever is pending, whichever process received it and whenever it did.
type SkipRules struct {
	// If several of the Skips give an input a maximum age, the shortest applies.
	Skips  []setup.Skip
	Topics record.Topics // the node's own topics, to which no rule applies
}

// skipBatchSize is the number of inputs that one transaction skips, so that steps do not wait long for the writer.
const skipBatchSize = 200

// The warnings about skipped inputs. The store counts them.
const (
	SkippedOld        = "input skipped because it is older than --max-age"
	SkippedSuperseded = "input skipped because --latest keeps only a newer one"
)

// topicSQL is the topic by which inbox row i may be skipped, or an empty string. Rows from before schema version 11
// have no topic. Of those, a plain message has it in its source. The sender of a CloudEvent can imitate that source,
// but its input is in table seen for as long as it is pending.
const topicSQL = `COALESCE(i.topic, iif(
		i.type = 'mqtt.message'
			AND substr(i.source, 1, 5) = 'mqtt:'
			AND NOT EXISTS (
				SELECT 1 FROM seen s WHERE s.tenant = i.tenant AND s.run_name = i.run_name AND s.input_id = i.input_id
			),
		substr(i.source, 6),
		''
	))`

// queued is a pending input, as far as the rules need it.
type queued struct {
	row, dueUS, receivedUS int64
	topic                  string
	tenant, run, agent     string
}

const queuedColumns = "i.id, i.due_us, " + ReceivedSQL + ", " + topicSQL + ", i.tenant, i.run_name, i.agent"

func (q *queued) dest() []any {
	return []any{&q.row, &q.dueUS, &q.receivedUS, &q.topic, &q.tenant, &q.run, &q.agent}
}

// empty reports whether nothing is ever skipped.
func (r *SkipRules) empty() bool { return r == nil || len(r.Skips) == 0 }

// forTopic returns the rules for an agent's inputs on a topic. maxAge is 0 if there is no limit.
func (r *SkipRules) forTopic(agent, topic string) (maxAge time.Duration, latest bool) {
	if strings.HasPrefix(topic, r.Topics.Base()) {
		return 0, false
	}

	for _, s := range r.Skips {
		if !s.Matches(agent, topic) {
			continue
		}
		latest = latest || s.Flag == setup.Latest

		stricter := maxAge == 0 || s.MaxAge < maxAge
		if s.MaxAge != 0 && stricter {
			maxAge = s.MaxAge
		}
	}
	return maxAge, latest
}

func (q *queued) olderThan(maxAge time.Duration, steadyUS int64) bool {
	return maxAge != 0 && steadyUS-q.receivedUS > maxAge.Microseconds()
}

// Verdict is the result of SkipRules.Apply.
type Verdict struct {
	Matches bool // a rule applies to the input's topic
	// Skipped counts the deleted inputs. If there are any, the examined input is among them.
	Skipped int
	// WaitUS is set if the input's age is unknown. The input then waits for the clock until this steady time.
	WaitUS int64
}

// Apply skips the input that a run is about to claim, if it is stale. For a topic of Latest, it also skips a batch of
// the later inputs on that topic, all but the newest of them.
func (r *SkipRules) Apply(ctx context.Context, tx *sqlite.Tx, run, row int64) (Verdict, error) {
	if r.empty() {
		return Verdict{}, nil
	}

	var in queued
	if err := tx.Get(ctx, "SELECT "+queuedColumns+" FROM inbox i WHERE i.id = ?", []any{row}, in.dest()...); err != nil {
		return Verdict{}, fmt.Errorf("read input %d: %w", row, err)
	}
	maxAge, latest := r.forTopic(in.agent, in.topic)
	v := Verdict{Matches: maxAge != 0 || latest}

	if latest {
		newer, err := laterOnTopic(ctx, tx, run, in)
		if err != nil {
			return v, err
		}
		for _, next := range newer {
			skipped, err := supersede(ctx, tx, in, next)
			if err != nil {
				return v, err
			}
			if !skipped {
				break
			}
			in = next
			v.Skipped++
		}
	}

	if v.Skipped == 0 && in.olderThan(maxAge, tx.SteadyUS) {
		v.Skipped++
		return v, skip(ctx, tx, in, SkippedOld)
	}
	if v.Skipped == 0 && maxAge != 0 {
		v.WaitUS = tx.Downtime().InputWaitUS(in.row, in.receivedUS+maxAge.Microseconds()+1)
	}
	return v, nil
}

// BatchFull reports whether a transaction that has skipped n inputs should skip no more.
func BatchFull(n int) bool { return n >= skipBatchSize }

// laterOnTopic returns, in order, the next batch of a run's inputs that follow in and have its topic.
func laterOnTopic(ctx context.Context, tx *sqlite.Tx, run int64, in queued) ([]queued, error) {
	return sqlite.All(ctx, tx, "find newer inputs", "SELECT "+queuedColumns+`
		FROM inbox i INDEXED BY inbox_pending
		WHERE i.run = ? AND (i.due_us, i.id) > (?, ?) AND i.due_us <= ? AND `+PendingSQL+` AND `+topicSQL+` = ?
		ORDER BY i.due_us, i.id LIMIT ?`,
		[]any{run, in.dueUS, in.row, tx.SteadyUS, in.topic, skipBatchSize}, (*queued).dest)
}

// keepsTurnSQL reports whether input ?1 must stay although the newer one at (?2, ?3) is pending. It must if its run is
// taking steps, has already passed over its topic for a later input, and would do so again. Otherwise a topic that is
// updated faster than the queue moves would never get a step. TestLatestStarvesNoTopic.
var keepsTurnSQL = `SELECT EXISTS (
	SELECT 1
	FROM inbox old
	JOIN run r ON r.id = old.run
	JOIN branch b ON b.id = r.live
	WHERE old.id = ?1 AND old.waited_us IS NOT NULL AND r.status IN ('ready', 'running')
		AND old.due_us - old.waited_us < (
			SELECT due_us FROM inbox WHERE id = COALESCE(
				nullif(r.claim_input, ?1),
				(SELECT max(c.input) FROM ` + chain.Steps.Walk("b.head_id", "c.input IS NULL") + `)
			)
		)
		AND EXISTS (
			SELECT 1
			FROM inbox i INDEXED BY inbox_pending
			WHERE i.run = r.id AND (i.due_us, i.id) > (old.due_us, ?1) AND (i.due_us, i.id) < (?2, ?3) AND ` + PendingSQL + `
		)
)`

// supersede skips an input in favor of a newer one, unless it keeps its turn. The newer one stays where it is in the
// queue, and notes how long its topic has been waiting.
func supersede(ctx context.Context, tx *sqlite.Tx, old, newer queued) (skipped bool, err error) {
	var keeps bool
	if err = tx.Get(ctx, keepsTurnSQL, []any{old.row, newer.dueUS, newer.row}, &keeps); err == nil && !keeps {
		_, _, err = tx.Exec(ctx, `UPDATE inbox
			SET waited_us = due_us - (SELECT `+WaitingSinceSQL+` FROM inbox i WHERE i.id = ?)
			WHERE id = ?`,
			old.row, newer.row)
	}
	if err != nil {
		return false, fmt.Errorf("supersede input %d: %w", old.row, err)
	}
	if keeps {
		return false, nil
	}
	return true, skip(ctx, tx, old, SkippedSuperseded)
}

// skip deletes an input and counts it. An ID that its sender chose stays in table seen, so that a redelivery cannot
// pass for a fresh input.
func skip(ctx context.Context, tx *sqlite.Tx, in queued, warning string) error {
	if _, _, err := tx.Exec(ctx, "DELETE FROM inbox WHERE id = ?", in.row); err != nil {
		return fmt.Errorf("skip input %d: %w", in.row, err)
	}

	tx.Warn(warning, "tenant", in.tenant, "run", in.run, "agent", in.agent, "topic", record.Truncate(in.topic, 256))
	return nil
}
