//go:build faults

package e2e

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"postrider/internal/test/testkit"
)

// The example is a module of its own, so it builds only if the public API needs no internal package.
func TestEmbeddingExampleReachesAFold(t *testing.T) {
	t.Parallel()
	bin, dir := binary(t), t.TempDir()
	example, foldDB := filepath.Join(dir, "embed"), filepath.Join(dir, "fold.db")
	output(t, "go", "-C", "../../../examples/embed", "build", "-o", example)
	_, url := mosquitto(t)
	startFold(t, url, foldDB)
	for step := 1; step <= 2; step++ { // the second start continues from the stored state
		p := spawn(t, "env", "-C", dir, "BROKER="+url, example)
		testkit.Eventually(t, "the example prints its state", func() bool { return p.stdout.Count("\n") > 0 || p.exited() })
		if got, want := p.stdout.String(), fmt.Sprintf("step %d, state %d;", step, 21*step); !strings.HasPrefix(got, want) {
			t.Fatalf("the example printed %q, want %q", got, want)
		}
		testkit.Eventually(t, "the fold has the event", func() bool {
			out, _ := exec.Command(bin, "fold", "show", "run-1", "--db", foldDB, "-o", "json").Output()
			return strings.Contains(string(out), fmt.Sprintf(`"type":"summed","data":%d`, 21*step))
		})
		if p.stop(syscall.SIGINT); p.err != nil {
			t.Errorf("the example exited with %v", p.err)
		}
	}
	output(t, bin, "fold", "verify", "--db", foldDB, "--against", filepath.Join(dir, "edge.db"))
}
