//go:build faults

package compat

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"postrider/internal/test/released"
)

// These tests cover named tokens, traces, and what a fold shows of its nodes' versions and trouble.

// keep removes the facts that other tests pin, some of which depend on timing.
func (f facts) keep(pattern string) facts {
	wanted := regexp.MustCompile(pattern)
	return slices.DeleteFunc(f, func(fact string) bool { return !wanted.MatchString(fact) })
}

func TestPinNamedTokens(t *testing.T) {
	t.Parallel()
	const readerToken = "fedcba9876543210"
	b := v020.loadFixtures(t)
	b.write("token", "# holders\nfull alice "+adminToken+"\nread-only support "+readerToken+"\n")
	b.write("input-token", "00112233445566778899")
	c := &client{t: t, b: b}
	c.server = b.start("serve --no-relay --agent a=exec:agent.sh --admin-token-file token --token-file input-token" + toolFlags)

	for _, route := range []string{"GET /v1/audit", "POST /v1/calls/{call:approve}/approve", "POST " + runsOfA + "r/inputs"} {
		res, _ := c.server.request(strings.Replace(route, "{call:approve}", b.callID("approve"), 1), "{}",
			"Authorization: Bearer "+readerToken)
		c.add("%s (read-only): status %d", route, res.StatusCode)
	}

	c.do("POST /v1/calls/{call:approve}/approve", "")
	b.expect("audit -o json", `"operator":"alice"`)
	c.addOutput(t, b, "json", "audit")
	released.CheckPin(t, "named-tokens.txt", c.keep(`status \d|operator`))
}

func TestPinTracesAndUsage(t *testing.T) {
	t.Parallel()
	const trace = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
	b, broker := current(t, t.TempDir()), startBroker(t)
	b.start("fold --broker " + broker)
	node := b.start("serve --node n1 --agent a=exec:agent.sh --broker "+broker, "--tool=traced=exec:printenv TRACEPARENT")

	const effects = `{"calls":[{"tool":"traced"}],"usage":{"turns":1,"input_tokens":2,"output_tokens":3}}`
	node.request("POST "+runsOfA+"header/inputs", effects, "traceparent: "+trace)
	b.try(strings.Fields("send a variable --data "+effects), "TRACEPARENT="+trace)

	var f facts
	for _, run := range []string{"header", "variable"} {
		b.awaitStep(run, 2)
		b.expect("calls show -o json "+b.callID(run), trace)
	}
	b.awaitFolded()
	f.addOutput(t, b, "json", "fold events --after=")
	f.addMetrics(node.metrics())
	released.CheckPin(t, "traces.txt", f.keep(`traceparent|causation|tokens`))
}

func TestPinFleetTrouble(t *testing.T) {
	t.Parallel()
	b, broker := current(t, t.TempDir()), startBroker(t)
	b.write("declaration.json", `{"version":1,"app_version":"1.4","agents":[{"name":"a","kind":"workflow"}]}`)
	fold := b.start("fold --broker " + broker)
	b.start("serve --node n1 --app app.sh --broker " + broker + toolFlags + unattendedFlags)

	b.run(`send a failing --wait --data {"state":{"postrider_journal":4,"pending_failure":"refused","waiting":["sleep"]}}`)
	b.failUnattended()
	b.awaitFolded()
	b.awaitOutput("fold nodes -o json", `"failures":[`)
	b.expect("fold waiting -o json", `"kind":"pending_failure"`)
	fold.await("the node's dead letter", func() bool {
		return strings.Contains(fold.metrics(), "postrider_fold_node_dead_letters{")
	})

	var f facts
	for _, command := range []string{"runs ls --pending-failure", "fold ls --search failing", "fold waiting", "fold nodes"} {
		f.addOutput(t, b, "json", command)
	}
	f.addJSON(t, "event failure_pending", b.value(`SELECT data FROM outbox WHERE type = 'postrider.run.failure_pending'`))
	f.addMetrics(fold.metrics())
	released.CheckPin(t, "fleet-trouble.txt", f.keep(`failure|waits|release|version|dead_letters`))
}
