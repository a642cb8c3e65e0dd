package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"postrider/fold"
	"postrider/internal/cli/cmdkit"
	"postrider/internal/cli/config"
	"postrider/internal/ops"
	"postrider/internal/postgres"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/outbox"
)

// errVerifyFailed reports that a fold lacks records, has conflicting records, or differs from a node's database.
var errVerifyFailed = errors.New("verification failed")

// fullScanTimeout bounds commands that read a whole fold.
const fullScanTimeout = 24 * time.Hour

func (a *app) foldVerify() *cobra.Command {
	var against, partitions, postgresURL string
	c := &cobra.Command{
		Use:   "verify",
		Short: "Check a fold for missing and conflicting events, across all tenants",
		Long: `Check every run in a fold's database. The exit code is 1 if there are gaps, events parked behind a gap, or conflicts
(records that arrived with two different contents). It is also 1 if the fold has only a mark for an event that the
broker does not deliver, if a node shipped events after the fold had joined and deleted them before they arrived (lost),
or if an online node did not answer the fold's probes when the fold last ran. Missing events count only in the tenants
and partitions that the fold consumes. postrider fold accept accepts their loss. What a retired node lacks is
listed, but fails only the comparison with --against.

With --against, also compare the fold with a node's database, event by event. The exit code is 1 if any event differs:

  missing   shipped by the node, but not in the fold
  extra     in the fold, but never committed by the node
  content   the event has different content on the two sides
  lineage   the two sides disagree about the run's lineage

Events that the node has not shipped yet, that a rewind or a restore undid, that the node has deleted, or that come from
another database with the same node name are counted but are not differences. Events still in transit are reported as
missing; run the command again after they arrive.

With --postgres, also compare the fold with the table postrider.events, in the partitions that the fold writes there.
The fold may be running. The exit code is 1 if any event differs:

  missing    written or pruned by the fold, but not in PostgreSQL
  different  the event has different content on the two sides
  undone     undone by a rewind or a restore, but still in PostgreSQL

Changes that the fold has not written yet, and rows that only PostgreSQL has, are counted but are not differences.

--tenant and --partitions require --against. Use them to limit the comparison to the events that this fold consumes.`,
		Example: "  postrider fold verify -o json\n  postrider fold verify --against postrider.db\n  postrider fold verify --against postrider.db --partitions 0-7\n" +
			"  postrider fold verify --postgres postgres://postrider@db/events",
		Args: func(c *cobra.Command, given []string) error {
			if c.Flags().Changed("against") {
				return a.noArgs(c, given)
			}
			return a.rejectFlags(a.noArgs, "tenant", "partitions")(c, given)
		},
	}
	c.Flags().StringVar(&against, "against", "", "node database `FILE` to compare the fold with")
	c.Flags().StringVar(&partitions, "partitions", "0-15", "`LIST` of partitions that this fold consumes; requires --against")
	c.Flags().StringVar(&postgresURL, "postgres", "", "`URL` of the PostgreSQL database to compare the fold with, or \"off\"")
	config.AllowVariables(c.Flags(), "against", "partitions", "postgres")
	c.RunE = func(c *cobra.Command, _ []string) error {
		if c.Flags().Changed("against") && against == "" { // an unset shell variable must not silently skip the comparison
			return cmdkit.Usagef("--against must not be empty")
		}
		if err := config.CheckPostgres(postgresURL); err != nil && c.Flags().Changed("postgres") {
			return config.FlagError("postgres", err)
		}
		parts, err := record.ParsePartitions(partitions)
		if err != nil {
			return cmdkit.Usagef("--%w", err)
		}
		includes := func(tenant, run string) bool {
			return (!config.OnCommandLine(c, "tenant") || a.tenant == "" || a.tenant == tenant) &&
				slices.Contains(parts, record.Partition(tenant, run))
		}
		return a.withFold(c, fullScanTimeout, func(ctx context.Context, f *fold.Fold) error {
			v, err := a.verify(ctx, f, against, includes)
			if err == nil && postgresURL != "" && postgresURL != "off" {
				v.Postgres, err = postgres.Verify(ctx, f, postgresURL)
			}
			if err != nil {
				return err
			}
			if a.output != "table" {
				err = a.printJSON(ops.AppendJSON(nil, v))
			} else if err = a.verification(v); err == nil && v.Postgres != nil {
				err = a.postgresComparison(v.Postgres)
			}
			if err != nil {
				return err
			}

			if hint := unconfirmedHint(v); hint != "" && a.output == "table" {
				fmt.Fprintln(a.Stderr, "hint:", hint)
			}
			return a.verifyError(v)
		})
	}
	return c
}

