//go:build faults

package e2e

import (
	"encoding/json"
	"net/http"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"

	"postrider/internal/mqtttest"
	"postrider/internal/record"
	"postrider/internal/testkit"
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
