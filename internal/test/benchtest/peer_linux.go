package benchtest

import (
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

const restateVersion = "1.8.1"

var restatePackage = "@restatedev/restate-server-linux-" + strings.Replace(runtime.GOARCH, "amd64", "x64", 1)

// Install returns a directory in the user's cache. If the directory is missing, it runs the commands in it first. The
// name must change whenever the commands would install something else.
func Install(t testing.TB, name string, commands ...[]string) string {
	cache, err := os.UserCacheDir()
	Must(t, err)
	dir := filepath.Join(cache, "postrider-peers", name)
	if _, err := os.Stat(dir); err == nil {
		return dir
	}

	// An interrupted installation must not look complete.
	Must(t, os.MkdirAll(filepath.Dir(dir), 0o700))
	partial, err := os.MkdirTemp(filepath.Dir(dir), "partial-")
	Must(t, err)
	defer func() { _ = os.RemoveAll(partial) }()

	for _, args := range commands {
		cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
		cmd.Dir = partial
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", args, err, out)
		}
	}
	Must(t, os.Rename(partial, dir))
	return dir
}

// PeerCommand runs in a new directory. It passes no environment on, so that the user's settings and proxies do not apply.
func PeerCommand(t testing.TB, program string, args ...string) *exec.Cmd {
	cmd := exec.Command(program, args...)
	cmd.Dir = t.TempDir()
	cmd.Env = []string{"HOME=" + cmd.Dir, "DO_NOT_TRACK=1"}
	return cmd
}

// InstallRestate returns the path of Restate's server, which it installs from npm if necessary.
func InstallRestate(t testing.TB) string {
	dir := Install(t, "restate-"+restateVersion+"-"+runtime.GOARCH,
		[]string{"npm", "install", "--prefix", ".", "--ignore-scripts", "--no-audit", restatePackage + "@" + restateVersion})
	return filepath.Join(dir, "node_modules", restatePackage, "bin/restate-server")
}

// Restate is a Restate server on loopback, with new data and one partition. By default, it syncs its log before it
// acknowledges an entry: log-server.rocksdb-disable-wal-fsync is false.
//
// At each start, it looks for a newer release on the internet, even with its telemetry off. Call [Offline] first.
type Restate struct {
	Cmd     *exec.Cmd // the caller starts and stops it
	Ingress string    // the URL that starts workflows
	admin   string
}

// NewRestate prepares a server.
func NewRestate(t testing.TB) *Restate {
	ingress, admin := mqtttest.Port(t), mqtttest.Port(t)
	host, port, _ := strings.Cut(mqtttest.Port(t), ":")

	cmd := PeerCommand(t, InstallRestate(t),
		"--no-logo", "--log-filter", "warn", "--default-num-partitions", "1",
		"--listen-mode", "tcp", "--bind-ip", host, "--bind-port", port, "--advertised-host", host)
	cmd.Env = append(cmd.Env, "RESTATE_DISABLE_TELEMETRY=true",
		"RESTATE_INGRESS__BIND_ADDRESS="+ingress, "RESTATE_ADMIN__BIND_ADDRESS="+admin)
	return &Restate{Cmd: cmd, Ingress: "http://" + ingress, admin: "http://" + admin}
}

// Register waits until the server has registered the app at a host:port.
func (r *Restate) Register(t testing.TB, app string) {
	client := http.Client{Timeout: testkit.Timeout}
	defer client.CloseIdleConnections()

	testkit.Eventually(t, "Restate registers the app", func() bool {
		response, err := client.Post(r.admin+"/deployments", "application/json", strings.NewReader(`{"uri":"http://`+app+`"}`))
		if err != nil {
			return false
		}
		defer response.Body.Close()
		return response.StatusCode < http.StatusMultipleChoices
	})
}
