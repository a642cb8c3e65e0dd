//go:build clients

package tool

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"crypto/tls"
	"encoding/json"
	"encoding/pem"
	"flag"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

var recordOutput = flag.Bool("record", false, "rewrite "+recordingFile)

// installedVersion marks the output of the clients in .ci/newest-clients.
const installedVersion = "newest"

var (
	pythonClients = []string{"urllib", "http_client", "urllib3", "requests", "httpx", "httpx_async", "aiohttp"}
	nodeClients   = []string{"fetch", "http", "http2", "undici", "axios", "got", "node-fetch", "ky"}
)

// appliesTo reports whether a client has the feature that the fault needs.
func (f fault) appliesTo(client string) bool {
	is := func(names string) bool { return slices.Contains(strings.Fields(names), client) }
	switch {
	case f.has("h2"):
		return is("httpx httpx_async http2 undici got curl")
	case is("http2"):
		return f.name == "control-refused"
	case f.has("gzip"):
		return !is("urllib http_client http undici wget")
	case f.has("redirect"):
		return !is("http_client http undici")
	case f.has("retry"):
		return is("urllib3 requests got ky curl wget")
	case f.has("abort"):
		return is("httpx_async aiohttp") || slices.Contains(nodeClients, client)
	}
	return true
}

// clientEnv is a directory with the scripts of testdata/clients and their libraries.
type clientEnv struct {
	root, dir    string
	certificates []tls.Certificate
}

func newClientEnv(t *testing.T) clientEnv {
	server := httptest.NewTLSServer(nil)
	server.Close()
	root, _ := filepath.Abs("../../..")
	e := clientEnv{root, t.TempDir(), server.TLS.Certificates}

	writeFile(t, e.dir+"/ca.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	if err := cmp.Or(os.CopyFS(e.dir+"/testdata/clients", os.DirFS(root+"/testdata/clients")),
		os.Symlink(root+"/sdk", e.dir+"/sdk"), os.Symlink(e.libraries()+"/node_modules", e.dir+"/node_modules")); err != nil {
		t.Fatal(err)
	}
	return e
}

func (e clientEnv) libraries() string { return e.root + "/.ci/newest-clients" }

// shell returns a command that runs in the environment, and trusts the CA certificate in ca.
func (e clientEnv) shell(command, ca string) string {
	return fmt.Sprintf("cd '%s/testdata/clients' && export PATH='%s/venv/bin':\"$PATH\" PYTHONPATH=../../sdk/python no_proxy=127.0.0.1 "+
		"LC_ALL=C.UTF-8 SSL_CERT_FILE='%s' NODE_EXTRA_CA_CERTS='%[3]s' && %s", e.dir, e.libraries(), ca, command)
}

func clientCommand(client string, f fault) string {
	timeout, retries := 60, 0
	if f.has("timeout") {
		timeout = 2
	}
	if f.has("retry") {
		retries = 1
	}

	switch {
	case client == "curl":
		return fmt.Sprintf(`curl -fsSL --compressed --cacert "$SSL_CERT_FILE" -m %d --retry %d --retry-all-errors -d a`, timeout, retries)
	case client == "wget":
		return fmt.Sprintf(`wget -O- --ca-certificate "$SSL_CERT_FILE" -T %d -t %d --post-data a`, timeout, retries+1)
	case slices.Contains(pythonClients, client):
		return "python client.py " + client
	}
	return "node client.mjs " + client
}

var loopbackPort = regexp.MustCompile(`(?i)(127\.0\.0\.1(?::|', )|port(?:=|: '?| ))\d{5}`)

