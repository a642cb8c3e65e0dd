//go:build faults

package e2e

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"postrider/internal/mqtt"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// brokerVariable is the environment variable that selects the broker: mosquitto (the default), nats, rabbitmq or cloud.
const brokerVariable = "POSTRIDER_TEST_BROKER"

// longTimeout keeps a process from reconnecting on a slow machine, which would repeat the messages that a test counts.
var longTimeout = []string{"--broker-timeout", testkit.Timeout.String()}

// clientOptions returns the options for a test's own connection, with timeouts that a slow machine does not reach.
func clientOptions(url, clientID string) mqtt.Options {
	return mqtt.Options{Broker: url, ClientID: clientID,
		ConnectTimeout: testkit.Timeout, KeepAlive: testkit.Timeout, PingTimeout: testkit.Timeout, WriteTimeout: testkit.Timeout}
}

// contractBroker is a running broker for TestContract.
type contractBroker struct {
	*process
	url   string
	args  []string        // the flags that a client needs besides --broker
	start func() *process // starts the broker on the same address and files, and waits until it listens
	cloud *mqtttest.Cloud // nil unless clients connect through the proxy
}

func newContractBroker(t *testing.T) *contractBroker {
	t.Helper()
	addr := mqtttest.Port(t)
	b := &contractBroker{url: "tcp://" + addr, start: func() *process { return mosquittoAt(t, addr) }}
	switch name := cmp.Or(os.Getenv(brokerVariable), "mosquitto"); name {
	case "mosquitto":
		// This is the default since Mosquitto 2.1, and the harder case for overlapping filters.
		b.start = func() *process { return mosquittoAt(t, addr, "allow_duplicate_messages true") }
		b.args = longTimeout
	case "nats":
		b.start = natsAt(t, addr)
	case "rabbitmq":
		b.start = rabbitMQAt(t, addr)
	case "cloud":
		b.cloud = mqtttest.NewCloud(t, addr)
		b.url = b.cloud.URL()
		b.args = []string{"--broker-max-inflight", "100", "--broker-max-rate", "90"} // as in docs/reference/broker-settings.md
		t.Cleanup(func() { checkCloudLimits(t, b.cloud) })
	default:
		t.Fatalf("%s is %q, want mosquitto, nats, rabbitmq or cloud", brokerVariable, name)
	}
	b.process = b.start()
	return b
}

// flags returns the flags that connect a postrider command to the broker.
func (b *contractBroker) flags() []string { return append([]string{"--broker", b.url}, b.args...) }

// checkCloudLimits fails the test if a client exceeded a limit that does not depend on timing. Rates are only logged: on a
// busy machine, packets that were sent at the right pace can reach the proxy together, and the client must then recover.
func checkCloudLimits(t *testing.T, cloud *mqtttest.Cloud) {
	for limit, n := range cloud.Exceeded() {
		switch limit {
		case mqtttest.SubscribeRate, mqtttest.PublishRate, mqtttest.RetainedRate:
			t.Logf("the limit on %s was exceeded %d times", limit, n)
		default:
			t.Errorf("the limit on %s was exceeded %d times", limit, n)
		}
	}
}

// tool returns the first of paths that is an executable. If there is none, it fails the test with the install hint.
func tool(t testing.TB, install string, paths ...string) string {
	t.Helper()
	for _, path := range paths {
		if found, err := exec.LookPath(path); err == nil {
			return found
		}
	}
	t.Fatalf("%s is not installed; run: %s", filepath.Base(paths[0]), install)
	return ""
}

// natsAt configures a nats-server with MQTT at addr, and returns the function that starts it.
func natsAt(t *testing.T, addr string) (start func() *process) {
	t.Helper()
	path, dir := tool(t, "make test-nats, which builds it", "nats-server"), t.TempDir()
	conf := filepath.Join(dir, "nats.conf")
	text := fmt.Appendf(nil, "server_name: test\nhost: 127.0.0.1\nport: -1\njetstream { store_dir: %q }\nmqtt { listen: %q }\n", dir, addr)
	if err := os.WriteFile(conf, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return func() *process { return listening(t, spawn(t, path, "-c", conf), addr) }
}

// rabbitMQAt configures a RabbitMQ with MQTT at addr, and returns the function that starts it. The instance shares nothing
// with an installed service: it has its own directory, ports and port mapper (epmd), and it never runs as root.
func rabbitMQAt(t *testing.T, addr string) (start func() *process) {
	t.Helper()
	const install = "apt-get install rabbitmq-server"
	// The rabbitmq-server in PATH is Debian's wrapper, which switches to the service's user and directories.
	server, epmd := tool(t, install, "/usr/lib/rabbitmq/bin/rabbitmq-server"), tool(t, install, "epmd")
	dir, user := unprivilegedDir(t)
	for name, text := range map[string]string{
		"rabbitmq.conf":   "listeners.tcp = none\nmqtt.listeners.tcp.1 = " + addr + "\n",
		"enabled_plugins": "[rabbitmq_mqtt].\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	epmdAddr := mqtttest.Port(t)
	_, epmdPort, _ := net.SplitHostPort(epmdAddr)
	_, distributionPort, _ := net.SplitHostPort(mqtttest.Port(t))
	run := func(addr, path string) *process {
		cmd := exec.Command(path)
		cmd.Dir, cmd.SysProcAttr = dir, &syscall.SysProcAttr{Credential: user}
		cmd.Env = []string{
			"PATH=" + os.Getenv("PATH"), "HOME=" + dir, "LANG=C.UTF-8",
			"ERL_EPMD_ADDRESS=127.0.0.1", "ERL_EPMD_PORT=" + epmdPort,
			"ERL_FLAGS=-start_epmd false -kernel inet_dist_use_interface {127,0,0,1}",
			"RABBITMQ_NODENAME=contract@localhost", "RABBITMQ_DIST_PORT=" + distributionPort,
			"RABBITMQ_CONF_ENV_FILE=" + filepath.Join(dir, "rabbitmq-env.conf"),
			"RABBITMQ_CONFIG_FILE=" + filepath.Join(dir, "rabbitmq.conf"),
			"RABBITMQ_ADVANCED_CONFIG_FILE=" + filepath.Join(dir, "advanced.config"),
			"RABBITMQ_ENABLED_PLUGINS_FILE=" + filepath.Join(dir, "enabled_plugins"),
			"RABBITMQ_MNESIA_BASE=" + filepath.Join(dir, "data"), "RABBITMQ_LOG_BASE=" + dir, "RABBITMQ_LOGS=-",
		}
		return listening(t, spawnCmd(t, cmd), addr)
	}
	run(epmdAddr, epmd)
	return func() *process { return run(addr, server) }
}

// unprivilegedDir returns a temporary directory and its owner. That is nobody if the test runs as root, and otherwise nil
// for the current user. t.TempDir would not do, because other users cannot enter its parent.
func unprivilegedDir(t *testing.T) (dir string, owner *syscall.Credential) {
	t.Helper()
	dir, err := os.MkdirTemp("", "postrider-broker")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	if os.Geteuid() != 0 {
		return dir, nil
	}
	const nobody = 65534
	if err := os.Chown(dir, nobody, nobody); err != nil {
		t.Fatal(err)
	}
	return dir, &syscall.Credential{Uid: nobody, Gid: nobody}
}
