//go:build faults

package e2e

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gorilla/websocket"

	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// peakMemory returns the highest resident set size of a running process, in MiB.
func peakMemory(t testing.TB, p *process) int {
	t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.Process.Pid))
	if err != nil {
		t.Fatal(err)
	}
	var kib int
	_, line, _ := strings.Cut(string(status), "VmHWM:")
	if _, err := fmt.Sscan(line, &kib); err != nil {
		t.Fatal(err)
	}
	return kib >> 10
}

// websocketStream is the server's side of an MQTT websocket.
type websocketStream struct {
	*websocket.Conn
	rest []byte
}

func (s *websocketStream) Read(p []byte) (n int, err error) {
	for len(s.rest) == 0 {
		if _, s.rest, err = s.ReadMessage(); err != nil {
			return 0, io.EOF
		}
	}
	n = copy(p, s.rest)
	s.rest = s.rest[n:]
	return n, nil
}

func (s *websocketStream) Write(p []byte) (int, error) {
	return len(p), s.WriteMessage(websocket.BinaryMessage, p)
}

// websocketBridge returns a ws:// URL for a broker's TCP address. Mosquitto's own websocket listener sends a large message
// too slowly for a test.
func websocketBridge(t *testing.T, broker string) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if ws, err := (&websocket.Upgrader{Subprotocols: []string{"mqtt"}}).Upgrade(w, r, nil); err == nil {
			mqtttest.Bridge(&websocketStream{Conn: ws}, broker)
		}
	}))
	t.Cleanup(server.Close)
	return "ws://" + server.Listener.Addr().String()
}

// Messages wait at the broker for a stopped node and a stopped fold, which then receive them as fast as they can.
func TestLargeMessagesNeedLittleMemory(t *testing.T) {
	const maxMiB = 90
	t.Setenv("GOGC", "100") // the default, whatever the tests were started with
	for name, c := range map[string]struct {
		scheme         string
		messages, size int
	}{
		"oversized":                {"tcp", 5, 100e6},
		"oversized over websocket": {"ws", 5, 100e6},
		"just under the limit":     {"tcp", 20, 12 << 20},
	} {
		t.Run(name, func(t *testing.T) {
			addr := mqtttest.Port(t)
			mosquittoAt(t, addr)
			_, port, _ := strings.Cut(addr, ":")
			broker := &contractBroker{url: "tcp://" + addr, args: longTimeout}
			if c.scheme == "ws" {
				broker.url = websocketBridge(t, addr)
			}
			f := &fleet{t: t, broker: broker, name: "large"}
			file := filepath.Join(t.TempDir(), "payload")
			if err := os.WriteFile(file, bytes.Repeat([]byte("x"), c.size), 0o600); err != nil {
				t.Fatal(err)
			}
			for _, to := range []struct {
				*member
				topic, refusals string
			}{
				{f.node("n", "--subscribe", "devices/+=counter"), "devices/1",
					fmt.Sprintf("SELECT count(*) FROM inbox WHERE reason LIKE 'payload has %d bytes%%'", c.size)},
				{f.fold(), "large/v1/default/events/0/n/run", fmt.Sprintf("SELECT count(*) FROM malformed WHERE size = %d", c.size)},
			} {
				to.start().stop()

				for range c.messages {
					output(t, "mosquitto_pub", "-h", "127.0.0.1", "-p", port, "-q", "1", "-t", to.topic, "-f", file)
				}
				to.launch(broker.flags()...)
				testkit.Eventually(t, "every refusal is recorded", func() bool { return to.sqlCount(to.refusals) == c.messages })
				peak := peakMemory(t, to.proc)
				if t.Logf("%s: %d MiB", to.args[0], peak); peak >= maxMiB {
					t.Errorf("%s needed %d MiB, want less than %d", to.args[0], peak, maxMiB)
				}
				to.stop()
			}
		})
	}
}

// The node is not told the broker's limits.
func TestNodeSlowsDownForABrokerThatDiscards(t *testing.T) {
	addr := mqtttest.Port(t)
	mosquittoAt(t, addr)
	f := &fleet{t: t, broker: &contractBroker{url: mqtttest.NewCloud(t, addr).URL()}, name: "quota"}
	node := f.node("n")
	node.launch("--no-relay")
	awaitReady(t, node.http)
	node.post(600, "a", "b", "c")
	node.awaitSteps("a", 200)
	node.stop()
	node.start()
	awaitShipped(t, node.db)
	if n := node.sqlCount("SELECT count(*) FROM dead"); n > 0 || node.log.Count("publishing more slowly") == 0 {
		t.Errorf("%d dead letters, or no warning", n)
	}
}
