package cli

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"postrider/executor"
	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/sqlite"
)

func (a *App) Inbox() *cobra.Command {
	return a.group(&cobra.Command{
		Use:     "inbox",
		Short:   "Look at the inputs, and decide on those that are stuck",
		Example: "  postrider inbox ls\n  postrider inbox dead\n  postrider inbox requeue 17\n  postrider inbox drop --run run-1",
	}, a.inboxLs(), a.inboxDead(), a.inboxRequeue(), a.inboxDrop())
}

func (a *App) inboxLs() *cobra.Command {
	var states []string
	f := query.InputFilter{}
	c := &cobra.Command{
		Use:   "ls",
		Short: "List inputs in the order in which they are due, those that are not over",
		Long: `List inputs in the order in which they are due. Those that are not over:

  waiting     its time has not come
  pending     due; it waits for its turn, or for what WHY says
  running     in hand
  paused      its run is paused at it
  unhosted    nobody here has its agent
  elsewhere   it belongs to another node, and is about to be handed over

With --state also: dead (set aside after its last attempt), dropped (by an operator), handed-over (to another node),
cancelled (by the agent that sent it), consumed (by a step; listed of one --run). N is what requeue and drop take.`,
		Example: "  postrider inbox ls\n" +
			"  postrider inbox ls --run run-1 --state all\n" +
			"  postrider inbox ls --tenant '' --state paused --state dead -o jsonl",
		Args: a.noArgs,
	}
	c.Flags().StringArrayVar(&states, "state", nil, "only inputs in this `STATE`, or all; may be repeated (default those that are not over)")
	a.inputFlags(c, &f)
	must(c.RegisterFlagCompletionFunc("state", cobra.FixedCompletions(append(slices.Clone(query.InputStates), "all"), cobra.ShellCompDirectiveNoFileComp)))
	c.RunE = func(c *cobra.Command, _ []string) error {
		for _, s := range states {
			if s != "all" && !slices.Contains(query.InputStates, s) {
				return Usagef("--state: %q is not %s or all", s, strings.Join(query.InputStates, ", "))
			}
		}
		switch {
		case len(states) == 0:
			f.States = query.InputStates[:query.LiveStates]
		case !slices.Contains(states, "all"):
			f.States = states
		case f.Run != "":
			f.States = query.InputStates
		default:
			f.States = slices.DeleteFunc(slices.Clone(query.InputStates), func(s string) bool { return s == query.InputConsumed })
		}
		if slices.Contains(f.States, query.InputConsumed) && f.Run == "" {
			return Usagef("--state consumed: --run RUN is missing")
		}
		return a.listInputs(c, f, inboxColumns)
	}
	return c
}

func (a *App) inboxDead() *cobra.Command {
	f := query.InputFilter{States: []string{query.InputDead}}
	c := &cobra.Command{
		Use:   "dead",
		Short: "List the dead letters: inputs that were set aside, and why",
		Long: `List the inputs that were set aside, with the reason. Nothing happens to them until somebody decides:

  postrider inbox requeue N   gives one to its run again, once the cause is mended
  postrider inbox drop N      gives it up; it stays listed with inbox ls --state dropped

What came in and is no input at all, from a broker, can only be dropped. One for a run that is done or failed can be
requeued after postrider runs reopen RUN.`,
		Example: "  postrider inbox dead\n  postrider inbox dead --run run-1 --data\n  postrider inbox dead --tenant '' -o json",
		Args:    a.noArgs,
	}
	a.inputFlags(c, &f)
	c.RunE = func(c *cobra.Command, _ []string) error { return a.listInputs(c, f, deadColumns) }
	return c
}

