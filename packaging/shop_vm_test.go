//go:build dist && vm

package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"postrider/internal/test/testkit"
)

const serviceDB = " --db /var/lib/postrider/postrider.db"

// shop is a machine for testdata/shop.py, and the record of what its bank and its display have seen.
type shop struct {
	*machine
	mux *http.ServeMux

	seen   testkit.Log
	want   string
	answer chan struct{} // the bank waits for it after charging an order whose name starts with "slow"

	skipped time.Duration // the downtime that the test has not waited for
}

func newShop(t *testing.T) *shop {
	t.Helper()
	s := &shop{mux: http.NewServeMux(), answer: make(chan struct{}, 1)}
	s.mux.HandleFunc("POST /{action}", func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		io.WriteString(&s.seen, r.PathValue("action")+" "+string(body)+"\n")
		if strings.HasPrefix(string(body), "slow") {
			select {
			case <-s.answer:
			case <-r.Context().Done():
			}
		}
	})
	server := httptest.NewServer(s.mux)
	t.Cleanup(server.Close)

	s.machine = newMachine(t, server.Listener.Addr().String())
	s.boot(s.now())
	s.run(`systemctl start network-online.target
		echo 'APT::Get::Assume-Yes "true";' >/etc/apt/apt.conf.d/yes # does not answer dpkg's questions`)
	s.indexRepository()
	return s
}

func (s *shop) now() time.Time { return time.Now().Add(s.skipped) }

func (s *shop) indexRepository() {
	s.t.Helper()
	s.run("cd /srv/debs; apt-ftparchive packages . >Packages; apt-get update")
}

func (s *shop) upload(file, target string) {
	s.t.Helper()
	s.mux.HandleFunc("GET "+target, func(w http.ResponseWriter, r *http.Request) { http.ServeFile(w, r, file) })
	s.run("curl -fsS http://10.0.2.100" + target + " | install -D -m 644 /dev/stdin " + target)
}

// manual returns the first code block of a page that contains the text, adapted to the machine's architecture.
func (s *shop) manual(page, text string) string {
	s.t.Helper()
	for _, block := range regexp.MustCompile("(?s)```\\w*\n(.*?)```").FindAllStringSubmatch(readFile(s.t, "../docs/"+page), -1) {
		if strings.Contains(block[1], text) {
			return strings.ReplaceAll(block[1], "arm64", "amd64")
		}
	}
	s.t.Fatalf("%s has no code block with %q", page, text)
	return ""
}

// startServices configures and starts the display, a fold and the node. Postrider and Mosquitto must be installed.
func (s *shop) startServices() {
	s.t.Helper()
	s.upload("testdata/display.service", "/etc/systemd/system/display.service")
	s.upload("testdata/shop.py", "/opt/agents/shop.py")
	s.run(`mosquitto_sub -c -i display -q 1 -t shop/display -E
		postrider sdk /opt/agents --lang python
		python3 -m compileall -q /opt/agents # saves emulating that at every start
		echo POSTRIDER_BROKER=tcp://127.0.0.1:1883 >>/etc/postrider/fold.env
		systemctl enable --now display postrider-fold`)

	settings := strings.ReplaceAll(s.manual("operating/running.md", "POSTRIDER_NODE="), "thermostat.py", "shop.py")
	s.run("cat >>/etc/postrider/node.env <<'END'\n" + settings + "POSTRIDER_TOOL_TIMEOUT=" + guestTimeout.String() + "\nEND")
	s.run(s.manual("operating/running.md", "enable --now postrider"), "active (running)")
	s.awaitOutput("systemctl show postrider -p StatusText", "=ok")
}

func (s *shop) openDoor() {
	s.t.Helper()
	s.run("mosquitto_pub -q 1 -t shop/door -m open")
}

// order returns once the first step of an order is committed. after is a duration, "confirmation" or empty.
func (s *shop) order(name, after string) {
	s.t.Helper()
	s.send("order " + name + ` --type start --data '"` + after + `"'`)
}

func (s *shop) send(args string) {
	s.t.Helper()
	s.run("postrider send " + args + " --wait --timeout " + guestTimeout.String() + serviceDB)
}

// sees waits for the next things that the bank and the display see. Anything else, at any time, fails the test.
func (s *shop) sees(lines ...string) {
	s.t.Helper()
	s.want += strings.Join(lines, "\n") + "\n"
	s.await(strings.Join(lines, ", "), func() bool {
		got := s.seen.String()
		if !strings.HasPrefix(s.want, got) {
			s.t.Fatalf("the bank and the display saw\n%swant\n%s", got, s.want)
		}
		return got == s.want
	})
	s.t.Log(strings.Join(lines, "; "))
}

func (s *shop) seesPayment(order string) {
	s.t.Helper()
	s.sees("charge "+order, "display paid "+order)
}
