package replay

import (
	"bytes"
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"postrider/agent"
	"postrider/internal/rawjson"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
)

// A command is stored as an input in the inbox, or as a record if it leaves for another node at once. Neither has its
// position in the reply, so commands are matched by their input ID. A command has no row if it was dropped as a duplicate,
// or if its input has been deleted since.

// command is a stored command. ExpiresIn says only whether it expires.
type command struct {
	agent.Command
	index   int  // the command's position in the reply; -1 if it has an ID
	record  bool // the command is in the outbox, where a route and an explicit @node look the same
	noDelay bool // the command is a timer from before the node stored the delay
	pending span
}

// inputPrefix returns the start of the input ID of each command to which the run gives an ID; see inbox.CommandID.
func (r *run) inputPrefix(node string) string {
	return "pr:" + node + "/" + r.tenant + "/" + r.name + "/"
}

// identify sets the command's ID or index, and its reply_to. The input ID of a command without an ID is
// pr:BRANCH/STEP/INDEX, to which a restore may have added a time.
func (c *command) identify(prefix, inputID, attributes string) error {
	parsed, err := ingress.ParseAttributes(attributes)
	if err != nil {
		return fmt.Errorf("%w: attributes of command %s %w", sqlite.ErrDamaged, inputID, err)
	}
	c.ReplyTo, c.index = parsed.ReplyTo, -1

	if id, explicit := strings.CutPrefix(inputID, prefix); explicit {
		c.ID = id
	} else if parts := strings.Split(inputID, "/"); len(parts) >= 3 {
		c.index, _ = strconv.Atoi(parts[2]) // any other ID gives 0, and is compared with the first command
	}
	return nil
}

// readCommands collects the step's commands from the inbox and from its records.
func (s *step) readCommands(ctx context.Context, tx *sqlite.Snapshot, r *run, facts *nodeFacts) error {
	n, node := s.request.Number, facts.name
	err := sqlite.EachRow(ctx, tx, "list commands", `SELECT
			agent || COALESCE('@' || NULLIF(node, ?3), ''), run_name, type, data, input_id, COALESCE(attributes, ''),
			source = 'timer', COALESCE(at_us, 0), due_us - received_us, expires_us IS NOT NULL,
			COALESCE(run, 0), ended_us IS NOT NULL,
			COALESCE(cancelled_branch, consumed_branch, 0), COALESCE(cancelled_step, consumed_step, 0),
			cancelled_branch IS NOT NULL
		FROM inbox
		WHERE created_branch = ?1 AND created_step = ?2 AND source <> 'call'
		ORDER BY id`,
		[]any{r.branchOf(n).id, n, node},
		func(rows *sql.Rows) error {
			var c command
			var inputID, attributes string
			var timer, ended, cancelled bool
			var atUS, receiver, endBranch, endStep int64
			var inUS sql.NullInt64
			err := rows.Scan(&c.Agent, &c.Run, &c.Type, (*[]byte)(&c.Data), &inputID, &attributes, &timer, &atUS, &inUS,
				&c.ExpiresIn, &receiver, &ended, &endBranch, &endStep, &cancelled)
			if err != nil {
				return err
			}

			if atUS != 0 {
				c.At = time.UnixMicro(atUS)
			} else if timer {
				c.In, c.noDelay = time.Duration(inUS.Int64)*time.Microsecond, !inUS.Valid
			}

			switch {
			case receiver != r.id && facts.rewoundUS >= s.committedUS: // the receiver may have had it consumed for a while
				c.pending = span{possibly: forever}
			case endBranch == 0 && !ended:
				c.pending = span{certainly: forever, possibly: forever}
			case endBranch == 0 || !r.hasStep(endBranch, endStep) || !cancelled && receiver != r.id:
				c.pending = span{possibly: forever}
			case cancelled:
				c.pending = span{certainly: endStep, possibly: endStep}
			default:
				c.pending = span{certainly: endStep - 1, possibly: endStep - 1}
			}
			c.pending.keepsID = !timer || ended

			err = c.identify(r.inputPrefix(node), inputID, attributes)
			s.commands = append(s.commands, c)
			return err
		})
	if err != nil {
		return err
	}

	for _, o := range s.records.commands {
		c := command{record: true}
		c.Agent, c.Run, c.Type, c.Data = o.agent+"@"+o.node, o.run, o.typ, o.data
		if o.expires {
			c.ExpiresIn = 1
		}
		if err := c.identify(r.inputPrefix(node), o.inputID, o.attributes); err != nil {
			return err
		}
		s.commands = append(s.commands, c)
	}
	return nil
}

