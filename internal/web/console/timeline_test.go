package console_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"postrider/internal/sqlite"
)

func TestStepSaysThatRetentionHasDeletedItsRecords(t *testing.T) {
	s := newSite(t, nil)
	for range 3 {
		s.send("valve", "read", "21") // LSN 1 starts the run, and step n has LSN n+1
	}
	must(t, s.Store().Write(t.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
		_, _, err := tx.Exec(ctx, "DELETE FROM outbox WHERE lsn <= 3")
		if err == nil {
			_, _, err = tx.Exec(ctx, "UPDATE branch SET gone_lsn = 3")
		}
		return err
	}))

	const note, api = "Retention has deleted", "/v1/tenants/default/agents/a/runs/valve"
	page := func(n int) string { return fmt.Sprint("/runs/default/valve/steps/", s.show("valve").Branch, "/", n) }
	s.get(page(2)).wantText(note).wantNoText("None.")
	s.get(page(3)).wantText("echoed").wantNoText(note)
	s.get(api + "/steps/2").wantText(`"records_deleted":true`)
	s.get(api + "/steps/3").wantStatus(200).wantNoText("records_deleted")
	if n := strings.Count(s.get(api).source, `"records_deleted":true`); n != 3 {
		t.Errorf("%d steps of the chain have lost their records, want steps 0 to 2", n)
	}
}
