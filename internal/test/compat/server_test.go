package compat

import (
	"fmt"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"postrider/internal/test/released"
)

var (
	metricType   = regexp.MustCompile(`(?m)^# TYPE (postrider_\w+|go_goroutines|process_cpu_seconds_total) (\w+)$`)
	metricSeries = regexp.MustCompile(`(?m)^postrider_\w+(\{.*\})?`)
	bucketBound  = regexp.MustCompile(`\ble="[^"]*"`)
	startupLine  = regexp.MustCompile(`level=(\w+) msg="(node runs|relay runs|fold runs|broker listening)"(.*)`)
	logKey       = regexp.MustCompile(` (\w+)=`)
)

// TestPinServers pins the startup log lines, monitoring routes, readiness checks and metrics of each long-running command.
func TestPinServers(t *testing.T) {
	t.Parallel()
	for name, command := range map[string]string{
		"serve":          "serve --agent a=go:counter --broker ADDR",
		"serve-no-relay": "serve --agent a=go:counter --no-relay",
		"dev":            "dev --agent a=go:counter --mqtt 127.0.0.1:0",
		"relay":          "relay --broker ADDR",
		"fold":           "fold --broker ADDR",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := v010.loadFixtures(t).start(strings.ReplaceAll(command, "ADDR", startBroker(t)))
			var f facts
			for _, route := range []string{"GET /", "GET /livez", "GET /readyz", "GET /metrics"} {
				// A readiness check that takes too long on a busy machine gives a 503.
				p.await(route, func() bool {
					res, body := p.request(route, "")
					if res.StatusCode == http.StatusServiceUnavailable {
						return false
					}
					f.addResponse(t, route, res, body)
					f.addMetrics(body)
					return true
				})
			}
			// Whether a check has a detail depends on timing here. TestPinInputRoutes pins that key.
			f = slices.DeleteFunc(f, func(fact string) bool { return strings.HasSuffix(fact, ".detail string") })
			p.stop()
			for _, line := range startupLine.FindAllStringSubmatch(p.output.String(), -1) {
				for _, key := range logKey.FindAllStringSubmatch(line[3], -1) {
					f.add("log %s %q %s", line[1], line[2], key[1])
				}
			}
			released.CheckPin(t, "server-"+name+".txt", f)
		})
	}
}

func TestPinInputRoutes(t *testing.T) {
	t.Parallel()
	const token, agent = "0123456789abcdef", "/v1/tenants/default/agents/a"
	b := current(t, t.TempDir())
	writeFile(t, filepath.Join(b.dir, "token"), token)
	p := b.start("serve --no-relay --node n1 --agent a=exec:agent.sh --token-file token")
	var f facts
	add := func(situation, method, path, body, header string) {
		res, text := p.request(method+" "+path, body, "Authorization: Bearer "+token, header)
		f.addResponse(t, fmt.Sprintf("%s %s (%s)", method, path, situation), res, text)
	}
	const inputs, data, key = agent + "/runs/r/inputs", `{"state":1}`, "Idempotency-Key: one"
	add("new run", "POST", agent+"/inputs", data, "")
	add("new input", "POST", inputs, data, key)
	add("duplicate", "POST", inputs, data, key)
	add("conflict", "POST", inputs, "2", key)
	add("delay", "POST", inputs+"?type=t&in=1h", data, "")
	add("due time", "POST", inputs+"?at=2020-01-01T00:00:00Z", data, "")
	add("invalid JSON", "POST", inputs, "{", "")
	add("wrong token", "POST", inputs, data, "Authorization: Bearer wrong")
	add("cross-site", "POST", inputs, data, "Sec-Fetch-Site: cross-site")
	add("wrong content type", "POST", inputs, data, "Content-Type: application/cloudevents+avro")
	add("wrong method", "PATCH", inputs, data, "")
	b.awaitStep("r", 1)
	add("consumed", "GET", inputs+"/one", "", "")
	add("consumed", "HEAD", inputs+"/one", "", "")
	add("unknown", "GET", inputs+"/two", "", "")
	b.execSQL(nodeDB, `UPDATE meta SET max_backlog = 1`)
	add("backlog limit", "POST", inputs, data, "")
	_, body := p.request("GET /readyz", "")
	f.addJSON(t, "GET /readyz (backlog limit)", body)
	released.CheckPin(t, "input-routes.txt", f)
}

func (f *facts) addResponse(t *testing.T, label string, res *http.Response, body string) {
	t.Helper()
	mediaType, _, _ := strings.Cut(res.Header.Get("Content-Type"), ";")
	f.add("%s: status %d %s", label, res.StatusCode, mediaType)
	for _, name := range []string{"Allow", "Location", "Retry-After", "WWW-Authenticate"} {
		if res.Header.Get(name) != "" {
			f.add("%s: header %s", label, name)
		}
	}
	if strings.HasSuffix(mediaType, "json") {
		f.addJSON(t, label, body)
	}
}

// addMetrics adds each metric's type, and each series with its label values except histogram bounds.
func (f *facts) addMetrics(text string) {
	for _, m := range metricType.FindAllStringSubmatch(text, -1) {
		f.add("metric %s %s", m[1], m[2])
	}
	for _, series := range metricSeries.FindAllString(text, -1) {
		f.add("series %s", bucketBound.ReplaceAllString(series, "le"))
	}
}

// metrics retries a scrape that times out on a busy machine.
func (p *process) metrics() (text string) {
	p.t.Helper()
	p.await("the metrics", func() bool {
		var res *http.Response
		res, text = p.request("GET /metrics", "")
		return res.StatusCode == http.StatusOK
	})
	return text
}
