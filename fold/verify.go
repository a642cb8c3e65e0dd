package fold

import (
	"context"
	"database/sql"
	"fmt"
	"math"

	"postrider/internal/sqlite"
)

// Verification is the result of Verify. Its JSON form is the output of `postrider fold verify -o json`.
// Records is the sum of the shown, parked and abandoned events.
type Verification struct {
	Runs       int64 `json:"runs"`       // a name that was used again counts once for each history
	Records    int64 `json:"records"`    // distinct stored keys
	Duplicates int64 `json:"duplicates"` // redeliveries of records that were already stored
	Gaps       int64 `json:"gaps"`
	Parked     int64 `json:"parked"` // events that are stored but not shown, because they follow a gap
	Conflicts  int64 `json:"conflicts"`
	Holes      int64 `json:"holes"`     // LSN ranges that retention deleted at the node
	Abandoned  int64 `json:"abandoned"` // events undone by a rewind or a restore
	Marks      int64 `json:"marks"`     // keys for which only a mark is stored; included in Records
	Malformed  int64 `json:"malformed"` // invalid messages; they belong to no run and do not affect OK

	// Pruned counts the events that retention has deleted. They are not included in Records.
	Pruned int64 `json:"pruned,omitempty"`
	// Superseded counts the versions that a restored node has disowned. They are not included in Records.
	Superseded int64 `json:"superseded,omitempty"`
	// Databases lists up to 1,000 databases that have used the same node name as another. They do not affect OK.
	Databases []Database `json:"databases,omitempty"`
	// Undelivered counts the marks for events that the node has but the broker does not deliver. They are included in
	// Marks.
	Undelivered int64 `json:"undelivered,omitempty"`
	// Silent lists the nodes that did not answer the fold's probes when it last checked.
	Silent []SilentNode `json:"silent,omitempty"`
	// OtherGaps counts the gaps in tenants and partitions that the fold no longer consumes. They are not included in
	// Gaps, and neither they nor their parked events affect OK.
	OtherGaps int64 `json:"other_gaps,omitempty"`
	// Lost counts the ranges of events that a node shipped after the fold had joined, and deleted before they arrived.
	// Accept resets it.
	Lost int64 `json:"lost,omitempty"`
	// RetiredNodes counts the retired nodes. Retired lists up to 1,000 of them that lack events or may lack some, by
	// name. Their missing events and their silence are in no other field, and do not affect OK.
	RetiredNodes int64         `json:"retired_nodes,omitempty"`
	Retired      []RetiredNode `json:"retired,omitempty"`
	// UnconfirmedNodes counts the offline nodes that are not retired and whose last heads did not arrive, so that the fold
	// cannot tell whether it has their last events. Unconfirmed lists up to 1,000 of them, by name. They do not affect OK.
	UnconfirmedNodes int64    `json:"unconfirmed_nodes,omitempty"`
	Unconfirmed      []string `json:"unconfirmed,omitempty"`

	// Findings lists up to 1,000 each of gaps, undelivered events, lost ranges and conflicts. Each group is sorted by
	// tenant, run and node.
	Findings []Finding `json:"-"`
}

// OK reports whether there are no gaps, undelivered or lost events, silent nodes or conflicts. Parked events imply a
// gap.
func (v *Verification) OK() bool {
	return v.Gaps == 0 && v.Undelivered == 0 && v.Lost == 0 && len(v.Silent) == 0 && v.Conflicts == 0
}

// RetiredNode is what a retired node lacks. Its fields are those of Verification and NodeInfo.
type RetiredNode struct {
	Node        string `json:"node"`
	Gaps        int64  `json:"gaps"`
	Undelivered int64  `json:"undelivered"`
	Lost        int64  `json:"lost"`
	Unconfirmed int64  `json:"unconfirmed"`
}

