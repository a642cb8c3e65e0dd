package cli

import (
	"strings"
	"testing"

	"postrider/fold"
	"postrider/internal/postgres"
)

func TestVerifyErrorNamesEveryFailedCheck(t *testing.T) {
	err := (&app{}).verifyError(verified{
		Verification: &fold.Verification{Gaps: 1},
		Against:      &fold.Comparison{Node: "n1", Faults: 2},
		Postgres:     &postgres.Comparison{Address: "db", Faults: 3, Inexact: true},
	})
	const want = "1 gaps, 0 parked, 0 conflicts, 2 differences from node n1, up to 3 differences from PostgreSQL at db"
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v", err)
	}
}

func TestUnconfirmedHintIsShortAndOmitsTheComparedNode(t *testing.T) {
	hint := unconfirmedHint(verified{
		Verification: &fold.Verification{UnconfirmedNodes: 2000, Unconfirmed: strings.Fields("a b c d e f g")},
		Against:      &fold.Comparison{Node: "b"},
	})
	if !strings.Contains(hint, ": a, c, d, e, f and 1994 more;") {
		t.Errorf("got %q", hint)
	}
}
