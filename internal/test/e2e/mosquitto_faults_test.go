//go:build faults && linux

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"postrider/internal/test/mqtttest"
)

// debianMachine makes a shell resemble a machine that has just installed Debian's Mosquitto. As in the unit, the broker starts
// as root in a directory that its user cannot write to.
const debianMachine = `
cp /etc/mosquitto/mosquitto.conf .
for dir in /run /etc/mosquitto /var/lib/mosquitto /var/log; do mount -t tmpfs -o mode=755 tmpfs $dir || exit; done
mkdir /etc/mosquitto/{conf.d,certs} /run/mosquitto /var/log/mosquitto
chown mosquitto /run/mosquitto /var/{lib,log}/mosquitto
cp mosquitto.conf /etc/mosquitto
log=/var/log/mosquitto/mosquitto.log

sudo() { "$@"; }
apt() { test "$*" = "install mosquitto"; }
mosquitto_passwd() { printf 'secret\nsecret\n' | command mosquitto_passwd "$@"; }
systemctl() {
	test "$*" = "restart mosquitto" || return
	if [ "$broker" ]; then kill $broker && wait $broker || return; fi
	rm -f $log
	env -C / mosquitto -c /etc/mosquitto/mosquitto.conf & broker=$!
	until grep -qs 'version .* running' $log; do
		kill -0 $broker || { cat $log; return 1; }
		sleep 0.02
	done
}
`

// isolateThread gives the test's child processes their own mounts and a network with only a loopback interface, so that they
// can use the default paths and ports.
func isolateThread(t *testing.T) {
	t.Helper()
	check := func(err error) {
		if err != nil {
			t.Fatalf("create the namespaces, which needs root: %v", err)
		}
	}

	runtime.LockOSThread() // never unlocked, so that no other goroutine runs in the namespaces
	check(unix.Unshare(unix.CLONE_NEWNS | unix.CLONE_NEWNET))
	check(unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))

	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	check(err)
	defer unix.Close(socket)
	loopback, err := unix.NewIfreq("lo")
	check(err)
	loopback.SetUint16(unix.IFF_UP)
	check(unix.IoctlIfreq(socket, unix.SIOCSIFFLAGS, loopback))
}

// shellBlocks returns the shell blocks between a heading of a page and the next heading.
func shellBlocks(t *testing.T, page, heading string) (blocks []string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(repositoryRoot(t), page))
	_, section, _ := strings.Cut(string(text), "# "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n##")
	for _, block := range codeBlock.FindAllStringSubmatch(section, -1) {
		if block[2] == "sh" {
			blocks = append(blocks, block[3])
		}
	}
	if len(blocks) == 0 {
		t.Fatalf("%s has no commands under %q (%v)", page, heading, err)
	}
	return blocks
}

// mosquittoSetup is one way through the manual.
type mosquittoSetup struct {
	sections []string
	after    string // what the manual leaves to the reader
	node     string // the node's broker flags
	device   string // the flags of mosquitto_pub
}

const addDeviceUser = `mosquitto_passwd /etc/mosquitto/passwords sensor
chown mosquitto: /etc/mosquitto/passwords
systemctl restart mosquitto
mosquitto_pub -t sensors/pump -m anonymous 2>&1 | grep -i 'not authori[sz]ed'
`

var mosquittoSetups = map[string]mosquittoSetup{
	"gateway": {sections: []string{"On a gateway"}, node: "--broker 127.0.0.1:1883", device: "-q 1"},
	"device broker with logins": {
		sections: []string{"On a gateway", "Add logins"},
		after:    addDeviceUser,
		node: "--broker 127.0.0.1:1884 " + // the uplink is down
			"--device-broker 127.0.0.1:1883 --device-broker-user line-1 --device-broker-password-file password",
		device: "-q 1 -u sensor -P secret",
	},
	"fleet": {
		sections: []string{"For a fleet", "Add logins", "Add TLS"},
		after: `printf 'user line-1\ntopic read sensors/+\nuser sensor\ntopic write sensors/+\n' >>/etc/mosquitto/acl` + "\n" +
			addDeviceUser + "head -c 12M /dev/zero | mosquitto_pub -q 1 -u sensor -P secret -t sensors/large -s",
		node:   `--broker tls://127.0.0.1:8883 --broker-ca "$CA" --broker-user line-1 --broker-password-file password`,
		device: "-q 1 -u sensor -P secret",
	},
}

// install follows the manual with the Mosquitto under prefix.
func (s mosquittoSetup) install(t *testing.T, prefix string) *shell {
	t.Helper()
	bin, ca := binary(t), mqtttest.NewCA(t)
	cert, key := ca.Issue("127.0.0.1", time.Now().Add(-time.Hour), time.Now().Add(time.Hour))

	isolateThread(t)
	sh := startShell(t, t.TempDir(), pathWith(prefix+"/sbin:"+prefix+"/bin"), "BIN="+bin, "CA="+ca.File)
	sh.expect(debianMachine, "")
	sh.expect(fmt.Sprintf("cp %q broker.crt; cp %q broker.key; echo secret >password; chmod 600 password", cert, key), "")

	for _, heading := range s.sections {
		for _, block := range shellBlocks(t, "docs/operating/brokers.md", heading) {
			sh.expect(strings.ReplaceAll(block, "/usr/share/postrider", "'"+repositoryRoot(t)+"/examples'"), "")
		}
	}
	sh.expect(s.after, "")
	return sh
}

// With the manual's commands and the shipped files, Mosquitto keeps more than its default of 1,000 inputs for a stopped node,
// both before and after its own restart.
func TestMosquittoSettingsKeepQueuedInputs(t *testing.T) {
	t.Parallel()
	prefixes := map[string]string{"debian": "/usr", "conda-forge": repositoryRoot(t) + "/.ci/mosquitto/venv"}
	if prefix := os.Getenv("POSTRIDER_TEST_MOSQUITTO"); prefix != "" {
		prefixes = map[string]string{"other": prefix}
	}

	for version, prefix := range prefixes {
		tool(t, "apt-get install mosquitto; .ci/install mosquitto", prefix+"/sbin/mosquitto")
		for name, setup := range mosquittoSetups {
			t.Run(version+"/"+name, func(t *testing.T) {
				t.Parallel()
				sh := setup.install(t, prefix)
				serve := `"$BIN" serve --node line-1 --agent counter=go:counter --subscribe 'sensors/+=counter/{1}' ` +
					setup.node + " & node=$!"
				publish := "mosquitto_pub -l " + setup.device + " -t sensors/"

				sh.expect(serve, "")
				sh.poll("echo 0 | "+publish+`probe; "$BIN" runs show probe`, "")
				sh.expect("kill $node; wait $node", "")

				sh.expect("seq 1500 | "+publish+"pump; systemctl restart mosquitto; echo alarm | "+publish+"pump", "")
				sh.expect(serve, "")
				sh.poll(`"$BIN" runs show pump -o json`, `... "step":1501, ...`)
				sh.expect("echo none; ! grep -iE 'error|future versions' $log", "none")
			})
		}
	}
}
