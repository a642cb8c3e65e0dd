//go:build sdk

package sdktest

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"postrider/internal/test/released"
	"postrider/internal/test/testkit"
)

const (
	oldPythonApp = `from postrider import App, Workflow
app = App()
@app.tool
def double(n: int) -> int: return 2 * n
@app.workflow
async def order(ctx: Workflow, n: int) -> int: return await ctx.call(double, n=n)
# DEVICES
app.main()
`
	oldPythonDevices = `app.devices("lamp", ["hall"], command="lamps/{}/set", report="lamps/{}/state", rest="OFF")`

	oldJavaScriptApp = `import { App } from "./postrider/index.js";
const app = new App();
app.tool("double", (n) => 2 * n);
app.workflow("order", (ctx, n) => ctx.call("double", { n }));
// DEVICES
app.main(import.meta);
`
	oldJavaScriptDevices = `app.devices("lamp", ["hall"], { command: "lamps/{}/set", report: "lamps/{}/state", rest: "OFF" });`
)

// withCopyOf gives the project a copy of a release's SDK, and the app "old" with a workflow.
func (p *project) withCopyOf(r *released.Release) {
	sdk := filepath.Join(r.Extract(p.t, "sdk"), "sdk", p.either("python/postrider", "javascript"))
	must(p.t, os.CopyFS(filepath.Join(p.dir, "postrider"), os.DirFS(sdk)))
	p.write("old"+p.extension, p.either(oldPythonApp, oldJavaScriptApp))
}

func (p *project) addDevices() {
	p.edit("old", p.either("# DEVICES", "// DEVICES"), p.either(oldPythonDevices, oldJavaScriptDevices))
}

func (p *project) wantRefusedStart(reason string) {
	p.t.Helper()
	out := p.cli(2, "serve", "--no-relay", "--node", "n", "--db", "refused.db", "--listen", "off", "--app", p.program("old"))
	wantText(p.t, "the output", out, reason, "run postrider sdk")
}

// wantOrder does not settle the node, because a device that never answers keeps it busy.
func (n *node) wantOrder(run string) {
	n.t.Helper()
	n.send("order", run, "start", 21)
	testkit.Eventually(n.t, "the order is done", func() bool { return n.run(run).Status == "done" })
	if got := n.state(run)["outcome"]; fmt.Sprint(got) != "map[result:42]" {
		n.t.Fatalf("the outcome of run %s is %v", run, got)
	}
}

func TestOldSDKsWorkOrAreRefused(t *testing.T) {
	t.Parallel()
	for _, r := range []*released.Release{released.V030, released.V040} {
		t.Run(r.Version, func(t *testing.T) {
			inBothLanguages(t, func(_ *testing.T, p *project) {
				p.withCopyOf(r)
				p.wantRefusedStart("its SDK is older than 0.5.0")
			})
		})
	}

	t.Run("0.5.0", func(t *testing.T) {
		inBothLanguages(t, func(t *testing.T, p *project) {
			const reason = "its devices lamp need a newer SDK than 0.5.0"
			p.withCopyOf(released.V050)
			n := p.serve("--app", p.program("old"))
			n.wantOrder("before")

			p.addDevices()
			p.wantRefusedStart(reason)
			wantText(t, "the output", n.reload(1, "--force"), reason, "run postrider sdk")
			n.wantOrder("refused")

			must(t, os.RemoveAll(filepath.Join(p.dir, "postrider"))) // this copy lacks the manifest that an update needs
			p.cli(0, "sdk", ".", "--lang", p.either("python", "node"))
			n.restart()
			n.wantOrder("updated")
		})
	})

	t.Run("0.6.0", func(t *testing.T) {
		inBothLanguages(t, func(t *testing.T, p *project) {
			p.withCopyOf(released.V060)
			p.addDevices()
			n := p.serve("--app", p.program("old"))
			n.reload(0)
			n.wantOrder("reloaded")

			n.send("lamp", "lamp-hall", "hold", object{"value": "ON", "duration": "1h"})
			testkit.Eventually(t, "the lamp is held", func() bool { return n.state("lamp-hall")["wanted"] == "ON" })
			wantText(t, "the refusal", p.cli(4, "runs", "pause", "--db", n.db(), "lamp-hall"), "postrider runs cancel lamp-hall")
			p.cli(0, "runs", "cancel", "--db", n.db(), "lamp-hall")
			testkit.Eventually(t, "the lamp is at rest", func() bool { return n.state("lamp-hall")["wanted"] == "OFF" })
		})
	})
}
