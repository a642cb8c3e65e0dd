package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"postrider/internal/cli/cmdkit"
	"postrider/internal/ops"
	"postrider/internal/sqlite"
)

func (a *app) statusCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "status",
		Short: "Show a node's brokers, agents, rules, schedules and tools",
		Long: `Show how a node is set up, and why nothing may be happening: the connections to its brokers, its agents, each
subscription rule with its count and last topic, each schedule's next tick, and the tools with their approval rules.
Warnings come first, such as a rule that has never matched.

The command reads only the database. If the node is stopped, it shows the setup as last started. Commands and URLs are
shortened, so that they reveal no secret. Warnings do not change the exit code; use postrider health for monitoring.`,
		Example: "  postrider status\n  postrider status --db /var/lib/postrider/line-1.db -o json",
		Args:    a.rejectFlags(a.noArgs, "tenant"),
		RunE: func(c *cobra.Command, _ []string) error {
			err := a.withNode(c, true, a.showSetup)
			if errors.Is(err, sqlite.ErrForeign) && isFoldDatabase(c.Context(), a.db) {
				return cmdkit.WithHint(err, "it belongs to a fold; postrider fold nodes shows the state of its nodes")
			}
			return err
		},
	}
}

func (a *app) showSetup(ctx context.Context, store *sqlite.Store) error {
	s, err := ops.ReadSetup(ctx, store)
	if err != nil {
		return err
	}
	if a.output != "table" {
		return a.printJSON(s.JSON())
	}
	return a.printSetup(s)
}

// statusTable is one section of the output of status. It is left out if it has no rows.
type statusTable struct {
	head  []string
	rows  [][]string
	notes []string // lines below the table, for text that is too long for a column
}

func (t *statusTable) add(cells ...string) { t.rows = append(t.rows, cells) }

func (a *app) printSetup(s *ops.Setup) error {
	summary := "Node " + s.Node + " is stopped.\n"
	if s.Running {
		summary = "Node " + s.Node + " is running.\n"
	}
	for _, warning := range s.Warnings {
		summary += "warning: " + cmdkit.Escape(a.named(warning)) + "\n"
	}
	if s.Running {
		summary += a.named("Run postrider health for stranded runs, failed reloads and recent failures, " +
			"which are not shown here.\n")
	}
	if _, err := fmt.Fprint(a.Stdout, summary); err != nil {
		return err
	}

	tables := []statusTable{
		brokerTable(s), versionTable(s), agentTable(s), ruleTable(s), scheduleTable(s), toolTable(s), historyTable(s),
	}
	for _, t := range tables {
		if len(t.rows) == 0 {
			continue
		}
		if err := cmp.Or(a.blank(), a.table(t.head, t.rows)); err != nil {
			return err
		}
		for _, note := range t.notes {
			if _, err := fmt.Fprintln(a.Stdout, "  "+cmdkit.Escape(note)); err != nil {
				return err
			}
		}
	}
	return nil
}

func brokerTable(s *ops.Setup) statusTable {
	t := statusTable{head: []string{"BROKER", "ADDRESS", "STATE", "SINCE", "PENDING"}}
	for _, b := range s.Brokers {
		address := b.Address
		if b.Embedded {
			address += " (embedded)"
		}
		t.add(b.Role, address, stateText(b.State, ""), toSecond(b.Since), number(b.Pending))

		if b.Batch != "" {
			t.notes = append(t.notes, b.Role+": events wait up to "+b.Batch+" for their batch, and count as pending")
		}
		if b.LastError != "" {
			t.notes = append(t.notes, fmt.Sprintf("%s: last error at %s: %s", b.Role, toSecond(b.LastErrorTime), b.LastError))
		}
	}
	return t
}

func versionTable(s *ops.Setup) statusTable {
	t := statusTable{head: []string{"APP", "VERSION"}}
	for _, v := range s.AppVersions {
		t.add(v.App, v.Version)
	}
	return t
}

func agentTable(s *ops.Setup) statusTable {
	t := statusTable{head: []string{"AGENT", "KIND", "SOURCE", "STATE"}}
	for _, a := range s.Agents {
		t.add(a.Name, a.Kind, a.Source, stateText(a.State, a.Cause))
	}
	return t
}

func ruleTable(s *ops.Setup) statusTable {
	t := statusTable{head: []string{"RULE", "BROKER", "TARGET", "STATE", "MESSAGES", "LAST MESSAGE", "LAST TOPIC"}}
	for _, r := range s.Rules {
		state := stateText(r.State, "")
		if r.Suspect() {
			state = strings.ToUpper(state)
		}
		t.add(r.Label(), r.Broker, r.Target(), state, number(r.Messages), toSecond(r.LastTime), r.LastTopic)

		if r.Suspect() && r.Messages == 0 && r.CountedSince != 0 {
			t.notes = append(t.notes, r.Label()+": counted since "+toSecond(r.CountedSince))
		}
		for _, note := range r.Notes {
			t.notes = append(t.notes, r.Label()+": "+note)
		}
	}
	return t
}

func scheduleTable(s *ops.Setup) statusTable {
	t := statusTable{head: []string{"SCHEDULE", "TARGET", "STATE", "LAST TICK", "NEXT TICK"}}
	for _, c := range s.Schedules {
		target := c.Agent + "/" + cmp.Or(c.OriginalName, c.Run)
		t.add(c.Spec, target, stateText(c.State, c.Cause), toSecond(c.LastTick), toSecond(c.NextTick))
	}
	return t
}

func toolTable(s *ops.Setup) statusTable {
	t := statusTable{head: []string{"TOOL", "KIND", "SOURCE", "STATE", "APPROVAL", "IDEMPOTENT"}}
	for _, tool := range s.Tools {
		t.add(tool.Name, tool.Kind, tool.Source, stateText(tool.State, tool.Cause),
			cmp.Or(strings.Join(tool.Approval, ", "), "none"), yesNo(tool.Idempotent))
	}
	return t
}

func historyTable(s *ops.Setup) statusTable {
	t := statusTable{head: []string{"HISTORY DELETED FOR", "LAST", "STEPS", "REDUCED RUNS", "RECORDS", "UNCONFIRMED"}}
	if d := s.DeletedHistory; d != nil {
		t.add(stateText(d.Cause, ""), toSecond(d.LastTime), number(d.Steps), number(d.Reduced), number(d.Records),
			number(d.Unconfirmed))
	}
	return t
}

func stateText(state, cause string) string {
	if state = strings.ReplaceAll(state, "_", " "); cause != "" {
		return state + ": " + cause
	}
	return state
}

func toSecond(t ops.Time) string {
	if t == 0 {
		return ""
	}
	return time.UnixMicro(int64(t)).UTC().Format(time.RFC3339)
}
