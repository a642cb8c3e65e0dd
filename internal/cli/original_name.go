package cli

import (
	"context"
	"slices"

	"postrider/fold"
)

// originalNameColumn is the last column of a table in which some run has an original name. In that position, the spaces
// and wide characters of a name do not shift another column.
const originalNameColumn = "ORIGINAL NAME"

const searchUsage = "list only the runs whose name or original name contains `TEXT`, in any case"

// runTable is table for rows that have one more cell than head, with the original name of their run.
func (a *app) runTable(head []string, rows [][]string) error {
	last := len(head)
	if slices.ContainsFunc(rows, func(row []string) bool { return row[last] != "" }) {
		return a.table(append(slices.Clone(head), originalNameColumn), rows)
	}

	for i := range rows {
		rows[i] = rows[i][:last]
	}
	return a.table(head, rows)
}

// withOriginalName adds an original name to the arguments of fields, after the run. It changes nothing if name is empty.
func withOriginalName(pairs []string, name string) []string {
	for i := 0; i < len(pairs) && name != ""; i += 2 {
		if pairs[i] == "run" {
			return slices.Insert(pairs, i+2, "original name", name)
		}
	}
	return pairs
}

// originalNames reads the original names of the events' runs. The keys are a tenant and a run.
func originalNames(ctx context.Context, f *fold.Fold, events []fold.Event) (names map[[2]string]string, err error) {
	names = map[[2]string]string{}
	for i := 0; i < len(events) && err == nil; i++ {
		key := [2]string{events[i].Tenant, events[i].Run}
		if _, known := names[key]; !known {
			names[key], err = f.OriginalName(ctx, key[0], key[1])
		}
	}
	return names, err
}
