//go:build sdk

package sdktest

import (
	"encoding/pem"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
)

func TestClientLosesAndRepeatsNothing(t *testing.T) {
	inBothLanguages(t, testClient)
}

func TestClientAwaitsAGoWorkflow(t *testing.T) {
	inBothLanguages(t, func(t *testing.T, p *project) {
		check := p.either(`"failure", `, `"failure", code: `)
		p.edit("client", check+"402", check+`"402"`) // in Go, a code is text
		testClientOf(t, p, newProject(t, golang))
	})
}

func testClient(t *testing.T, p *project) { testClientOf(t, p, p) }

// A proxy drops the first response to every request. For some runs, it also has the node killed at that moment.
func testClientOf(t *testing.T, p, app *project) {
	const inputToken = "the-input-token-of-the-tests"
	app.write("input-token", inputToken)
	n := app.serve(app.hosting("client", "--token-file", "input-token", "--share-results", "job")...)

	var seen sync.Map
	kill := make(chan struct{})
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: n.addr})
	proxy.ErrorLog = log.New(t.Output(), "", 0)
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, repeated := seen.LoadOrStore(r.URL.Path+r.Header.Get("Idempotency-Key"), true)
		if repeated || strings.HasSuffix(r.URL.Path, "/slow/result") { // whose timeout leaves no time for a retry
			proxy.ServeHTTP(w, r)
			return
		}

		proxy.ServeHTTP(httptest.NewRecorder(), r)
		if strings.Contains(r.URL.Path, "/runs/kill") {
			select {
			case kill <- struct{}{}:
			case <-t.Context().Done():
			}
		}
		panic(http.ErrAbortHandler)
	}))
	t.Cleanup(server.Close)
	p.write("ca.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))

	cmd := exec.CommandContext(t.Context(), "sh", "-c", "exec "+p.program("client", server.URL, inputToken, adminToken))
	cmd.Dir, cmd.Env, cmd.Stderr = p.dir, p.postrider().Env, &n.stderr
	exited := make(chan error, 1)
	go func() { exited <- cmd.Run() }()

	for {
		select {
		case <-kill:
			n.stop(syscall.SIGKILL)
			n.start()
		case err := <-exited:
			must(t, err)
			if dead := n.deadLetters(); len(dead) != 1 {
				t.Errorf("the dead letters are %+v, want only the invalid start", dead)
			}
			wantText(t, "runs show", n.cli(0, "runs", "show", "kill-add", "--db", n.db()), "\nprogress ")
			return
		}
	}
}