// missing finds the gaps, undelivered and lost events, and silent nodes in the fold's tenants and partitions. Those of
// retired nodes are counted separately.
func (v *Verification) missing(ctx context.Context, tx *sql.Tx) error {
	own, err := readScope(ctx, tx)
	if err != nil {
		return err
	}

	nodes, err := readNodes(ctx, tx, false, NodeFilter{Retired: true}, "", math.MaxInt)
	if err != nil {
		return err
	}
	retired := make(map[string]*RetiredNode, len(nodes))
	for _, n := range nodes {
		retired[n.Node] = &RetiredNode{Node: n.Node, Unconfirmed: n.Unconfirmed}
	}

	if err := v.gaps(ctx, tx, own, retired); err != nil {
		return err
	}
	if err := correctGapStarts(ctx, tx, v.Findings); err != nil {
		return err
	}
	if err := v.unconfirmed(ctx, tx, own); err != nil {
		return err
	}

	undelivered, lost, err := listUnrepairable(ctx, tx, own)
	if err != nil {
		return err
	}
	for _, e := range undelivered {
		if r := retired[e.Node]; r != nil {
			r.Undelivered++
		} else {
			v.add(&v.Undelivered, e)
		}
	}
	for _, l := range lost {
		if r := retired[l.Node]; r != nil {
			r.Lost++
		} else {
			v.add(&v.Lost, l)
		}
	}

	v.RetiredNodes = int64(len(nodes))
	for _, n := range nodes {
		if r := *retired[n.Node]; r != (RetiredNode{Node: n.Node}) && len(v.Retired) < maxFindings {
			v.Retired = append(v.Retired, r)
		}
	}

	alarms, err := readAlarms(ctx, tx)
	for _, s := range alarms.silent() {
		if retired[s.Node] == nil {
			v.Silent = append(v.Silent, s)
		}
	}
	return err
}

// unconfirmed finds the offline nodes with unconfirmed shipments. That number proves nothing for a 0.1.0 node, which has
// no database ID, or at a fold that does not receive the heads of all tenants and partitions.
func (v *Verification) unconfirmed(ctx context.Context, tx *sql.Tx, own scope) error {
	if own != fullScope {
		return nil
	}

	return sqlite.EachRow(ctx, tx, "list the nodes with unconfirmed shipments", `
		SELECT n.name
		FROM presence p
		CROSS JOIN node n ON n.name = p.node
		WHERE p.announced = 'offline'
			AND p.db <> ''
			AND `+unconfirmedSQL+` > 0
			AND NOT EXISTS (SELECT 1 FROM retired x WHERE x.node = n.id)
		ORDER BY p.node`,
		nil, func(rows *sql.Rows) error {
			var name string
			err := rows.Scan(&name)
			v.UnconfirmedNodes++
			if v.UnconfirmedNodes <= maxFindings {
				v.Unconfirmed = append(v.Unconfirmed, name)
			}
			return err
		})
}

// add counts a finding, and lists it unless its group is full.
func (v *Verification) add(count *int64, f Finding) {
	*count++
	if *count <= maxFindings {
		v.Findings = append(v.Findings, f)
	}
}

// listUnrepairable returns the missing events in a scope that the fold no longer requests.
func listUnrepairable(ctx context.Context, tx sqlite.ReadTx, own scope) (undelivered, lost []Finding, err error) {
	marked, err := listUndelivered(ctx, tx, own)
	if err != nil {
		return nil, nil, err
	}
	for _, e := range marked {
		undelivered = append(undelivered, Finding{
			What:   "undelivered",
			Tenant: e.tenant,
			Node:   e.node,
			Run:    e.runName,
			Branch: e.ulid,
			LSN:    e.lsn,
		})
	}

	lost, err = listLost(ctx, tx, own)
	return undelivered, lost, err
}

func (v *Verification) gaps(ctx context.Context, tx *sql.Tx, own scope, retired map[string]*RetiredNode) error {
	// This repeats the parked view over the materialized gaps, so that the expensive search for gaps runs only once.
	return sqlite.EachRow(ctx, tx, "list gaps", `
		WITH g AS MATERIALIZED (SELECT run, head, branch, after, missing, next FROM gap),
		parked AS (
			SELECT count(*) AS n
			FROM (SELECT head, min(next) AS next FROM g GROUP BY head) f
			JOIN lineage c ON c.head = f.head
			JOIN record r ON r.branch = c.branch
				AND r.shown = 1
				AND r.lsn > c.lo
				AND r.lsn <= c.hi
				AND r.lsn >= f.next
		)
		SELECT
			(SELECT n FROM parked),
			r.tenant,
			n.name,
			r.name,
			b.ulid,
			g.after,
			g.missing,
			coalesce(g.next, 0)
		FROM g
		JOIN run r ON r.id = g.run
		JOIN node n ON n.id = r.node
		JOIN branch b ON b.id = g.branch
		ORDER BY r.tenant, r.name, n.name, b.ulid, g.after`,
		nil, func(rows *sql.Rows) error {
			g := Finding{What: "gap"}
			err := rows.Scan(&v.Parked, &g.Tenant, &g.Node, &g.Run, &g.Branch, &g.After, &g.Missing, &g.LSN)
			if err != nil {
				return err
			}

			switch {
			case !own.hasRun(g.Tenant, g.Run):
				v.OtherGaps++
			case retired[g.Node] != nil:
				retired[g.Node].Gaps++
			default:
				v.add(&v.Gaps, g)
			}
			return nil
		})
}

