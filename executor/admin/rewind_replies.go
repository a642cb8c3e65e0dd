package admin

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"

	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
)

// A rewind redelivers a reply if it keeps the step that sent the command. A command's own row cannot tell which step that
// was: it belongs to the receiver's run or to the outbox, and retention deletes it on their schedule. So the search reads
// the run's checkpoints, newest first. Each lists the IDs that its step gave its commands, and a generated ID names its step.
//
// A run may use an ID again. If it has consumed a reply in between, the later command is a new question. Otherwise it
// repeats the earlier one, and the reply answers both.

// maxRepeatDistance is the number of kept steps that are searched for an earlier command with the ID of an abandoned one.
// Usually there is none, and the search must not hold the writer for the whole history of a long run.
const maxRepeatDistance = 10_000

// awaited is a reply whose command the search has not found yet.
type awaited struct {
	*Undone
	abandoned bool // an abandoned step before the reply has sent a command with this ID
}

// sendingStep is a step as far as the search needs it.
type sendingStep struct {
	step, committedUS int64
	generated         string   // the prefix of the step's generated command IDs
	ids               []string // the IDs of the step's other commands
	replyTo           string   // the ReplyTo of the step's input
}

// replySearch finds the replies to commands of kept steps.
type replySearch struct {
	run, to int64
	open    map[string][]awaited // by ReplyTo; for a generated ID, by its prefix
	kept    map[int64]bool       // by inbox.id
}

// keptReplies returns the rows of the inputs among consumed that reply to a command of a kept step.
func (u *inboxRewind) keptReplies(ctx context.Context, tx *sqlite.Tx, consumed []Undone) (map[int64]bool, error) {
	s := replySearch{run: u.run, to: u.to, open: map[string][]awaited{}, kept: map[int64]bool{}}
	for i := range consumed {
		if in := &consumed[i]; in.ReplyTo != "" {
			key := commandKey(in.ReplyTo)
			s.open[key] = append(s.open[key], awaited{Undone: in})
		}
	}
	if len(s.open) == 0 {
		return nil, nil
	}

	lineage, err := abandonedRanges(ctx, tx, u.run, 0)
	if err != nil {
		return nil, err
	}
	if err := s.eachStep(ctx, tx, lineage, s.visitLive); err != nil {
		return nil, err
	}
	return s.kept, s.settleUnfound(ctx, tx, lineage)
}

// commandKey returns what a step that has sent the command id knows of it: the prefix of a generated ID, or the whole ID.
func commandKey(id string) string {
	if prefix, ok := ingress.AutomaticIDPrefix(id); ok {
		return prefix
	}
	return id
}

// visitLive settles the replies that a step of the live lineage decides.
func (s *replySearch) visitLive(step *sendingStep) {
	for _, id := range append(step.ids, step.generated) {
		s.settle(commandKey(id), func(reply *awaited) bool {
			switch {
			case reply.consumer.step <= step.step:
				return false
			case step.step <= s.to:
				s.kept[reply.Row] = true
				return true
			}
			reply.abandoned = true
			return id == step.generated // no other step has this ID
		})
	}

	abandoned := func(reply *awaited) bool { return reply.abandoned }
	s.settle(step.replyTo, abandoned)
	if step.step == s.to-maxRepeatDistance {
		for key := range s.open {
			s.settle(key, abandoned)
		}
	}
}

// settle ends the search for those replies under key for which done returns true.
func (s *replySearch) settle(key string, done func(*awaited) bool) {
	replies := s.open[key]
	for i := len(replies) - 1; i >= 0; i-- {
		if done(&replies[i]) {
			replies = slices.Delete(replies, i, i+1)
		}
	}

	if len(replies) == 0 {
		delete(s.open, key)
	} else {
		s.open[key] = replies
	}
}

// settleUnfound decides the replies whose command is not among the stored steps of the live lineage. If retention has
// pruned steps, it was one of those, unless it is found among the steps that earlier rewinds have abandoned.
func (s *replySearch) settleUnfound(ctx context.Context, tx *sqlite.Tx, lineage []abandonedRange) error {
	if len(s.open) == 0 {
		return nil
	}

	var earlier []abandonedRange // stays empty unless steps were pruned
	err := sqlite.EachRow(ctx, tx, "list branches", `SELECT b.id, b.fork_step, b.head_step
		FROM run r
		JOIN branch b ON b.run = r.id
		WHERE r.id = ? AND r.oldest > 0`,
		[]any{s.run},
		func(rows *sql.Rows) error {
			var r abandonedRange
			err := rows.Scan(&r.branch, &r.from, &r.to)
			if i := slices.IndexFunc(lineage, func(l abandonedRange) bool { return l.branch == r.branch }); i >= 0 {
				r.from = lineage[i].to
			}
			earlier = append(earlier, r)
			return err
		})
	if err != nil {
		return err
	}
	if len(earlier) == 0 {
		return nil
	}

	err = s.eachStep(ctx, tx, earlier, func(step *sendingStep) {
		for _, id := range append(step.ids, step.generated) {
			s.settle(commandKey(id), func(reply *awaited) bool { return step.committedUS <= reply.arrivedUS })
		}
	})
	for _, replies := range s.open {
		for _, reply := range replies {
			s.kept[reply.Row] = !reply.abandoned
		}
	}
	return err
}

// eachStep visits the stored steps of each range, newest first, until no reply is left to settle.
func (s *replySearch) eachStep(
	ctx context.Context, tx *sqlite.Tx, ranges []abandonedRange, visit func(*sendingStep),
) error {
	for _, r := range ranges {
		if len(s.open) == 0 {
			break
		}
		if err := s.eachStepOf(ctx, tx, r, visit); err != nil {
			return fmt.Errorf("find the commands that replies answer: %w", err)
		}
	}
	return nil
}

var sendingStepsQuery = `SELECT
		c.step,
		c.committed_us,
		COALESCE(c.request_branch, (SELECT ulid FROM branch WHERE id = ?1)),
		COALESCE(c.sent, ''),
		COALESCE((SELECT ` + replyAttributesSQL + ` FROM inbox WHERE id = c.input), '')
	FROM ` + chain.Steps.Range("?1", "?2", "?3")

func (s *replySearch) eachStepOf(ctx context.Context, tx *sqlite.Tx, r abandonedRange, visit func(*sendingStep)) error {
	return sqlite.EachRow(ctx, tx, "list steps", sendingStepsQuery, []any{r.branch, r.from, r.to},
		func(rows *sql.Rows) error {
			if len(s.open) == 0 {
				return sqlite.SkipRest
			}

			var step sendingStep
			var branch, sent, attributes string
			if err := rows.Scan(&step.step, &step.committedUS, &branch, &sent, &attributes); err != nil {
				return err
			}

			step.generated = ingress.StepIDPrefix(branch, step.step)
			step.replyTo = replyTo(attributes)
			step.ids = strings.FieldsFunc(sent, func(c rune) bool { return c == '\n' })
			visit(&step)
			return nil
		})
}

// replyAttributesSQL selects the attributes of an input if they may have reply_to, so that others are not parsed.
const replyAttributesSQL = `iif(instr(attributes, '"reply_to"'), attributes, '')`

// replyTo returns the reply_to of stored attributes. Only a dead letter has invalid ones, and it is no reply.
func replyTo(attributes string) string {
	a, _ := ingress.ParseAttributes(attributes)
	return a.ReplyTo
}
