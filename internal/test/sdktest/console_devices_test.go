//go:build sdk

package sdktest

import (
	"net/http"
	"regexp"
	"strings"
	"testing"

	"postrider/internal/test/testkit"
)

var (
	htmlTag      = regexp.MustCompile(`<[^>]*>`)
	lockDeadline = regexp.MustCompile(`name="until" value="([^"]+)"`)
)

func (n *node) devicesPage() string {
	n.t.Helper()
	_, body, err := testkit.Fetch(n.t.Context(), "http://"+n.addr+"/devices", "", "Authorization: Bearer "+adminToken)
	must(n.t, err)
	return string(body)
}

// awaitDevicesPage waits until the text of the console's page of devices has all parts.
func (n *node) awaitDevicesPage(parts ...string) {
	n.t.Helper()
	for _, part := range parts {
		testkit.Eventually(n.t, "the page of devices shows "+part, func() bool {
			return strings.Contains(htmlTag.ReplaceAllString(n.devicesPage(), ""), part)
		})
	}
}

func (n *node) submitForm(path, form string) {
	n.t.Helper()
	code, body, err := testkit.Fetch(n.t.Context(), "http://"+n.addr+path, form,
		"Authorization: Bearer "+adminToken, "Content-Type: application/x-www-form-urlencoded", "HX-Request: true")
	if err != nil || code != http.StatusNoContent {
		n.t.Fatalf("%s: status %d: %s %v", path, code, body, err)
	}
}

// The console knows the rest and the report topic that an SDK declares.
func TestConsoleLocksADevice(t *testing.T) {
	inBothLanguages(t, func(_ *testing.T, p *project) {
		n := p.serve("--app", p.program("bench_devices", "1"))
		n.send("lamp", "lamp-0", "hold", object{"value": "ON", "duration": "1h"})
		n.awaitDevicesPage("ON held by an operator")

		n.submitForm("/runs/default/lamp-0/lock", "duration=1.5d2.5s")
		n.awaitDevicesPage("OFF locked by an operator", "Unlock")

		until := lockDeadline.FindStringSubmatch(n.devicesPage())[1]
		n.submitForm("/runs/default/lamp-0/unlock", "holder=an+operator&until="+until)
		const wantedReportedAndHolds = "OFF" + "none" + "no report yet" + "none"
		n.awaitDevicesPage(wantedReportedAndHolds)
	})
}
