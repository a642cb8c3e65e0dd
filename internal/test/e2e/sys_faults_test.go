//go:build faults

package e2e

import (
	"encoding/json"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"postrider/internal/test/testkit"
)

// A broker matches no $ topic with a leading wildcard, so the second rule must neither replace the first nor get its messages.
func TestBrokerStatisticsBecomeInputs(t *testing.T) {
	t.Parallel()
	bin, db := binary(t), filepath.Join(t.TempDir(), "n.db")
	_, url := mosquitto(t, "sys_interval 1")
	spawn(t, bin, "serve", "--broker", url, "--node", "n", "--agent", "counter=go:counter", "--db", db,
		"--subscribe", "$SYS/+/uptime=counter/{1}", "--subscribe", "+/+/uptime=counter/other", "--retained", "$SYS/+/uptime")
	testkit.Eventually(t, "the retained uptime and a later one are consumed", func() bool {
		out, err := exec.Command(bin, "runs", "show", "broker", "--db", db, "-o", "json").Output()
		var r shownRun
		return err == nil && json.Unmarshal(out, &r) == nil && r.Step >= 2
	})
	if runs := output(t, bin, "runs", "ls", "--db", db, "-o", "jsonl"); strings.Count(runs, "\n") != 1 {
		t.Errorf("want only the run broker, got:\n%s", runs)
	}
}
