//go:build sdk

package sdktest

import (
	"encoding/json"
	"os/exec"
	"testing"
	"time"

	"postrider/internal/test/benchtest"
	"postrider/internal/test/released"
	"postrider/internal/test/testkit"
)

// BenchmarkLastRelease compares the rates of steps and workflows with those of the last release. Each ratio should be at
// least 0.95. The databases are in memory, because a disk varies by far more than those 5%.
func BenchmarkLastRelease(b *testing.B) {
	r := released.Last
	old := stack{r.Binary, r.Extract(b, "sdk") + "/sdk", currentStack().apps}

	b.Run("steps", func(b *testing.B) { compareStepRates(b, currentStack().binary(b), old.binary(b)) })

	for _, l := range languages {
		b.Run("workflows/"+l.name, func(b *testing.B) {
			b.Setenv("TMPDIR", "/dev/shm")
			benchtest.Compare(b, 25, "workflows/s", workflowRate(newProject(b, l)), workflowRate(old.newProject(b, l)))
		})
	}
}

// compareStepRates compares the rates that postrider bench reports for a Go agent.
func compareStepRates(b *testing.B, current, old string) {
	bench := func(binary string) func() object {
		return func() (report object) {
			cmd := exec.CommandContext(b.Context(), binary, "bench", "--dir", "/dev/shm", "--for", "500ms", "-o", "json")
			out, err := cmd.Output()
			must(b, err)
			must(b, json.Unmarshal(out, &report))
			return report
		}
	}
	reports := benchtest.Alternate(25, bench(current), bench(old))

	for _, name := range []string{"alone", "pure", "together"} {
		rates := func(reports []object) (rates []float64) {
			for _, report := range reports {
				rates = append(rates, report["steps_per_second_"+name].(float64))
			}
			return rates
		}
		b.Run(name, func(b *testing.B) { benchtest.Report(b, "steps/s", rates(reports[0]), rates(reports[1])) })
	}
}

// workflowRate starts a node, and returns a measurement of its workflows of ten calls per second.
func workflowRate(p *project) func() float64 {
	const workflows = 2 * inFlight
	n, client := p.serve("--app", p.program("bench")), newClient(p.t)
	db := released.Open(p.t, n.db())
	p.t.Cleanup(func() { db.Close() })

	return func() float64 {
		begin := time.Now()
		concurrently(p.t, workflows, func() error { return n.startWorkflow(client, "calls", "10") })
		testkit.Eventually(p.t, "all workflows are done", func() bool {
			return len(db.Column(`SELECT id FROM run WHERE status != 'done' LIMIT 1`)) == 0
		})
		return workflows / time.Since(begin).Seconds()
	}
}
