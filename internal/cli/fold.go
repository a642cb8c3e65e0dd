package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"postrider/fold"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/node"
	"postrider/outbox"
)

// errUnsound: a fold lacks records or has two contents for one.
var errUnsound = errors.New("not sound")

func (a *App) Fold() *cobra.Command {
	var o node.FoldOptions
	var partitions string
	c := &cobra.Command{
		Use:   "fold",
		Short: "Count every event of the nodes exactly once",
		Long: `Subscribe to the events of all nodes and keep each exactly once in a database, which is made when it is missing. Several
folds share the work by partition. --tenant limits a fold to one tenant.

What is missing, also the end of a quiet run, or all that was shipped before the fold was there, the nodes send again, as long as
they keep it (--keep-shipped). An event that does not come even so is a mark after some times: "acknowledged but not delivered".

` + brokerHelp,
		Example: "  postrider fold --broker tcp://broker:1883\n  postrider fold --broker tcp://broker:1883 --partitions 0-7 --name east --db east.db",
		Args:    a.noArgs,
	}
	c.PersistentFlags().StringVar(&a.foldDB, "db", "postrider.fold.db", "database `FILE` of the fold")
	brokerFlags(c.Flags(), &o.Broker, " (required)")
	c.Flags().StringVar(&o.Name, "name", "", "`NAME` of the fold (default the host's name and a random suffix, kept in the database)")
	c.Flags().StringVar(&partitions, "partitions", "0-15", "`LIST` of the partitions to take, such as 0-3,7")
	c.Flags().StringVar(&o.Tenant, "tenant", "", "`NAME` of the only tenant to take (default all)")
	c.Flags().BoolVar(&o.RetryMarks, "retry-marks", false, "ask again for all events in whose place there are marks")
	topicRoot(c.Flags(), &o.TopicRoot)
	listen(c.Flags(), &o.Listen, "127.0.0.1:8422")
	c.RunE = func(c *cobra.Command, _ []string) (err error) {
		if o.Partitions, err = record.ParsePartitions(partitions); err != nil {
			return Usagef("--%w", err)
		}
		if o.Name != "" {
			if err := record.CheckName(o.Name); err != nil {
				return Usagef("--name: %w", err)
			}
		}
		if err := record.CheckRoot(o.TopicRoot); err != nil {
			return Usagef("--topic-root: %w", err)
		}
		if err := checkListen(&o.Listen); err != nil {
			return err
		}
		if err := checkBrokerFlags(o.Broker); err != nil {
			return err
		}
		if o.Tenant != "" {
			if err := record.CheckName(o.Tenant); err != nil {
				return Usagef("--tenant: %w", err)
			}
		}
		o.Logger = a.Log
		return untilSignal(c.Context(), a, a.runFold, o)
	}
	c.AddCommand(a.foldShow(), a.foldVerify())
	return c
}

func (a *App) runFold(ctx context.Context, o node.FoldOptions) error {
	return node.RunFold(ctx, a.foldDB, o)
}

// wholeFold bounds what reads all that a fold holds.
const wholeFold = 24 * time.Hour

func (a *App) withFold(c *cobra.Command, limit time.Duration, use func(ctx context.Context, f *fold.Fold) error) error {
	ctx, cancel := context.WithTimeout(c.Context(), limit)
	defer cancel()
	f, err := fold.Open(ctx, a.foldDB, fold.Options{Store: sqlite.Options{ReadOnly: true, Logger: a.Log}})
	if errors.Is(err, sqlite.ErrForeign) {
		if beside := node.DevFoldPath(a.foldDB); exists(beside) {
			err = WithHint(err, "the fold of a node of that name is in %s", beside)
		}
	}
	if errors.Is(err, sqlite.ErrNotFound) {
		err = WithHint(err, "postrider fold or postrider dev makes one; --db names it")
	}
	if err != nil {
		return err
	}
	return errors.Join(use(ctx, f), f.Close())
}

