//go:build faults

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// A real broker requires TLS, a client certificate and a password. The password changes on both sides while the node and the
// fold are running. They continue without a restart, and the password never appears in logs or process arguments.
func TestRealBrokerWithPasswordAndCertificates(t *testing.T) {
	t.Parallel()
	bin, dir, ca := binary(t), t.TempDir(), mqtttest.NewCA(t)
	from, to := time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	cert, key := ca.Issue("127.0.0.1", from, to)
	own, ownKey := ca.Issue("line-1", from, to)
	passwords, password := filepath.Join(dir, "passwords"), filepath.Join(dir, "password")
	accept := func(secret string) { output(t, "mosquitto_passwd", "-b", "-c", passwords, "line-1", secret) }
	write := func(secret string) {
		t.Helper()
		if err := os.WriteFile(password, []byte(secret+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	accept("s3cret-one")
	write("s3cret-one")
	broker, url := mosquitto(t, "user root", "allow_anonymous false", "password_file "+passwords,
		"cafile "+ca.File, "certfile "+cert, "keyfile "+key, "require_certificate true")

	brokerFlags := []string{"--broker", strings.Replace(url, "tcp", "tls", 1), "--broker-user", "line-1", "--broker-password-file", password,
		"--broker-ca", ca.File, "--broker-cert", own, "--broker-key", ownKey}

	// run starts a command. logged returns a condition that is true once the command's log contains the text.
	run := func(command, db string, more ...string) (p *process, logged func(what string) func() bool) {
		log := filepath.Join(dir, command+".log")
		args := slices.Concat([]string{"-c", `exec "$0" "$@" 2>` + log, bin, command, "--db", db, "--listen", "off"}, brokerFlags, more)
		return spawn(t, "sh", args...), func(what string) func() bool {
			return func() bool { b, err := os.ReadFile(log); return err == nil && strings.Contains(string(b), what) }
		}
	}
	db, foldDB := filepath.Join(dir, "n.db"), filepath.Join(dir, "f.db")
	_, foldLogged := run("fold", foldDB)
	testkit.Eventually(t, "the fold is subscribed", foldLogged("msg=subscribed"))
	serve, logged := run("serve", db, "--node", "n", "--agent", "counter=go:counter")
	arrives := func(n string) {
		t.Helper()
		testkit.Eventually(t, "input "+n+" is accepted", func() bool {
			return exec.Command(bin, "send", "counter", "r", "--id", n, "--db", db).Run() == nil
		})
		testkit.Eventually(t, "step "+n+" arrives", func() bool {
			out, err := exec.Command(bin, "fold", "show", "r", "--db", foldDB, "-o", "json").Output()
			return err == nil && strings.Contains(string(out), `"data":{"n":`+n+`}`)
		})
	}
	arrives("1")

	accept("s3cret-two")
	// On SIGHUP, mosquitto reloads its files and disconnects clients that are no longer authorized.
	if err := broker.Process.Signal(syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "the old password is refused", logged("not authorized"))
	write("s3cret-two")
	arrives("2")
	arguments, err := os.ReadFile("/proc/" + strconv.Itoa(serve.Process.Pid) + "/cmdline")
	if err != nil || strings.Contains(string(arguments), "s3cret") || logged("s3cret")() || foldLogged("s3cret")() {
		t.Errorf("the password appears in a log or in the process arguments (read error: %v)", err)
	}

	serve.stop(syscall.SIGTERM)
	output(t, bin, append([]string{"restore", db, "--db", db}, brokerFlags...)...) // reads the epoch from the broker
}