// inputFlags are those of what lists inputs.
func (a *App) inputFlags(c *cobra.Command, f *query.InputFilter) {
	c.Flags().StringVar(&f.Run, "run", "", "only inputs of this `RUN`")
	c.Flags().StringVar(&f.Agent, "agent", "", "only inputs for this `AGENT`")
	c.Flags().BoolVar(&f.Data, "data", false, "with the data of each, as far as a table has room")
	c.Flags().IntVar(&f.Limit, "limit", 100, fmt.Sprintf("at most `N` inputs, up to %d", maxListed))
	c.Flags().Int64Var(&f.After, "after", 0, "only inputs behind the one with this `N`")
	must(c.RegisterFlagCompletionFunc("run", a.completeRun(0)))
	must(c.RegisterFlagCompletionFunc("agent", a.completeAgent))
}

// must is for what only a mistake in this package can make fail.
func must(err error) {
	if err != nil {
		panic(err)
	}
}

var (
	inboxColumns = []string{"N", "TENANT", "RUN", "AGENT", "ID", "TYPE", "STATE", "DUE", "ATTEMPTS", "NEXT TRY", "WHY"}
	deadColumns  = []string{"N", "TENANT", "RUN", "AGENT", "ID", "TYPE", "FROM", "DIED", "ATTEMPTS", "WHY"}
)

// inputRow is an input under one of the heads above.
func inputRow(in *query.InputInfo, columns []string) []string {
	agent := in.Agent
	if in.Node != "" {
		agent += "@" + in.Node
	}
	why := in.Reason
	if in.LastError != "" && why == "" {
		why = cause(in.LastError)
	}
	cells := map[string]string{"N": number(in.Row), "TENANT": in.Tenant, "RUN": in.Run, "AGENT": agent, "ID": cut(in.ID, 80), "TYPE": cut(in.Type, 80), "STATE": in.State,
		"DUE": stamp(in.DueUS), "ATTEMPTS": number(in.Attempts), "NEXT TRY": stamp(in.NextUS), "FROM": cut(in.Source, 120), "DIED": stamp(in.EndedUS),
		"WHY": cut(cause(why), 200)}
	row := make([]string, len(columns))
	for i, name := range columns {
		row[i] = cells[name]
	}
	return row
}

func (a *App) listInputs(c *cobra.Command, f query.InputFilter, columns []string) error {
	switch {
	case f.Limit < 1 || f.Limit > maxListed:
		return Usagef("--limit: %d is not 1 to %d", f.Limit, maxListed)
	case f.After < 0:
		return Usagef("--after: %d is negative", f.After)
	}
	f.Tenant = a.tenant
	return a.withNode(c, true, func(ctx context.Context, store *sqlite.Store) error {
		return a.printInputs(ctx, store, f, columns)
	})
}

// dataInputs is how many inputs one look reads with their data, each of which may have 8 MiB.
const dataInputs = 16

func (a *App) printInputs(ctx context.Context, store *sqlite.Store, f query.InputFilter, columns []string) error {
	out := list{app: a}
	var rows [][]string
	listed, left, more := 0, f.Limit, true
	for more && left > 0 {
		if f.Limit = left; f.Data {
			f.Limit = min(left, dataInputs)
		}
		var inputs []query.InputInfo
		var err error
		inputs, more, err = query.Inputs(ctx, store, f)
		if err != nil {
			return err
		}
		for i := range inputs {
			in := &inputs[i]
			if a.output == "table" {
				row := inputRow(in, columns)
				if f.Data {
					row = append(row, cut(string(in.Data), 200))
				}
				rows = append(rows, row)
			} else if err := out.add(object(inputPairs(in, f.Data)...)); err != nil {
				return err
			}
			f.After = in.Row
		}
		listed, left = listed+len(inputs), left-len(inputs)
	}
	if listed == 0 && f.Run != "" && f.Tenant != "" { // nothing to list, or no such run?
		if err := knownRun(ctx, store, f.Tenant, f.Run); err != nil {
			return err
		}
	}
	var err error
	if a.output == "table" {
		if f.Data {
			columns = append(slices.Clone(columns), "DATA")
		}
		err = a.table(columns, rows)
	} else {
		err = out.end()
	}
	if err == nil && more {
		fmt.Fprintf(a.Stderr, "there are more: --after %d lists them\n", f.After)
	}
	return err
}