func (c *comparison) compareCommands(ctx context.Context, e agent.Effects) error {
	stored := c.step.commands
	pairs, used := pairCommands(stored, e.Commands)
	for i, cmd := range e.Commands {
		at := root("commands").index(i)
		if cmd.ExpiresIn > 0 {
			c.gap(NoExpiry)
		}

		if j := pairs[i]; j >= 0 {
			recorded, err := c.complete(ctx, stored[j], cmd)
			if err != nil {
				return err
			}
			c.diff(at, commandJSON(recorded), commandJSON(cmd))
			continue
		}

		reason, err := c.whyMissing(ctx, e, i)
		if err != nil {
			return err
		}
		if reason != "" {
			c.gap(reason)
		} else {
			c.diff(at, nil, commandJSON(cmd))
		}
	}

	c.compareOrder(pairs)
	c.addRemovedCommands(e.Commands, used)
	return nil
}

// pairCommands returns, for each replayed command, the index of its stored counterpart or -1, and the stored commands that
// have one. It applies the strictest rule first.
func pairCommands(stored []command, replayed []agent.Command) (pairs []int, used []bool) {
	pairs, used = slices.Repeat([]int{-1}, len(replayed)), make([]bool, len(stored))
	sameID := func(s *command, i int) bool { return s.ID == replayed[i].ID && (s.ID != "" || s.index == i) }
	sameTarget := func(s *command, i int) bool {
		routed := s.record && strings.HasPrefix(s.Agent, replayed[i].Agent+"@")
		return s.Run == replayed[i].Run && s.Type == replayed[i].Type && (s.Agent == replayed[i].Agent || routed)
	}
	sameContent := func(s *command, i int) bool {
		cmd := replayed[i]
		cmd.Agent, cmd.ExpiresIn = s.Agent, s.ExpiresIn
		return sameID(s, i) && sameTarget(s, i) && bytes.Equal(commandJSON(s.Command), commandJSON(cmd))
	}

	for _, matches := range []func(*command, int) bool{
		func(s *command, i int) bool {
			return sameContent(s, i) && (s.ExpiresIn > 0) == (replayed[i].ExpiresIn > 0)
		},
		sameContent,
		func(s *command, i int) bool { return sameID(s, i) && sameTarget(s, i) },
		sameTarget,
		sameID,
	} {
		for i := range replayed {
			for j := 0; j < len(stored) && pairs[i] < 0; j++ {
				if !used[j] && matches(&stored[j], i) {
					pairs[i], used[j] = j, true
				}
			}
		}
	}
	return pairs, used
}

// compareOrder reports if the new code sends the inputs of one run in another order.
func (c *comparison) compareOrder(pairs []int) {
	type receiver struct {
		agent, run string
		record     bool
	}

	stored := c.step.commands
	last := map[receiver]int{}
	for _, j := range pairs {
		if j < 0 {
			continue
		}
		to := receiver{stored[j].Agent, stored[j].Run, stored[j].record}
		// The records for an explicit @node precede those for a route, whatever the order in the reply.
		if k, seen := last[to]; seen && k > j && !to.record {
			first, second := commandJSON(stored[j].Command), commandJSON(stored[k].Command)
			c.changes = append(c.changes, change{
				root("commands"), fmt.Appendf(nil, "[%s,%s]", first, second), fmt.Appendf(nil, "[%s,%s]", second, first),
			})
			return
		}
		last[to] = j
	}
}

// addRemovedCommands reports the stored commands without a counterpart, and those of which only the ID is left.
func (c *comparison) addRemovedCommands(replayed []agent.Command, used []bool) {
	next := len(replayed)
	add := func(recorded []byte) {
		c.diff(root("commands").index(next), recorded, nil)
		next++
	}

	for j, cmd := range c.step.commands {
		if !used[j] {
			add(commandJSON(cmd.Command))
		}
	}
	for _, id := range c.step.sent {
		stored := slices.ContainsFunc(c.step.commands, func(cmd command) bool { return cmd.ID == id })
		if !stored && !slices.ContainsFunc(replayed, func(cmd agent.Command) bool { return cmd.ID == id }) {
			add(append(rawjson.AppendField(nil, `{"id":`, id), '}'))
		}
	}
}

