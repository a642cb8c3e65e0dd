package doctor

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"postrider/agent"
	"postrider/internal/glob"
	"postrider/internal/setup"
	"postrider/node"
)

type appWithAServer struct{ agent.Tool }

func (appWithAServer) ToolNames() []string                                 { return []string{"bank.*"} }
func (appWithAServer) ListTools(context.Context) ([]agent.ToolInfo, error) { return nil, nil }

func TestPatternMayMatchAToolOfAnAppsServer(t *testing.T) {
	calls := node.Calls{Approve: []string{"bank.pay_*", "shop.pay"}}
	d := &Options{tools: agent.Tools{glob.Apps: appWithAServer{}}}
	d.Calls = calls
	found := checkPatterns(t.Context(), d)
	if len(found) != 1 || !strings.Contains(fmt.Sprint(found), "shop.pay matches no tool") {
		t.Errorf("got %v", found)
	}
}

func TestNamesOfAnAppsServerAreJudgedByTheNodesList(t *testing.T) {
	given, declared := node.Calls{Approve: []string{"bank.pay", "bank.Pay", "bank.refnud", "bank.*"}}, []string{"bank.*"}
	stored := setup.Stored[setup.Node]{Current: true, Report: setup.Node{Approve: given.Approve}}

	stored.Report.Tools = []setup.Tool{{Name: "bank.*"}}
	found := checkReportedPatterns(stored, given, declared)
	if len(found) != 3 || strings.Count(fmt.Sprint(found), "approve skip") != 3 {
		t.Errorf("before the listing: got %v", found)
	}

	stored.Report.Tools = []setup.Tool{{Name: "bank.*", Listed: true}, {Name: "bank.pay"}}
	for _, flags := range []node.Calls{given, {}} {
		found = checkReportedPatterns(stored, flags, declared)
		if len(found) != 1 || found[0].State != StateWarn || !strings.Contains(found[0].Detail, "bank.refnud matches no tool") {
			t.Errorf("with the flags %v: got %v", flags.Approve, found)
		}
	}
}
