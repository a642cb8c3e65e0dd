package storetest

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

// Dump returns the content of all tables, except the values that every transaction changes. With plain, it omits times and
// generated input IDs and names branches by their row, so that dumps of two databases can be compared.
func Dump(t Tester, s *sqlite.Store, plain bool) map[string]string {
	t.Helper()
	list := func(query string, args ...any) []string {
		out, err := sqlite.Column[string](context.Background(), s, query, query, args...)
		testkit.Must(t, err)
		return out
	}
	var ulids []string
	if plain {
		for i, u := range list("SELECT ulid FROM branch ORDER BY id") {
			ulids = append(ulids, u, fmt.Sprintf("<branch %d>", i+1))
		}
		for _, u := range list("SELECT ulid FROM removed_branch") {
			ulids = append(ulids, u, "<removed branch>")
		}
		for _, u := range list("SELECT input_id FROM inbox WHERE length(input_id) = 26") {
			ulids = append(ulids, u, "<input>")
		}
	}
	names := strings.NewReplacer(ulids...)
	all := map[string]string{}
	for _, table := range list("SELECT name FROM sqlite_master WHERE type = 'table' AND name NOT IN ('writer', 'meta') ORDER BY name") {
		var columns []string
		for _, c := range list("SELECT name FROM pragma_table_info(?) ORDER BY cid", table) {
			if !plain || !strings.HasSuffix(c, "_us") && c != "hash" && c != "checksum" && c != "epoch" {
				columns = append(columns, "quote(iif(typeof("+c+") = 'blob', CAST("+c+" AS TEXT), "+c+"))")
			}
		}
		rows := list("SELECT " + strings.Join(columns, " || ' ' || ") + " FROM " + table)
		slices.Sort(rows)
		all[table] = names.Replace(strings.Join(rows, "\n"))
	}
	all["rewinds"] = strings.Join(list("SELECT rewinds FROM meta"), "")
	return all
}

// MustEqual reports the rows in which two results of Dump differ.
func MustEqual(t Tester, what string, got, want map[string]string) {
	t.Helper()
	for _, table := range slices.Sorted(maps.Keys(want)) {
		if got[table] == want[table] {
			continue
		}
		has, wants := strings.Split(got[table], "\n"), strings.Split(want[table], "\n")
		for _, row := range has {
			if !slices.Contains(wants, row) {
				t.Errorf("%s: table %s has the unexpected row\n\t%s", what, table, row)
			}
		}
		for _, row := range wants {
			if !slices.Contains(has, row) {
				t.Errorf("%s: table %s lacks the row\n\t%s", what, table, row)
			}
		}
	}
}
