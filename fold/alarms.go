package fold

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"maps"
	"slices"
	"strings"

	"postrider/internal/sqlite"
)

// nodeTenant identifies a source: the events of one node in one tenant. Access rules can differ between tenants, so
// each is watched separately.
type nodeTenant struct{ node, tenant string }

// The kinds of alarm.
const (
	missingAlarm = "missing" // events have stayed missing
	silentAlarm  = "silent"  // probes have stayed unanswered
)

// alarmKey is the primary key of table alarm.
type alarmKey struct {
	nodeTenant
	kind string
}

// alarmRow holds the other columns of table alarm.
type alarmRow struct {
	shipSeq  int64
	accepted bool
}

type alarmTable map[alarmKey]alarmRow

func readAlarms(ctx context.Context, tx *sql.Tx) (alarmTable, error) {
	alarms := alarmTable{}
	err := sqlite.EachRow(ctx, tx, "list alarms", "SELECT node, tenant, kind, ship_seq, accepted FROM alarm", nil,
		func(rows *sql.Rows) error {
			var key alarmKey
			var row alarmRow
			if err := rows.Scan(&key.node, &key.tenant, &key.kind, &row.shipSeq, &row.accepted); err != nil {
				return err
			}
			alarms[key] = row
			return nil
		})
	return alarms, err
}

// storeAlarms applies the differences between old and current to table alarm. It writes nothing if there are none.
func (f *Fold) storeAlarms(ctx context.Context, old, current alarmTable) error {
	if maps.Equal(old, current) {
		return nil
	}

	return f.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		for key := range old {
			if _, kept := current[key]; kept {
				continue
			}
			_, _, err := tx.Exec(ctx, "DELETE FROM alarm WHERE node = ? AND tenant = ? AND kind = ?",
				key.node, key.tenant, key.kind)
			if err != nil {
				return err
			}
		}

		for key, row := range current {
			if stored, ok := old[key]; ok && stored == row {
				continue
			}

			_, _, err := tx.Exec(ctx,
				"INSERT OR REPLACE INTO alarm (node, tenant, kind, ship_seq, accepted) VALUES (?, ?, ?, ?, ?)",
				key.node, key.tenant, key.kind, row.shipSeq, bit(row.accepted))
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// SilentNode is a node that did not answer the fold's probes in one tenant while it was announced as online.
type SilentNode struct {
	Node   string `json:"node"`
	Tenant string `json:"tenant"`
}

// SilentCause is the likely reason for a SilentNode.
const SilentCause = "the broker's access rules probably deny the heads or sync topics, " +
	"or the node is down and its retained state is stale"

// silent lists the silent nodes that no operator has accepted, sorted by node and tenant.
func (t alarmTable) silent() (list []SilentNode) {
	for key, row := range t {
		if key.kind == silentAlarm && !row.accepted {
			list = append(list, SilentNode{key.node, key.tenant})
		}
	}

	slices.SortFunc(list, func(a, b SilentNode) int {
		return cmp.Or(cmp.Compare(a.Node, b.Node), cmp.Compare(a.Tenant, b.Tenant))
	})
	return list
}

// nodeCounts counts something for each node name.
type nodeCounts map[string]int

func (c nodeCounts) total() (n int) {
	for _, count := range c {
		n += count
	}
	return n
}

// String names the first few nodes.
func (c nodeCounts) String() string {
	const limit = 5
	names := slices.Sorted(maps.Keys(c))
	switch {
	case len(names) == 1:
		return "node " + names[0]
	case len(names) > limit:
		return fmt.Sprintf("nodes %s and %d more", strings.Join(names[:limit], ", "), len(names)-limit)
	}
	return "nodes " + strings.Join(names, ", ")
}

// readRetired returns the names of the retired nodes.
func readRetired(ctx context.Context, tx *sql.Tx) (map[string]bool, error) {
	return sqlite.ByName[bool](ctx, tx, "list retired nodes",
		"SELECT n.name, 1 FROM retired x CROSS JOIN node n ON n.id = x.node")
}