func (a *App) foldShow() *cobra.Command {
	var node string
	var branches bool
	c := &cobra.Command{
		Use:   "show RUN",
		Short: "Show a run's events as they arrived: the live lineage, in order, up to the first gap",
		Long: `Show what has happened in a run: the events of its live lineage, in order, up to the first gap. What a rewind or a restore
has undone is not among them. The table names holes: what the node had removed (--keep-shipped) before it arrived here.

--branches shows all that is held of the run: each branch, where it forked, whether it is live, and how many of its events
are shown, parked behind a gap, or abandoned. As JSON the events themselves are with them.`,
		Example:           "  postrider fold show run-1\n  postrider fold show run-1 --node line-1 -o json\n  postrider fold show run-1 --branches",
		Args:              args(1, "RUN"),
		ValidArgsFunction: a.completeFolded,
	}
	c.Flags().StringVar(&node, "node", "", "`NAME` of the run's node, where several have one of that name")
	c.Flags().BoolVar(&branches, "branches", false, "all branches, also what was undone or waits behind a gap")
	c.RunE = func(c *cobra.Command, given []string) error {
		if err := a.oneTenant(); err != nil {
			return err
		}
		show := a.showLineage
		if branches {
			show = a.showBranches
		}
		return a.withFold(c, patience, func(ctx context.Context, f *fold.Fold) error {
			err := show(ctx, f, given[0], node)
			if _, ok := errors.AsType[*fold.AmbiguousError](err); ok {
				return WithHint(&UsageError{err}, "--node NAME says which")
			}
			if errors.Is(err, fold.ErrNotFound) && node != "" {
				return elsewhere(ctx, f, a.tenant, given[0], err)
			}
			if errors.Is(err, fold.ErrNotFound) {
				return WithHint(err, "no event of it has arrived here: postrider outbox ls lists, on its node, what is not shipped yet; --tenant NAME names another tenant")
			}
			return err
		})
	}
	return c
}

func (a *App) showLineage(ctx context.Context, f *fold.Fold, run, node string) error {
	s, err := f.Show(ctx, a.tenant, run, node)
	if err != nil {
		return err
	}
	switch a.output {
	case "json":
		return a.printJSON(s.AppendJSON(nil))
	case "jsonl":
		out := list{app: a}
		for i := range s.Records {
			if err := out.add(s.Records[i].AppendJSON(nil)); err != nil {
				return err
			}
		}
		return out.end()
	}
	fields := []string{"tenant", s.Tenant, "node", s.Node, "run", s.Run, "branch", s.Branch, "lsn", number(s.LSN)}
	var holes []string
	for _, h := range s.Holes {
		holes = append(holes, number(h[0])+"-"+number(h[1]))
	}
	if len(holes) > 0 {
		fields = append(fields, "holes", "LSN "+strings.Join(holes, ", ")+": the node no longer had them when this fold asked")
	}
	if err := a.fields(fields...); err != nil {
		return err
	}
	if err := a.blank(); err != nil {
		return err
	}
	rows := make([][]string, len(s.Records))
	for i, r := range s.Records {
		rows[i] = []string{number(r.LSN), r.Branch, r.Type, cut(string(r.Data), 200)}
	}
	return a.table([]string{"LSN", "BRANCH", "TYPE", "DATA"}, rows)
}

func (a *App) showBranches(ctx context.Context, f *fold.Fold, run, node string) error {
	all, err := f.Branches(ctx, a.tenant, run, node)
	if err != nil {
		return err
	}
	switch a.output {
	case "json":
		return a.printJSON(all.AppendJSON(nil))
	case "jsonl":
		out := list{app: a}
		for i := range all.Branches {
			if err := out.add(all.Branches[i].AppendJSON(nil)); err != nil {
				return err
			}
		}
		return out.end()
	}
	if err := a.fields("tenant", all.Tenant, "node", all.Node, "run", all.Run); err != nil {
		return err
	}
	if err := a.blank(); err != nil {
		return err
	}
	rows := make([][]string, len(all.Branches))
	for i, b := range all.Branches {
		live := yesNo(b.Live)
		if !b.Known {
			live = "unknown"
		}
		rows[i] = []string{
			b.Branch, number(b.Gen), number(b.Epoch), live, b.Parent, number(b.ForkStep), number(b.ForkLSN),
			number(b.Shown), number(b.Parked), number(b.Abandoned),
		}
	}
	return a.table([]string{"BRANCH", "GEN", "EPOCH", "LIVE", "PARENT", "FORK STEP", "FORK LSN", "SHOWN", "PARKED", "ABANDONED"}, rows)
}

// elsewhere adds to err, that a run is not known of one node, of which nodes it is.
func elsewhere(ctx context.Context, f *fold.Fold, tenant, run string, err error) error {
	s, other := f.Show(ctx, tenant, run, "")
	if several, ok := errors.AsType[*fold.AmbiguousError](other); ok {
		return WithHint(err, "nodes with a run of that name: %s", strings.Join(several.Nodes, ", "))
	}
	if other == nil {
		return WithHint(err, "node %s has a run of that name", s.Node)
	}
	return err
}

