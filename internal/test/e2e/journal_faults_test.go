//go:build faults

package e2e

import (
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// spawnWithJournal starts the binary in dir, with JOURNAL_STREAM naming one of its file descriptors. It returns stderr.
func spawnWithJournal(t *testing.T, dir, fd, args string) (*process, *testkit.Log) {
	t.Helper()
	cmd := exec.Command("sh", "-c", `JOURNAL_STREAM=$(stat -Lc %d:%i /proc/$$/fd/`+fd+`) exec "$0" `+args, binary(t))
	stderr := &testkit.Log{}
	cmd.Dir, cmd.Stderr = dir, stderr
	return spawnCmd(t, cmd), stderr
}

func TestLogLinesHaveTheirPriorityInTheJournal(t *testing.T) {
	t.Parallel()
	broker := mqtttest.StartBroker(t)
	broker.Down()

	const (
		agent = ` --node a --agent 'a=exec:echo "<0>loud" >&2; exit 1' --schedule '@every 1s=a/r'`
		level = `\S+ ?"?level"?[=:]"?`
	)
	valid := regexp.MustCompile("^(<7>" + level + "DEBUG|<6>" + level + "INFO|<4>" + level + "WARN|<3>" + level + "ERROR)")

	for _, format := range []string{"text", "json"} {
		dir := t.TempDir()
		for _, c := range []struct{ args, text string }{
			{"serve --no-relay" + agent, "<0>loud"},
			{"relay --broker " + broker.URL(), "relay runs"},
			{"fold --broker " + broker.URL(), "fold runs"},
			{"dev --db dev.db --mqtt 127.0.0.1:0" + agent, "<0>loud"},
		} {
			p, log := spawnWithJournal(t, dir, "2", c.args+" --listen off --log-level debug --log-format "+format)
			testkit.Eventually(t, c.args+" logs a warning and "+c.text, func() bool {
				if p.exited() {
					t.Fatalf("%s exited:\n%s", c.args, log)
				}
				return strings.Contains(log.String(), "WARN") && strings.Contains(log.String(), c.text)
			})
			p.stop(syscall.SIGTERM)

			for line := range strings.Lines(log.String()) {
				if !valid.MatchString(line) {
					t.Errorf("%s: wrong priority: %s", c.args, line)
				}
			}
		}
	}
}

func TestFatalErrorHasAPriorityOnlyInTheJournal(t *testing.T) {
	t.Parallel()
	for fd, want := range map[string]string{"2": "^<3>postrider: .*\n<3>hint: .*\n$", "1": "^postrider: .*\nhint: .*\n$"} {
		p, log := spawnWithJournal(t, t.TempDir(), fd, "serve --nod a")
		testkit.Receive(t, "the command fails", p.done)
		if !regexp.MustCompile(want).MatchString(log.String()) {
			t.Errorf("with the journal at descriptor %s, got %q, want %q", fd, log, want)
		}
	}
}
