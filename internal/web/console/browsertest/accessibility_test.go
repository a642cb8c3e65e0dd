//go:build browser

package browsertest

import (
	"bytes"
	_ "embed"
	"os"
	"slices"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"postrider/internal/test/mqtttest"
	"postrider/node"
)

const axePath = "../../../../.ci/js/node_modules/axe-core/axe.min.js"

//go:embed testdata/audit.js
var auditScript string

// wantAccessible checks the page as it is now, at both widths and in both color schemes.
func (b *tab) wantAccessible(name string) {
	b.t.Helper()
	axe, err := os.ReadFile(axePath)
	if err != nil {
		b.t.Fatalf("%v; make test-browser installs axe-core", err)
	}
	// The Content-Security-Policy stays in force, because it does not apply to what DevTools evaluates.
	if !eval[bool](b, `"audit" in window`) {
		eval[chromedp.Void](b, string(axe))
		eval[chromedp.Void](b, auditScript+";0")
	}
	eval[bool](b, "probe.hold", true)
	for _, width := range []int64{phoneWidth, desktopWidth} {
		run(b, chromedp.EmulateViewport(width, windowHeight))
		for _, scheme := range []string{"dark", "light"} {
			command(b, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}}})
			for _, problem := range eval[[]string](b, "audit", scheme == "dark") {
				b.t.Errorf("%s, %s, %d px: %s", name, scheme, width, problem)
			}
		}
	}
	eval[bool](b, "probe.hold", false)
}

func TestPagesWithDataAreAccessible(t *testing.T) {
	t.Parallel()
	n, pages := startSample(t)
	for half := range slices.Chunk(pages, (len(pages)+1)/2) { // in one window, this test would outlast all others
		t.Run("from "+half[0].name, func(t *testing.T) {
			t.Parallel()
			b := newTab(t, n.origin)
			for _, page := range half {
				b.open(page.path)
				b.wantOnlyText(page.fields...)
				b.wantAccessible(page.name)
			}
		})
	}
}

func TestEmptyPagesAreAccessible(t *testing.T) {
	t.Parallel()
	b := newTab(t, startNode(t).origin)
	for path, text := range map[string]string{
		"/": "Nothing needs attention", "/runs": "No runs yet", "/approvals": "No call waits", "/dead": "No dead letters",
		"/audit": "No operator actions", "/events": "No events yet", "/waiting": "Nothing is waiting",
		"/setup": "Nothing is scheduled",
	} {
		b.open(path)
		b.see(wholePage, text)
		b.wantAccessible("empty " + path)
	}

	fold := newTab(t, startFold(t, mqtttest.StartBroker(t).URL()))
	fold.logIn("/")
	fold.see(wholePage, "No nodes yet")
	fold.wantAccessible("empty fleet")
}

func TestLoginAndDisabledPagesAreAccessible(t *testing.T) {
	t.Parallel()
	b := newTab(t, startNode(t, withLogin(t, "")).origin)
	b.open("/")
	b.wantAccessible("login")
	b.fill("Admin token", "not-the-token")
	b.follow("Log in")
	b.wantAccessible("refused login")

	disabled := newTab(t, startNode(t, withoutConsole).origin)
	disabled.open("/")
	disabled.wantAccessible("disabled console")
}

func TestConfirmationsAndFailuresAreAccessible(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.send("order-1", "refuse", `"unknown article"`)
	n.send("transfer-1", "wire", "{}")
	b := newTab(t, n.origin)

	b.open("/approvals?done=approve")
	b.click("It was performed…")
	b.fill("Result for the agent (JSON)", "not JSON")
	b.click("It was performed")
	b.see(alerts, "JSON")
	b.wantAccessible("confirmation with an error")

	b.open("/")
	b.click("Drop…")
	b.wantAccessible("confirmation on the overview")
	b.click("Drop…")

	n.stop()
	b.see(alerts, "Disconnected")
	b.wantAccessible("disconnected overview")
}

func TestFleetWithAGapIsAccessible(t *testing.T) {
	t.Parallel()
	broker := mqtttest.StartBroker(t)
	proxy := mqtttest.NewProxy(t, broker.Addr())
	proxy.OnPublish(func(p mqtttest.Packet) mqtttest.Action {
		if bytes.Contains(p.Payload(), []byte("lost-on-the-way")) {
			return mqtttest.AckAndDrop
		}
		return mqtttest.Pass
	})
	fold := newTab(t, startFold(t, broker.URL()))
	n := startNode(t, withLogin(t, proxy.URL()), func(o *node.Options) { o.PublicURL = "https://line-1.example:8443" })
	for _, eventType := range []string{"first", "lost-on-the-way", "last"} {
		n.send("oven", eventType, "{}")
	}

	fold.logIn("/fleet")
	fold.see(statuses, "events missing in 1 run")
	fold.see("Nodes", "Console: line-1.example:8443")
	fold.wantAccessible("fleet with a gap")
	fold.follow("line-1")
	fold.see("Gaps", "oven")
	fold.wantAccessible("node with a gap")
	fold.see("Retirement", "once it is offline or silent")

	n.stop()
	fold.see(wholePage, "not connected to the broker")
	fold.click("Retire…")
	fold.wantAccessible("node with the form to retire it")
	fold.follow("Retire the node")
	fold.wantConfirmation("The node was retired.")
	fold.see("Gaps", "oven", "if the node returns")
	fold.wantAccessible("retired node")

	fold.follow("Fleet")
	fold.seeNo("Nodes", "line-1")
	fold.open("/fleet?show=retired")
	fold.fill("Name contains", " LINE 1")
	fold.follow("Apply")
	fold.see("Nodes", "line-1.example:8443 retired")
	fold.wantAccessible("retired nodes")
}