func (v *Verification) conflicts(ctx context.Context, tx *sql.Tx) error {
	return sqlite.EachRow(ctx, tx, "list conflicts", `
		SELECT r.tenant, n.name, r.name, b.ulid, c.lsn, c.contents
		FROM conflict c
		JOIN run r ON r.id = c.run
		JOIN node n ON n.id = r.node
		JOIN branch b ON b.id = c.branch
		ORDER BY r.tenant, r.name, n.name, b.ulid, c.lsn
		LIMIT ?`,
		[]any{maxFindings}, func(rows *sql.Rows) error {
			c := Finding{What: "conflict"}
			if err := rows.Scan(&c.Tenant, &c.Node, &c.Run, &c.Branch, &c.LSN, &c.Contents); err != nil {
				return err
			}
			v.Findings = append(v.Findings, c)
			return nil
		})
}

// Finding is one gap, undelivered event, lost range or conflict in a run. A lost range is the LSNs (After, LSN].
type Finding struct {
	What              string // "gap", "undelivered", "lost" or "conflict"
	Tenant, Node, Run string
	Branch            string // the branch of the event, or of the first event after the gap
	After             int64  // gap: LSN of the last event before the gap, even if it is pruned, or 0 if there is none
	Missing           int64  // gap: LSN of a missing event
	// LSN is the event's LSN. For a gap, it is that of the first event after the gap, or 0 if none has arrived.
	LSN      int64
	Contents int64 // conflict: the number of versions
}

// maxFindings limits each group in Verification.Findings, and Comparison.Differences.
const maxFindings = 1000

// Verify checks all stored events for gaps and conflicts. It takes one to three seconds per million records
// (BenchmarkVerify).
func (f *Fold) Verify(ctx context.Context) (v *Verification, err error) {
	err = f.snapshot(ctx, func(tx *sql.Tx) (err error) {
		v, err = verifyIn(ctx, tx)
		return err
	})
	return v, err
}

func verifyIn(ctx context.Context, tx *sql.Tx) (*Verification, error) {
	v := &Verification{}
	if err := v.read(ctx, tx); err != nil {
		return nil, fmt.Errorf("verify: %w", err)
	}
	return v, nil
}

// read fills in the counts and the findings.
func (v *Verification) read(ctx context.Context, tx *sql.Tx) error {
	var inLineages int64
	err := tx.QueryRowContext(ctx, `
		SELECT
			(SELECT count(*) FROM live),
			(SELECT count(*) FROM superseded),
			count(*),
			coalesce(sum(mark), 0),
			(SELECT duplicates FROM meta WHERE id = 1),
			(SELECT count(*) FROM conflict),
			(SELECT count(*) FROM hole),
			(SELECT coalesce(sum(events), 0) FROM pruned) + (SELECT forgotten FROM feed WHERE id = 1),
			(SELECT coalesce(max(id), 0) FROM malformed),
			(
				SELECT count(*)
				FROM lineage c
				JOIN record r ON r.branch = c.branch AND r.shown = 1 AND r.lsn > c.lo AND r.lsn <= c.hi
			)
		FROM record
		WHERE shown = 1`).
		Scan(&v.Runs, &v.Superseded, &v.Records, &v.Marks, &v.Duplicates,
			&v.Conflicts, &v.Holes, &v.Pruned, &v.Malformed, &inLineages)
	if err != nil {
		return err
	}
	v.Abandoned = v.Records - inLineages

	v.Databases, err = sharedDatabases(ctx, tx)
	if err != nil {
		return err
	}

	if err := v.missing(ctx, tx); err != nil {
		return err
	}
	if v.Conflicts == 0 {
		return nil
	}
	return v.conflicts(ctx, tx)
}
