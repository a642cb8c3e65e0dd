package console

import (
	"strings"
	"testing"

	"postrider/executor"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

func TestOverviewListsAWaitingCommand(t *testing.T) {
	o := openOptions()
	o.Node = &Node{Name: "n1", Store: testkit.NewStore(t, sqlite.Options{})}
	key := record.BranchKey{Tenant: "default", Run: "s", Branch: strings.Repeat("0", 26)}
	position := record.Position{Tenant: "default", Run: "s", ToRun: "v"}
	_, err := executor.Receive(t.Context(), o.Node.Store, []ingress.Inbound{{
		Tenant: "default", Agent: "valve", Run: "v", ID: "2", Type: "<CLOSE>", Data: []byte("1"),
		FromNode: "n2", From: key, LSN: 2, Order: &record.Order{Position: position, After: record.CommandRef(key, 1)},
	}})
	if err != nil {
		t.Fatal(err)
	}

	for _, path := range []string{"/", inputURL(1)} {
		got := fetch(New(o), path)
		if !strings.Contains(got, "waits for an earlier command from run s of node n2") || strings.Contains(got, "<CLOSE>") {
			t.Errorf("%s shows:\n%s", path, got)
		}
	}
}
