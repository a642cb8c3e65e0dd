package doctor

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"postrider/agent"
	"postrider/internal/glob"
	"postrider/node"
)

type appWithAServer struct{ agent.Tool }

func (appWithAServer) ToolNames() []string                                 { return []string{"bank.*"} }
func (appWithAServer) ListTools(context.Context) ([]agent.ToolInfo, error) { return nil, nil }

func TestPatternMayMatchAToolOfAnAppsServer(t *testing.T) {
	calls := node.Calls{Approve: []string{"bank.pay_*", "shop.pay"}}
	found := checkPatterns(t.Context(), calls, agent.Tools{glob.Apps: appWithAServer{}})
	if len(found) != 1 || !strings.Contains(fmt.Sprint(found), "shop.pay matches no tool") {
		t.Errorf("got %v", found)
	}
}
