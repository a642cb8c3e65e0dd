package query

import (
	"slices"
	"strings"
	"testing"

	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

func TestFindRunsSearchesOriginalNames(t *testing.T) {
	t.Parallel()
	store := testkit.NewStore(t, sqlite.Options{})
	const decomposed = "Bu\u0308ro"
	for _, name := range []string{"Спальня", "Küche", "客厅", "客厅 2", decomposed, "Σαλόνι κήπος", "Işık", "a*[b]?^-"} {
		insertRuns(t, store, "SELECT 'd', ?, 'a', 'idle'", record.RunName(name))
		execute(t, store, "UPDATE run SET original_name = ? WHERE name = ?", name, record.RunName(name))
	}

	for search, want := range map[string][]string{
		"спальн": {"Спальня"}, "ЛЬНЯ": {"Спальня"}, "spaln": {"Спальня"}, "KÜCHE": {"Küche"}, "ku\u0308che": {"Küche"},
		"BÜRO": {decomposed}, "厅": {"客厅", "客厅 2"}, "厅 2": {"客厅 2"}, "ΚΉΠΟΣ": {"Σαλόνι κήπος"}, "IŞIK": {"Işık"},
		"*": {"a*[b]?^-"}, "[B]?^-": {"a*[b]?^-"}, "К?che": nil, "\xff": nil, "я\x00": nil, strings.Repeat("я", 60_000): nil,
	} {
		page, err := FindRuns(t.Context(), store, RunFilter{Search: search, Limit: 10})
		var got []string
		for _, r := range page.Runs {
			got = append(got, r.OriginalName)
		}
		if slices.Sort(got); err != nil || !slices.Equal(got, want) {
			t.Errorf("%.40q finds %q, %v; want %q", search, got, err, want)
		}
	}
}