// complete returns a stored command as the agent sent it. It takes the fields that the row does not show from the replayed
// command.
func (c *comparison) complete(ctx context.Context, stored command, replayed agent.Command) (agent.Command, error) {
	cmd := stored.Command
	if stored.noDelay && replayed.In > 0 {
		c.gap(NoCommand)
		cmd.In = replayed.In
	}
	if !stored.record && replayed.ExpiresIn > 0 && max(c.node.requeuedUS, c.node.rewoundUS) >= c.step.committedUS {
		cmd.ExpiresIn = replayed.ExpiresIn
	}

	name, node, _ := strings.Cut(cmd.Agent, "@")
	if !stored.record || replayed.Agent != name {
		return cmd, nil
	}

	var routed bool
	err := c.store.Get(ctx, "SELECT EXISTS (SELECT 1 FROM route WHERE agent = ? AND node = ?)", []any{name, node}, &routed)
	if err != nil {
		return cmd, fmt.Errorf("look up the route of agent %s: %w", name, err)
	}
	if !routed { // the route has changed, or the code no longer names the node
		c.gap(NoCommand)
	}
	cmd.Agent = name
	return cmd, nil
}

// whyMissing returns the reason why the recorded step may have sent command i without leaving a row, or "" if it has
// certainly not sent it.
func (c *comparison) whyMissing(ctx context.Context, e agent.Effects, i int) (Reason, error) {
	cmd, r, s := e.Commands[i], c.run, c.step
	own := cmd.Run == r.name && cmd.Agent == r.agent
	timer := cmd.In > 0 || !cmd.At.IsZero()
	earlier, used := r.open.commands[cmd.ID]

	switch {
	case cmd.ID == "":
	case slices.ContainsFunc(e.Commands[:i], func(other agent.Command) bool { return other.ID == cmd.ID }):
		return NoCommand, nil
	case slices.Contains(s.sent, cmd.ID):
		return NoCommand, nil
	case cmd.Run != r.name && s.latest == nil: // it would be in sent
		return "", nil
	case !own:
		return NoCommand, nil
	case timer && slices.Contains(e.Cancel, cmd.ID) && !earlier.keepsID && (used || !r.partial && !r.open.overflow):
		// The cancellation has freed the ID.
	case used || r.partial || r.open.overflow:
		return NoCommand, nil
	}

	name, _, remote := strings.Cut(cmd.Agent, "@")
	var hosted, deleted bool
	err := c.store.Get(ctx, `SELECT
			EXISTS (SELECT 1 FROM agent WHERE name = ?3 AND hosted = 1),
			EXISTS (SELECT 1 FROM run WHERE tenant = ?1 AND name = ?2 AND oldest > 0)
				OR EXISTS (SELECT 1 FROM tombstone WHERE tenant = ?1 AND name = ?2)
				OR expired_gen > 0
					AND NOT EXISTS (SELECT 1 FROM run WHERE tenant = ?1 AND name = ?2 AND created_us <= ?4)
		FROM meta`,
		[]any{r.tenant, cmd.Run, name, s.committedUS}, &hosted, &deleted)
	if err != nil {
		return "", fmt.Errorf("look up run %s: %w", cmd.Run, err)
	}

	switch {
	case !own && !s.records.complete && !timer && (remote || !hosted):
		return NoRecords, nil
	case remote && !timer: // it would be among the records
		return "", nil
	case c.node.droppedUS >= s.committedUS, !own && (remote || !hosted || deleted):
		return NoCommand, nil // an input that was dropped or handed over is deleted after the deduplication window
	}
	return "", nil
}

func commandJSON(c agent.Command) []byte {
	b := rawjson.AppendField(nil, `{"agent":`, c.Agent)
	b = rawjson.AppendField(b, `,"run":`, c.Run)
	b = rawjson.AppendField(b, `,"type":`, c.Type)
	b = rawjson.AppendOptional(b, `,"id":`, c.ID)
	b = rawjson.AppendOptional(b, `,"reply_to":`, c.ReplyTo)
	b = appendData(b, `,"data":`, c.Data)

	if in := c.In.Truncate(time.Microsecond); in > 0 {
		b = rawjson.AppendField(b, `,"in":`, in.String())
	}
	if !c.At.IsZero() && c.At.UnixMicro() != 0 {
		b = rawjson.AppendField(b, `,"at":`, string(record.AppendTime(nil, c.At.UnixMicro())))
	}
	return append(appendFlag(b, `,"expires":`, c.ExpiresIn > 0), '}')
}