// run performs a call of a program with the fault, and returns the program's output without paths and ports. The program
// is idempotent, because the failure of any other is uncertain whatever it prints.
func (e clientEnv) run(t *testing.T, client string, f fault) clientOutput {
	ca, dir := e.dir+"/ca.pem", t.TempDir()
	if f.has("untrusted") {
		ca = mqtttest.NewCA(t).File
	}

	o := clientOutput{Version: installedVersion, Client: client, Fault: f.name}
	command := fmt.Sprintf(`%s %s >'%s/out' 2>'%[3]s/err'; s=$?; echo $s >'%[3]s/exit'; cat '%[3]s/err' >&2; exit $s`,
		clientCommand(client, f), f.serve(t, e.certificates), dir)
	got := callIdempotent(t, load(t, Options{Specs: []string{"t=exec:" + e.shell(command, ca)}}), "t", "")

	// The libraries are links into the user's cache, which a stack trace may show.
	venv, _ := os.Readlink(e.libraries() + "/venv")
	modules, _ := os.Readlink(e.libraries() + "/node_modules")
	paths := strings.NewReplacer(ca, "/app/ca.pem", e.libraries(), "/app", e.dir+"/testdata/clients", "/app",
		venv, "/app/venv", modules, "/app/node_modules")

	read := func(name string) string {
		text, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err, got)
		}
		return loopbackPort.ReplaceAllString(paths.Replace(strings.TrimSpace(string(text))), "${1}8080")
	}
	o.Stderr = read("err")
	o.Exit, _ = strconv.Atoi(read("exit"))
	_ = json.Unmarshal([]byte(read("out")), &o.Printed) // curl and wget print the body
	if _, ok := o.Printed["message"]; !ok {
		o.Printed = nil
	}

	if o.Exit != 0 { // some clients take a truncated answer for a result
		expect(t, got, o.want("uncaught")+": ~")
		o.check(t)
	}
	return o
}

func TestRealClientsInPrograms(t *testing.T) {
	var mu sync.Mutex
	var outputs []clientOutput
	if *recordOutput {
		t.Cleanup(func() { writeRecording(t, outputs) })
	}

	env := newClientEnv(t)
	for _, f := range faults(reserveAddress(t)) {
		for _, client := range slices.Concat(pythonClients, nodeClients, []string{"curl", "wget"}) {
			if !f.appliesTo(client) {
				continue
			}

			t.Run(client+"/"+f.name, func(t *testing.T) {
				t.Parallel()
				o := env.run(t, client, f)
				mu.Lock()
				defer mu.Unlock()
				outputs = append(outputs, o)
			})
		}
	}
}

func TestRealClientsInApps(t *testing.T) {
	env := newClientEnv(t)
	for _, client := range slices.Concat(pythonClients, nodeClients) {
		t.Run(client, func(t *testing.T) {
			t.Parallel()
			env.callApp(t, client)
		})
	}
}

// callApp calls a function of an app once with each fault.
func (e clientEnv) callApp(t *testing.T, client string) {
	command := "node clients_app.mjs"
	if slices.Contains(pythonClients, client) {
		command = "python clients_app.py"
	}

	var app *AppProcess
	for _, f := range faults(reserveAddress(t)) {
		if f.has("control") || !f.appliesTo(client) {
			continue
		}

		if app == nil || app.CheckAlive(bounded(t)) != nil { // an error event without a listener ends Node.js
			started, err := StartApp(bounded(t), "app", e.shell(command, e.dir+"/ca.pem"), Options{Dir: t.TempDir()}.Share(), func(int) {})
			testkit.Must(t, err)
			t.Cleanup(func() { started.Close(context.Background()) })
			app = started
		}

		t.Run(f.name, func(t *testing.T) {
			r := request("post", fmt.Sprintf(`{"library":%q,"url":%q}`, client, f.serve(t, e.certificates)))
			if got := outcome(loadNow(app.CallDeferred(bounded(t), r))); got != `ok: "answered"` {
				expect(t, got, "uncertain: ~")
			}
		})
	}
}

// writeRecording keeps the output of older clients, which a program without an SDK may still use.
func writeRecording(t *testing.T, outputs []clientOutput) {
	older := slices.DeleteFunc(readRecording(t), func(o clientOutput) bool { return o.Version == installedVersion })
	outputs = append(outputs, older...)
	slices.SortFunc(outputs, func(a, b clientOutput) int { return cmp.Compare(a.name(), b.name()) })

	var b bytes.Buffer
	w, _ := gzip.NewWriterLevel(&b, gzip.BestCompression)
	testkit.Must(t, cmp.Or(json.NewEncoder(w).Encode(outputs), w.Close()))
	writeFile(t, recordingFile, b.String())
}
