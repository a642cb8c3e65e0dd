//go:build faults

package e2e

import (
	"strings"
	"testing"

	"postrider/internal/test/llmtest"
)

func TestAlarmExampleCommands(t *testing.T) {
	t.Parallel()
	server := llmtest.Start(t, func(r llmtest.Request) llmtest.Reply {
		switch last := r.Last(); {
		case last.Content == "The bearing is smoking, 96 C" && len(r.Tools) == 0:
			return llmtest.Text(`{"fault": "hot bearing"}`)
		case last.Role == "user" && strings.Contains(last.Content, `"code": "E17"`):
			return llmtest.Calls("read_manual", "{}")
		case strings.Contains(last.Content, "E17  The bearing is too hot"):
			return llmtest.Calls("stop_pump", `{"pump":"p3"}`)
		case !strings.Contains(last.Content, "succeeded"):
			t.Errorf("unexpected message: %+v", last)
		}
		return llmtest.Text("The bearing of p3 was too hot, so I stopped the pump.")
	})
	followPage(t, "examples/alarm/README.md", "MODEL_URL="+server.URL)
}
