//go:build faults && fleet

package e2e

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// natsConfig is the configuration in docs/reference/broker-settings.md, with a monitoring port.
const natsConfig = `server_name: %s
listen: "127.0.0.1:-1"
http: %q
jetstream { store_dir: %q }
cluster {
  name: postrider
  listen: %q
  routes: ["nats://%s"]
}
mqtt {
  listen: %q
  stream_replicas: 3
}
`

// natsServer is one server of a JetStream cluster.
type natsServer struct {
	*process
	t                         *testing.T
	name, conf, mqtt, monitor string
	log                       testkit.Log
}

// startNATSCluster starts three servers, and returns them with the value for --broker.
func startNATSCluster(t *testing.T) (servers []*natsServer, url string) {
	routes := []string{mqtttest.Port(t), mqtttest.Port(t), mqtttest.Port(t)}
	var urls []string
	for i, route := range routes {
		dir := t.TempDir()
		s := &natsServer{t: t, name: fmt.Sprint("broker-", i+1), conf: filepath.Join(dir, "nats.conf"), mqtt: mqtttest.Port(t), monitor: mqtttest.Port(t)}
		text := fmt.Appendf(nil, natsConfig, s.name, s.monitor, dir, route, strings.Join(routes, `", "nats://`), s.mqtt)
		if err := os.WriteFile(s.conf, text, 0o600); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if t.Failed() || testing.Verbose() {
				t.Logf("log of %s:\n%s", s.name, &s.log)
			}
		})
		s.launch()
		servers, urls = append(servers, s), append(urls, "tcp://"+s.mqtt)
	}
	for _, s := range servers {
		s.awaitCurrent()
	}
	return servers, strings.Join(urls, ",")
}

func (s *natsServer) launch() {
	cmd := exec.Command(tool(s.t, "make test-fleet, which builds it", "nats-server"), "-c", s.conf)
	cmd.Stderr = &s.log
	s.process = spawnCmd(s.t, cmd)
}

// awaitCurrent waits until the server's replicas have caught up, so that the cluster can lose another server.
func (s *natsServer) awaitCurrent() {
	s.t.Helper()
	awaitSlowly(s.t, s.name+" has caught up", func() error {
		code, body, err := testkit.Fetch(s.t.Context(), "http://"+s.monitor+"/healthz")
		if err == nil && code != http.StatusOK {
			err = fmt.Errorf("status %d: %s", code, body)
		}
		return err
	})
}