// unconfirmedHint names the first offline nodes whose last events may be missing, except one that was compared.
func unconfirmedHint(v verified) string {
	const maxNames = 5
	names := slices.DeleteFunc(slices.Clone(v.Unconfirmed), func(n string) bool { return v.Against != nil && v.Against.Node == n })
	if len(names) == 0 {
		return ""
	}

	list := strings.Join(names[:min(len(names), maxNames)], ", ")
	if more := int(v.UnconfirmedNodes) - (len(v.Unconfirmed) - len(names)) - maxNames; more > 0 {
		list += fmt.Sprintf(" and %d more", more)
	}
	return "these offline nodes have not reported their last shipments, so events may be missing: " + list +
		"; start each node, or check its database with --against FILE"
}

// verifyError names every check that failed, with the remedy for the first that has one. It is nil if all passed.
func (a *app) verifyError(v verified) error {
	var faults []string
	var hint string
	if !v.OK() {
		faults, hint = foldFaults(v.Verification)
	}
	if v.Against != nil && v.Against.Faults > 0 {
		faults = append(faults, fmt.Sprintf("%d differences from node %s", v.Against.Faults, v.Against.Node))
	}
	if p := v.Postgres; p != nil && p.Faults > 0 {
		faults = append(faults, postgres.FormatCount(p.Faults, p.Inexact)+" differences from PostgreSQL at "+p.Address)
		hint = cmp.Or(hint, "to have the fold write the events that it holds again, run UPDATE postrider.partitions SET cursor = ''; "+
			"the table postrider.missing then lists those that it has already pruned")
	}
	if len(faults) == 0 {
		return nil
	}

	err := fmt.Errorf("fold %s: %w: %s", a.foldDB, errVerifyFailed, strings.Join(faults, ", "))
	if hint == "" {
		return err
	}
	return cmdkit.WithHint(err, "%s", hint)
}

func foldFaults(v *fold.Verification) (faults []string, hint string) {
	faults = []string{fmt.Sprintf("%d gaps, %d parked, %d conflicts", v.Gaps, v.Parked, v.Conflicts)}
	if v.Undelivered > 0 {
		faults = append(faults, fmt.Sprintf("%d undelivered", v.Undelivered))
		hint = "check the broker's size limit, then start the fold with --retry-marks"
	}
	if len(v.Silent) > 0 {
		faults = append(faults, fmt.Sprintf("node %s does not answer probes", v.Silent[0].Node))
		hint = "run postrider doctor --broker URL on the node"
	}
	if v.Lost > 0 {
		faults = append(faults, fmt.Sprintf("%d ranges lost", v.Lost))
	}

	switch {
	case hint != "":
		hint += "; to accept the loss instead, run postrider fold accept NODE"
	case v.Lost > 0:
		hint = "the node has deleted the lost events; to accept that, run postrider fold accept NODE"
	case v.Gaps > 0:
		hint = "the running fold requests missing events; if their node is gone, run postrider fold retire NODE"
	}
	return faults, hint
}

// verified is the output of `fold verify -o json`.
type verified struct {
	*fold.Verification
	Against  *fold.Comparison     `json:"against,omitempty"`
	Postgres *postgres.Comparison `json:"postgres,omitempty"`
}

// verify checks the fold, and compares it with the node database in file unless that is empty.
func (a *app) verify(ctx context.Context, f *fold.Fold, file string, includes func(tenant, run string) bool) (v verified, err error) {
	if file == "" {
		v.Verification, err = f.Verify(ctx)
		return v, err
	}
	store, err := sqlite.Open(ctx, file, sqlite.NodeSchema("", file), sqlite.Options{ReadOnly: true, Logger: a.Log})
	if err != nil {
		a.dbFromEnv = false // suppress the hint about POSTRIDER_DB, which names a different file
		if errors.Is(err, sqlite.ErrNotFound) || errors.Is(err, sqlite.ErrForeign) && !errors.Is(err, sqlite.ErrAccess) {
			err = cmdkit.WithHint(err, "set --against to a node's database, such as postrider.db")
		}
		return v, err
	}
	v.Verification, v.Against, err = f.VerifyAgainst(ctx, includes, func(c *fold.Comparer) error { return outbox.History(ctx, store, c) })
	return v, errors.Join(err, store.Close())
}

// appendCount appends a field that is shown only if it is not zero.
func appendCount(fields []string, name string, n int64) []string {
	if n == 0 {
		return fields
	}
	return append(fields, name, number(n))
}

