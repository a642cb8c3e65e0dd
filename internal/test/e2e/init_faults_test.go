//go:build faults

package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"postrider/internal/test/mqtttest"
)

var printedCommand = regexp.MustCompile(`(?m)^  (.*)$`)

// Each agent that init writes is run by pasting the printed commands into a shell. The program is not in PATH.
func TestStarterAgents(t *testing.T) {
	t.Parallel()
	for _, lang := range []string{"python", "node", "go"} {
		for name, dir := range map[string]string{"plain": "counter", "here": ".", "quotes": `-Bob's "new" $agent!/Küche 1`} {
			t.Run(lang+"/"+name, func(t *testing.T) {
				t.Parallel()
				work, addr := t.TempDir(), mqtttest.Port(t)
				// Neither a workspace nor a package of the user's may get in the way. The long input has characters of
				// several bytes across every read, and one that some libraries treat as a line break.
				for file, text := range map[string]string{
					"go.work": "go 1.21\n", "package.json": `{"type": "commonjs"}`, "long.json": `"` + strings.Repeat("é\u2028", 1<<20) + `"`,
				} {
					if name == "plain" && file == "go.work" {
						continue // the command is different without a workspace
					}
					if err := os.WriteFile(filepath.Join(work, file), []byte(text), 0o644); err != nil {
						t.Fatal(err)
					}
				}
				sh := startShell(t, work, "BIN="+binary(t), "DIR="+dir, "POSTRIDER_MQTT=127.0.0.1:0", "POSTRIDER_LISTEN="+addr,
					"POSTRIDER_MAX_ATTEMPTS=1", "GOPROXY=off")
				out, ok := sh.run(`"$BIN" init --lang ` + lang + ` -- "$DIR"`)
				commands := printedCommand.FindAllString(out, -1)
				if !ok || len(commands) != 2 {
					t.Fatalf("init printed:\n%s", out)
				}
				dev, send := commands[0], commands[1]
				sh.expect(dev+" &\n", "")
				awaitReady(t, addr)
				sh.expect(send, `... counted ... {"count":1} ...`)
				sh.expect(send+" --data @long.json", `... counted ... {"count":2} ...`)
				sh.poll(`"$BIN" fold show run-1`, `... counted - {"count":1} ... counted - {"count":2}`)
				sh.expect("kill $!; wait $!", "")
			})
		}
	}
}