// knownRun fails when there is neither a run of that name nor an input for one: those for other nodes, and those that came
// malformed, have no run here.
func knownRun(ctx context.Context, store *sqlite.Store, tenant, run string) error {
	_, err := query.TailFrom(ctx, store, tenant, run, 0)
	if !errors.Is(err, executor.ErrNotFound) {
		return err
	}
	inputs, _, other := query.Inputs(ctx, store, query.InputFilter{Tenant: tenant, Run: run, States: query.InputStates, Limit: 1})
	if other != nil {
		return other
	}
	if len(inputs) == 0 {
		return noRun(err)
	}
	return nil
}

// inputPairs is an input for object.
func inputPairs(in *query.InputInfo, data bool) []any {
	pairs := []any{"n", in.Row, "tenant", in.Tenant, "run", in.Run, "agent", in.Agent, "node", in.Node, "id", in.ID, "type", in.Type, "source", in.Source,
		"state", in.State, "reason", in.Reason, "attempts", in.Attempts, "last_error", in.LastError, "next_try_at", stampOrNull(in.NextUS),
		"arrived_at", stampOrNull(in.ArrivedUS), "due_at", stampOrNull(in.DueUS), "expires_at", stampOrNull(in.ExpiresUS), "ended_at", stampOrNull(in.EndedUS),
		"branch", in.Branch, "step", in.Step, "hops", in.Hops, "correlation", in.Correlation, "causation", in.Causation, "traceparent", in.Trace}
	if data {
		pairs = append(pairs, payload(in.Data)...)
	}
	return pairs
}

// payload is data for object, as it came: what is not JSON in base64.
func payload(data []byte) []any {
	if utf8.Valid(data) && json.Valid(data) {
		return []any{"data", raw(data)}
	}
	return []any{"data_base64", base64.StdEncoding.EncodeToString(data)}
}

func (a *App) inboxRequeue() *cobra.Command {
	return a.operation("requeue", "Give dead letters to their runs again", `Give dead letters to their runs again: under the same id, at the same place in the order, with all attempts again. One
whose time to expire has passed does not expire again. The node may be running.

With numbers, all of them are requeued or none; with --run or --all, those that can be, and the others are named. What
came in malformed cannot be; nor what is for a run that is done or failed, before postrider runs reopen RUN. The input
that a run is paused at is not dead: postrider runs resume RUN tries it again.`,
		"  postrider inbox requeue 17 18\n  postrider inbox requeue --run run-1 --reason 'disk replaced'\n  postrider inbox requeue --all --tenant ''",
		admin.Requeue, a.completeInput([]string{query.InputDead}, false)) // one that is malformed cannot be requeued
}

func (a *App) inboxDrop() *cobra.Command {
	return a.operation("drop", "Give inputs up for good", `Give up inputs that are dead or not over yet: by number, or with --run and --all the dead letters there are. A step in
hand with one changes nothing any more, and a run that is paused at one goes on with the next. Nothing is deleted: they
stay listed with postrider inbox ls --state dropped, and their ids stay taken. The node may be running.`,
		"  postrider inbox drop 17 --reason 'ordered twice'\n  postrider inbox drop --run run-1\n  postrider inbox drop --all",
		admin.Drop, a.completeInput(append([]string{query.InputDead}, query.InputStates[:query.LiveStates]...), true))
}

// listed is what the commands of a group are about.
var listed = map[string]string{"inbox": "input", "outbox": "record"}