func (a *app) verification(v verified) error {
	counts := appendCount([]string{"runs", number(v.Runs), "records", number(v.Records), "duplicates", number(v.Duplicates), "gaps", number(v.Gaps),
		"parked", number(v.Parked), "conflicts", number(v.Conflicts), "holes", number(v.Holes), "abandoned", number(v.Abandoned),
		"marks", number(v.Marks), "malformed", number(v.Malformed)}, "superseded", v.Superseded)
	counts = appendCount(counts, "pruned", v.Pruned)
	counts = appendCount(counts, "lost", v.Lost)
	counts = appendCount(counts, "retired_nodes", v.RetiredNodes)
	err := a.fields(appendCount(appendCount(counts, "undelivered", v.Undelivered), "other_gaps", v.OtherGaps)...)

	if err == nil && len(v.Silent) > 0 {
		rows := make([][]string, len(v.Silent))
		for i, s := range v.Silent {
			rows[i] = []string{s.Node, s.Tenant}
		}
		err = errors.Join(a.blank(), a.fields("silent", "these nodes did not answer probes while they were online: "+fold.SilentCause), a.table([]string{"NODE", "TENANT"}, rows))
	}

	if err == nil && len(v.Databases) > 0 {
		rows := make([][]string, len(v.Databases))
		for i, d := range v.Databases {
			rows[i] = []string{d.Node, d.ID, number(d.Epoch), number(d.Runs)}
		}
		err = errors.Join(a.blank(), a.fields("note", "more than one database has used these node names; the fold keeps all their histories"),
			a.table([]string{"NODE", "DATABASE", "EPOCH", "RUNS"}, rows))
	}

	if err == nil && len(v.Findings) > 0 {
		err = a.findings(v.Findings, findingLSN)
	}
	if err == nil && len(v.Retired) > 0 {
		err = a.retiredNodes(v.Retired)
	}
	if err != nil || v.Against == nil {
		return err
	}

	w := v.Against
	counts = appendCount([]string{"against", w.Node, "same", number(w.Same), "marks", number(w.Marks), "pending", number(w.Pending),
		"withheld", number(w.Withheld), "removed", number(w.Removed), "undone", number(w.Undone), "faults", number(w.Faults)}, "other", w.Other)
	err = errors.Join(a.blank(), a.fields(appendCount(counts, "pruned", w.Pruned)...))
	if err != nil || w.Faults == 0 {
		return err
	}

	rows := make([][]string, len(w.Differences))
	for i, d := range w.Differences {
		rows[i] = []string{d.Kind, d.Tenant, d.Run, d.Branch, number(d.LSN), d.Detail}
	}
	return errors.Join(a.blank(), a.table([]string{"DIFFERENCE", "TENANT", "RUN", "BRANCH", "LSN", "DETAIL"}, rows))
}

func findingLSN(f *fold.Finding) string {
	switch f.What {
	case "gap":
		return number(f.Missing)
	case "lost":
		return number(f.After+1) + "-" + number(f.LSN)
	}
	return number(f.LSN)
}

// findings prints a table after a blank line.
func (a *app) findings(list []fold.Finding, lsn func(*fold.Finding) string) error {
	rows := make([][]string, len(list))
	for i, w := range list {
		rows[i] = []string{w.What, w.Tenant, w.Node, w.Run, w.Branch, lsn(&w)}
	}
	return errors.Join(a.blank(), a.table([]string{"WHAT", "TENANT", "NODE", "RUN", "BRANCH", "LSN"}, rows))
}

func (a *app) retiredNodes(list []fold.RetiredNode) error {
	rows := make([][]string, len(list))
	for i, r := range list {
		rows[i] = []string{r.Node, number(r.Gaps), number(r.Undelivered), number(r.Lost), number(r.Unconfirmed)}
	}
	return errors.Join(a.blank(),
		a.fields("retired", "the fold lacks events of these retired nodes, or may lack some; "+
			a.name()+" fold retire NODE lists them"),
		a.table([]string{"NODE", "GAPS", "UNDELIVERED", "LOST", "UNCONFIRMED"}, rows))
}

func (a *app) postgresComparison(p *postgres.Comparison) error {
	counts := []string{"postgres", p.Address, "same", number(p.Same), "pending", number(p.Pending), "only_postgres", number(p.OnlyPostgres),
		"missing", postgres.FormatCount(p.Missing, p.Inexact), "different", number(p.Different), "undone", number(p.Undone),
		"faults", postgres.FormatCount(p.Faults, p.Inexact)}
	counts = appendCount(appendCount(appendCount(counts, "marks", p.Marks), "other", p.Other), "accepted", p.Accepted)
	counts = appendCount(counts, "deleted", p.Deleted)
	if err := errors.Join(a.blank(), a.fields(counts...)); err != nil || p.Faults == 0 {
		return err
	}
	rows := make([][]string, len(p.Differences))
	for i, d := range p.Differences {
		rows[i] = []string{d.Kind, d.Tenant, d.Node, d.Run, d.Branch, number(d.FromLSN), postgres.FormatCount(d.Events, d.Inexact)}
	}
	return errors.Join(a.blank(), a.table([]string{"DIFFERENCE", "TENANT", "NODE", "RUN", "BRANCH", "FROM_LSN", "EVENTS"}, rows))
}