func (a *App) foldVerify() *cobra.Command {
	var against, partitions string
	c := &cobra.Command{
		Use:   "verify",
		Short: "Say whether anything is missing or contradicts itself, in all tenants",
		Long: `Go through all that a fold holds. Exit code 1 when there are gaps, events parked behind a gap, or records that came with
two contents.

--against compares it, event by event, with the database of a node, and lists what differs: missing (shipped, and not here),
extra (here, and never made), content, lineage. What the node has yet to ship, what a rewind or a restore has undone, and what
was removed there are no differences; they are counted. Events on their way are missing: ask again once they have arrived.`,
		Example: "  postrider fold verify -o json\n  postrider fold verify --against postrider.db\n  postrider fold verify --against postrider.db --partitions 0-7",
		Args: func(c *cobra.Command, given []string) error {
			if c.Flags().Changed("against") {
				return a.noArgs(c, given)
			}
			return a.without(a.noArgs, "tenant", "partitions")(c, given)
		},
	}
	c.Flags().StringVar(&against, "against", "", "`FILE` of a node's database to compare with; --tenant and --partitions say what of it this fold takes")
	c.Flags().StringVar(&partitions, "partitions", "0-15", "`LIST` of the partitions that this fold takes")
	c.RunE = func(c *cobra.Command, _ []string) error {
		if c.Flags().Changed("against") && against == "" { // a script's variable that is not set must not pass for a comparison
			return Usagef("--against must not be empty")
		}
		parts, err := record.ParsePartitions(partitions)
		if err != nil {
			return Usagef("--%w", err)
		}
		takes := func(tenant, run string) bool {
			return (!a.given(c, "tenant") || a.tenant == "" || a.tenant == tenant) && slices.Contains(parts, record.Partition(tenant, run))
		}
		return a.withFold(c, wholeFold, func(ctx context.Context, f *fold.Fold) error {
			v := verified{}
			if v.Verification, err = f.Verify(ctx); err != nil {
				return err
			}
			if against != "" {
				if v.Against, err = a.compare(ctx, f, against, takes); err != nil {
					return err
				}
			}
			if a.output != "table" {
				err = a.printJSON(appendJSON(nil, v))
			} else {
				err = a.verification(v)
			}
			switch {
			case err != nil:
				return err
			case !v.OK():
				return fmt.Errorf("fold %s is %w: %d gaps, %d parked, %d conflicts", a.foldDB, errUnsound, v.Gaps, v.Parked, v.Conflicts)
			case v.Against != nil && v.Against.Faults > 0:
				return fmt.Errorf("fold %s is %w: %d differences from node %s", a.foldDB, errUnsound, v.Against.Faults, v.Against.Node)
			}
			return nil
		})
	}
	return c
}

// verified is what `fold verify -o json` prints.
type verified struct {
	*fold.Verification
	Against *fold.Comparison `json:"against,omitempty"`
}

func (a *App) compare(ctx context.Context, f *fold.Fold, file string, takes func(tenant, run string) bool) (*fold.Comparison, error) {
	store, err := sqlite.Open(ctx, file, sqlite.NodeSchema("", file), sqlite.Options{ReadOnly: true, Logger: a.Log})
	if err != nil {
		a.fromEnv = nil // what is said of POSTRIDER_DB is about another file
		if errors.Is(err, sqlite.ErrNotFound) || errors.Is(err, sqlite.ErrForeign) && !errors.Is(err, sqlite.ErrAccess) {
			err = WithHint(err, "--against FILE names the database of a node, such as postrider.db")
		}
		return nil, err
	}
	c, err := f.Compare(ctx, takes, func(c *fold.Comparer) error { return outbox.History(ctx, store, c) })
	return c, errors.Join(err, store.Close())
}

func (a *App) verification(v verified) error {
	err := a.fields("runs", number(v.Runs), "records", number(v.Records), "duplicates", number(v.Duplicates), "gaps", number(v.Gaps),
		"parked", number(v.Parked), "conflicts", number(v.Conflicts), "holes", number(v.Holes), "abandoned", number(v.Abandoned),
		"marks", number(v.Marks), "malformed", number(v.Malformed))
	if err == nil && len(v.Findings) > 0 {
		rows := make([][]string, len(v.Findings))
		for i, w := range v.Findings {
			lsn := number(w.LSN)
			if w.What == "gap" {
				lsn = number(w.Missing)
			}
			rows[i] = []string{w.What, w.Tenant, w.Node, w.Run, w.Branch, lsn}
		}
		err = errors.Join(a.blank(), a.table([]string{"WHAT", "TENANT", "NODE", "RUN", "BRANCH", "LSN"}, rows))
	}
	if err != nil || v.Against == nil {
		return err
	}
	w := v.Against
	err = errors.Join(a.blank(), a.fields("against", w.Node, "same", number(w.Same), "marks", number(w.Marks), "pending", number(w.Pending),
		"withheld", number(w.Withheld), "removed", number(w.Removed), "undone", number(w.Undone), "faults", number(w.Faults)))
	if err != nil || w.Faults == 0 {
		return err
	}
	rows := make([][]string, len(w.Differences))
	for i, d := range w.Differences {
		rows[i] = []string{d.Kind, d.Tenant, d.Run, d.Branch, number(d.LSN), d.Detail}
	}
	return errors.Join(a.blank(), a.table([]string{"DIFFERENCE", "TENANT", "RUN", "BRANCH", "LSN", "DETAIL"}, rows))
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
