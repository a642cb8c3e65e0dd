//go:build sdk

package sdktest

import (
	"os"
	"strings"
	"testing"

	"postrider/internal/test/llmtest"
	"postrider/internal/test/testkit"
)

func TestWorkflowAsksAnLLMAgent(t *testing.T) {
	inBothLanguages(t, func(t *testing.T, p *project) {
		server := llmtest.Start(t, func(r llmtest.Request) llmtest.Reply {
			switch text := r.Last().Content; {
			case text == "hot":
				return llmtest.Calls("stop", "{}")
			case strings.HasPrefix(text, "dirty"):
				return llmtest.Text(`{"stop": false}`)
			}
			return llmtest.Text("Perhaps.")
		})
		p.write("model.md", "---\nmodel: m\nbase_url: "+server.URL+"\ntools: stop\noutput: {required: [stop]}\n---\n")
		n := p.serve("--app", p.program("triage"), "--agent", "model=llm:model.md")
		start := func(run, alarm string) {
			n.send("triage", run, "start", alarm)
			n.settle()
		}

		// The questions wait in the agent's state across a crash.
		start("acted", "hot")
		start("answered", "dirty")
		start("unanswered", "odd")
		n.stop(os.Kill)
		n.start()
		n.post("/calls/"+n.onlyCall("stop", "awaiting_approval").ID+"/approve", nil)
		n.wantResult("acted", `"Uncertain"`)
		n.wantResult("answered", `{"stop":false}`)
		n.wantResult("unanswered", `"Failure"`)

		start("current", "hot")
		start("held", "dirty")
		n.post(runPath("model", "chat")+"/cancel", object{"force": true})
		for _, run := range []string{"current", "held"} { // the node does not settle, because the ended run keeps its call's result
			testkit.Eventually(t, "run "+run+" ends", func() bool { return n.run(run).Status == "done" })
			if got := n.state(run)["outcome"]; !sameJSON(got, object{"result": "Failure"}) {
				t.Errorf("the outcome of run %s is %v", run, got)
			}
		}
	})
}