// operation is a command that handles inputs or records, of which offer completes the numbers.
func (a *App) operation(name, short, long, example string,
	do func(context.Context, *sqlite.Store, admin.Selection, string) ([]admin.Handled, error), offer cobra.CompletionFunc) *cobra.Command {
	var which admin.Selection
	var reason string
	c := &cobra.Command{
		Use:               name + " {N… | --run RUN | --all}",
		Short:             short,
		Long:              long,
		Example:           example,
		ValidArgsFunction: offer,
	}
	c.Flags().StringVar(&which.Run, "run", "", "all dead letters of this `RUN`")
	c.Flags().BoolVar(&which.All, "all", false, "all dead letters of the tenant")
	c.Flags().StringVar(&reason, "reason", "", "`TEXT` that is kept with what was done")
	must(c.RegisterFlagCompletionFunc("run", a.completeRun(0)))
	c.RunE = func(c *cobra.Command, given []string) error {
		group := c.Parent().Name()
		usage := func(format string, args ...any) error {
			return WithHint(Usagef(format, args...), "usage: %s; postrider %s ls and %[2]s dead list the numbers", c.UseLine(), group)
		}
		if c.Flags().Changed("run") && which.Run == "" {
			return usage("--run must not be empty")
		}
		switch {
		case len(given) > 0 && (which.Run != "" || which.All), which.Run != "" && which.All:
			return usage("numbers, --run and --all exclude each other")
		case len(given) == 0 && which.Run == "" && !which.All:
			return usage("%s: no %s is named", c.CommandPath(), listed[group])
		}
		for _, arg := range given {
			n, err := strconv.ParseInt(arg, 10, 64)
			if err != nil || n < 1 {
				return usage("%q is no number", arg)
			}
			which.Rows = append(which.Rows, n)
		}
		which.Tenant = a.tenant
		return a.withNode(c, false, func(ctx context.Context, store *sqlite.Store) error {
			all, err := do(ctx, store, which, reason)
			if err != nil {
				return getOn(group, err)
			}
			if len(all) == 0 && which.Run != "" && a.tenant != "" {
				if err := knownRun(ctx, store, a.tenant, which.Run); err != nil {
					return err
				}
			}
			return a.printHandled(group, name, all)
		})
	}
	return c
}

// getOn says what there is to do about what cannot be requeued or dropped, of inbox or outbox.
func getOn(group string, err error) error {
	if errors.Is(err, executor.ErrNotFound) {
		return WithHint(err, "postrider %[1]s dead --tenant '' lists the dead letters of a database, %[1]s ls what is not over", group)
	}
	r, ok := errors.AsType[*admin.Refusal](err)
	if !ok {
		return err
	}
	switch r.Helps {
	case "resume":
		return WithHint(err, "postrider runs resume RUN tries it again, postrider inbox drop %d has the run go on without it", r.Row)
	case "reopen":
		return WithHint(err, "postrider runs reopen RUN has the run take inputs again, postrider inbox drop %d gives this one up", r.Row)
	case "drop":
		return WithHint(err, "postrider %s drop %d gives it up", group, r.Row)
	}
	return WithHint(err, "postrider %s ls --run RUN --state all lists what became of a run's %ss", group, listed[group])
}

func (a *App) printHandled(group, action string, all []admin.Handled) error {
	done := action + map[string]string{"requeue": "d", "drop": "ped"}[action]
	var refused error
	n := 0
	for _, h := range all {
		if h.Refused != nil {
			n++
			refused = cmp.Or(refused, error(h.Refused))
		}
	}
	if n > 0 && n == len(all) { // then it failed
		return getOn(group, fmt.Errorf("none of %d dead letters can be %s: %w", n, done, refused))
	}
	out := list{app: a}
	var rows [][]string
	for _, h := range all {
		result, note := done, ""
		if h.Refused != nil {
			result, note = "left", h.Refused.Text
		} else if h.NoExpiry {
			note = "its time to expire had passed; it does not expire again"
		}
		if a.output == "table" {
			rows = append(rows, []string{number(h.Row), h.Tenant, h.Run, cut(h.ID, 80), result, cut(note, 300)})
		} else if err := out.add(object("n", h.Row, "tenant", h.Tenant, "run", h.Run, "id", h.ID, "result", result, "note", note)); err != nil {
			return err
		}
	}
	if a.output == "table" {
		return a.table([]string{"N", "TENANT", "RUN", "ID", "RESULT", "NOTE"}, rows)
	}
	return out.end()
}
