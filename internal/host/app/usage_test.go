package app_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"postrider/internal/host/llm"
	"postrider/internal/test/llmtest"
	"postrider/internal/test/testkit"
	"postrider/node"
)

func TestTokensOfCommittedStepsShareTheMetricOfLLMAgents(t *testing.T) {
	t.Parallel()
	model := llmtest.Start(t, llmtest.Script(llmtest.Text("hello")))
	const app = `{"agents":[{"name":"clerk"},{"name":"idle","kind":"workflow"}]}`
	h := start(t, app, settings{more: func(o *node.Options) {
		p := newProject(t, "")
		p.write("helper.md", "---\nmodel: m\nbase_url: "+model.URL+"\n---\nHelp.\n")
		f, err := llm.Load(filepath.Join(p.dir, "helper.md"))
		p.must(err)
		o.Agents["helper"], err = llm.New("helper", f, llm.Options{})
		p.must(err)
	}})

	const usage = `"usage":{"turns":1,"input_tokens":700,"output_tokens":30}`
	h.send("helper", "chat", `{"text":"hello"}`)
	h.send("clerk", "refused", `{`+usage+`,"calls":[{"tool":""}]}`)
	testkit.Eventually(t, "a step is refused", func() bool { return h.log.Count("calls[0].tool") > 0 })
	h.wait(h.send("clerk", "r", "{"+usage+"}"))
	h.mustReload()
	h.wait(h.send("clerk", "r", "{"+usage+"}"))

	for name, want := range map[string][2]int{"clerk": {1400, 60}, "helper": {100, 10}, "idle": {0, 0}} {
		lines := fmt.Sprintf("postrider_llm_tokens_total{agent=%[1]q,kind=\"input\"} %d\n"+
			"postrider_llm_tokens_total{agent=%[1]q,kind=\"output\"} %[3]d\n", name, want[0], want[1])
		testkit.Eventually(t, lines, func() bool {
			_, body, err := testkit.Fetch(t.Context(), "http://"+h.HTTPAddr()+"/metrics")
			h.must(err)
			return strings.Contains(string(body), lines)
		})
	}
}
