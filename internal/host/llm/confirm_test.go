package llm

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"

	"postrider/internal/test/llmtest"
	"postrider/internal/test/testsize"
)

var serverErrors = map[string]llmtest.Reply{"500": llmtest.Error(500, "boom"), "502": llmtest.Error(502, "bad gateway"), "lost connection": {Drop: true}}

// checkNothingIsLost sends inputs to a healthy server that answers with failure whenever fails says so.
func checkNothingIsLost(t *testing.T, inputs int, failure llmtest.Reply, fails func() bool) {
	t.Helper()
	var mu sync.Mutex
	flaky := false
	setFlaky := func(to bool) { mu.Lock(); defer mu.Unlock(); flaky = to }
	c := newChat(t, payTool, func(llmtest.Request) llmtest.Reply {
		mu.Lock()
		defer mu.Unlock()
		if flaky && fails() {
			return failure
		}
		return llmtest.Assistant(`{"content":"ok","reasoning":"why"}`, "stop")
	})
	c.expect(c.say("first")+" answer", c.say("second")+" answer")
	setFlaky(true)
	for range inputs {
		c.expect(c.say("go") + " answer")
	}
	setFlaky(false)
	c.expect(c.say("last") + " answer")
	r := c.lastRequest()
	if strings.Count(r.Body, `"reasoning"`) != inputs+2 || !strings.Contains(r.Body, "multipleOf") || !strings.Contains(r.Body, "Read a file.") {
		t.Errorf("the history or a tool was simplified: %s", r.Body)
	}
}

func TestIntermittentFailuresLoseNothing(t *testing.T) {
	t.Parallel()
	for name, failure := range serverErrors {
		for _, pattern := range []string{"FFFFFF.FF", "FFFFFF.FFF", "FFFFFF.FFFF", "FFFFFF.F.F.F", "FFFFF.FF", "FFFFF.FF.FFFFFF", "FFFFFF.FFFFFFFFFFFFFFF", "FFFFF.FF.FF.FF.FF.FF"} {
			t.Run(name+" "+pattern, func(t *testing.T) {
				checkNothingIsLost(t, 1, failure, func() bool {
					fails := strings.HasPrefix(pattern, "F")
					pattern = pattern[min(1, len(pattern)):]
					return fails
				})
			})
		}
	}
}

func TestRandomFailuresLoseNothing(t *testing.T) {
	t.Parallel()
	for name, failure := range serverErrors {
		for _, percent := range []uint64{20, 40, 60} {
			t.Run(fmt.Sprint(name, " ", percent), func(t *testing.T) {
				random := rand.New(rand.NewPCG(1, percent))
				checkNothingIsLost(t, testsize.Race(60, 15), failure, func() bool { return random.Uint64N(100) < percent })
			})
		}
	}
}

func TestToolThatAlwaysCausesAServerErrorIsSimplified(t *testing.T) {
	t.Parallel()
	c := newChat(t, payTool, func(r llmtest.Request) llmtest.Reply {
		if strings.Contains(r.Body, "multipleOf") {
			return llmtest.Error(500, "boom")
		}
		return llmtest.Text("ok")
	})
	c.expect(c.say("go") + " answer")
	contains(t, "the request", c.lastRequest().Body, "Pay an invoice.")
}
