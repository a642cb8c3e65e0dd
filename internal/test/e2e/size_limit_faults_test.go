//go:build faults

package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"postrider/internal/record"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// Mosquitto acknowledges and drops messages above message_size_limit. The heads of these runs exceed it together.
func TestLateFoldBehindAMessageSizeLimit(t *testing.T) {
	t.Parallel()
	const runs = 150
	bin, dir := binary(t), t.TempDir()
	db, foldDB := filepath.Join(dir, "n.db"), filepath.Join(dir, "f.db")
	_, url := mosquitto(t, "message_size_limit 20000")
	node := &devNode{t: t, http: mqtttest.Port(t), client: http.DefaultClient}
	spawn(t, bin, "serve", "--broker", url, "--node", "n", "--agent", "counter=go:counter", "--db", db, "--listen", node.http)
	for i, made := 0, 0; made < runs; i++ {
		if run := "r" + strconv.Itoa(i); record.Partition("default", run) == 0 {
			testkit.Eventually(t, "an input is accepted", func() bool { return node.post(run, "0", "{}") })
			made++
		}
	}
	awaitShipped(t, db)
	spawn(t, bin, "fold", "--broker", url, "--db", foldDB, "--listen", "off")
	testkit.Eventually(t, "the fold has the node's history", func() bool {
		var v struct{ Records int64 }
		out, err := exec.Command(bin, "fold", "verify", "--db", foldDB, "--against", db, "-o", "json").Output()
		return err == nil && json.Unmarshal(out, &v) == nil && v.Records == 2*runs
	})
}

// With the --max-record that docs/reference/broker-settings.md gives for a limit of 128 KB, the largest records pass and larger ones fail at the node.
func TestMaxRecordKeepsMessagesUnderABrokersLimit(t *testing.T) {
	t.Parallel()
	const maxRecord = 120_000
	f := aclFleet(t, "", "max_packet_size 128000")
	agent := filepath.Join(f.dir, "agent.sh")
	// The agent replies with an event whose data is a JSON string of as many bytes as its argument says.
	script := `data=$(head -c $(($1 - 2)) /dev/zero | tr '\0' x)
		while read -r line; do
			id=${line#*'"id":"'}
			printf '{"id":"%s","events":[{"type":"large","data":"%s"}]}\n' "${id%%'"'*}" "$data"
		done`
	if err := os.WriteFile(agent, []byte(script), 0o600); err != nil {
		t.Fatal(err)
	}
	data := func(size int) string { return strconv.Quote(strings.Repeat("x", size-2)) }
	dataFile := func(size int) string {
		path := filepath.Join(f.dir, strconv.Itoa(size))
		if err := os.WriteFile(path, []byte(data(size)), 0o600); err != nil {
			t.Fatal(err)
		}
		return "@" + path
	}
	name, run := strings.Repeat("n", 64), strings.Repeat("r", 64) // the longest names make the largest envelope
	receiver := f.node("receiver").start()
	node := f.node(name, fmt.Sprint("--max-record=", maxRecord), "--max-attempts=1",
		fmt.Sprintf("--agent=fits=exec:sh %s %d", agent, maxRecord), fmt.Sprintf("--agent=exceeds=exec:sh %s %d", agent, maxRecord+1)).start()

	node.run("send", "fits", run, "--wait")
	node.run("send", "counter@receiver", "r", "--data", dataFile(maxRecord))
	for _, args := range [][]string{{"send", "exceeds", "r", "--wait"}, {"send", "counter@receiver", "r", "--data", dataFile(maxRecord + 1)}} {
		if _, err := node.try(args...); err == nil || !strings.Contains(err.Error(), fmt.Sprint(maxRecord+1, " bytes")) {
			t.Errorf("send %s did not fail with the size of the record: %v", args[1], err)
		}
	}
	receiver.awaitSteps("r", 1)
	fold := f.fold().start() // a late fold gets the event on the resend topic, which is the longest
	f.await("the fold has the event", func() error {
		out, err := fold.try("fold", "show", run, "-o", "jsonl")
		if err == nil && !strings.Contains(out, data(maxRecord)) {
			err = fmt.Errorf("got %.500s", out)
		}
		return err
	})
	if n := node.sqlCount(`SELECT count(*) FROM dead`); n > 0 {
		t.Errorf("%d records became dead letters", n)
	}
}
