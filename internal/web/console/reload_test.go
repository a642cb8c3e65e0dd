package console_test

import (
	"testing"

	"postrider/agent"
	"postrider/internal/test/testkit"
	"postrider/node"
)

type reloadsOnce struct {
	agent.Func
	testkit.ReloadsOnce
}

func TestOverviewReloadsTheAgents(t *testing.T) {
	s := newSite(t, func(o *node.Options) { o.Agents["b"] = &reloadsOnce{Func: echo} })

	overview := s.get("/")
	for range 2 {
		overview.submit("Reload", "reason", "new tariff").wantText("The reload is complete.", "new tariff; reloaded b")
		s.wantActions(1)
	}

	s.get("/").submit("Reload").wantStatus(409).wantText("agent b keeps its old version: line 2: invalid")
	s.wantActions(2)
}
