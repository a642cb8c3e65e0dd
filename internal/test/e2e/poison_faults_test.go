//go:build faults

package e2e

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

const echo = `import sys, json
for line in sys.stdin:
    step = json.loads(line)
    print(json.dumps({"id": step["id"], "events": [{"type": "echo", "data": step["input"]["data"]}]}), flush=True)
`

// A real broker disconnects when a record exceeds its size limit. That record becomes a dead letter, and all other records
// are still shipped. After the limit is raised, the requeued record replaces its mark in the fold.
func TestOversizedRecordIsDeadLetteredAndRequeued(t *testing.T) {
	t.Parallel()
	bin, dir, addr := binary(t), t.TempDir(), mqtttest.Port(t)
	db, foldDB, script := filepath.Join(dir, "n.db"), filepath.Join(dir, "f.db"), filepath.Join(dir, "echo.py")
	if err := os.WriteFile(script, []byte(echo), 0o600); err != nil {
		t.Fatal(err)
	}
	broker := mosquittoAt(t, addr, "max_packet_size 3000")
	proxy := mqtttest.NewProxy(t, addr)
	foldHTTP := startFold(t, proxy.Addr(), foldDB)
	spawn(t, bin, "serve", "--broker", addr, "--node", "n", "--agent", "echo=exec:python3 "+script, "--db", db)
	sent := 0
	send := func(run, data string) {
		t.Helper()
		sent++
		args := []string{"send", "echo", run, "--id", strconv.Itoa(sent), "--data", strconv.Quote(data), "--db", db}
		if sent == 1 {
			testkit.Eventually(t, "an input is accepted", func() bool { return succeeds(t, bin, args...) })
			return
		}
		output(t, bin, args...)
	}
	has := func(what string, args ...string) func() bool {
		return func() bool { return strings.Contains(output(t, bin, args...), what) }
	}
	send("one", "small")
	testkit.Eventually(t, "the fold has the first run", func() bool {
		return succeeds(t, bin, "fold", "show", "one", "--db", foldDB)
	})
	large := strings.Repeat("large", 1000)
	send("one", large)
	send("one", "behind")
	for range 5 {
		send("two", "beside")
	}
	testkit.Eventually(t, "the large record is dead and the rest are shipped", has(`"pending":0,"pending_bytes":0,"shipped":9,"withheld":0,"dead":1,`, "outbox", "stats", "--db", db, "-o", "json"))
	testkit.Eventually(t, "the fold has the record after it", has(`"behind"`, "fold", "show", "one", "--db", foldDB, "-o", "json"))
	output(t, bin, "fold", "verify", "--db", foldDB) // a mark fills the gap
	if out := output(t, bin, "outbox", "dead", "--causes", "--db", db); !strings.Contains(out, "closes the connection when it gets this record") {
		t.Errorf("causes:\n%s", out)
	}
	before := proxy.Counts().Subscribes
	broker.stop(syscall.SIGKILL)
	mosquittoAt(t, addr)
	proxy.Await("the fold is subscribed again", func(c mqtttest.Counts) bool { return c.Subscribes > before })
	awaitReady(t, foldHTTP)
	output(t, bin, "outbox", "requeue", "--all", "--db", db)
	testkit.Eventually(t, "no dead letter is left", has(`"dead":0,`, "outbox", "stats", "--db", db, "-o", "json"))
	testkit.Eventually(t, "the fold has the large record", has(large, "fold", "show", "one", "--db", foldDB, "-o", "json"))
	output(t, bin, "fold", "verify", "--db", foldDB)
}
