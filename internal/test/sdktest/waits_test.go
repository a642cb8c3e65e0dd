//go:build sdk

package sdktest

import (
	"strings"
	"testing"

	"postrider/internal/test/testkit"
)

const waitsInPython = `from postrider import App, Failure, on
app = App()

@app.tool
def charge(): raise Failure("declined <b>")
@app.tool(approve=True)
def refund(): pass
@app.tool
def ship(): raise ConnectionError

@app.agent(name="pricing")
class Pricing:
    @on("quote")
    def quote(self, ctx) -> str: return "cheap"

@app.workflow
async def order(ctx): await ctx.gather(ctx.call(charge), ctx.receive("address"), fail_fast=False)
@app.workflow
async def claim(ctx): await ctx.gather(ctx.call(refund), ctx.call(ship))
@app.workflow
async def offer(ctx): await ctx.ask("pricing", "p", "quote", answer=int, timeout="1h")

app.main()
`

const waitsInJavaScript = `import { App, Failure } from "../../../sdk/javascript/index.js";
const app = new App();
const integer = { "~standard": { version: 1, vendor: "test", validate: () => ({ issues: [{ message: "no integer" }] }) } };

const charge = app.tool("charge", () => { throw new Failure("declined <b>"); });
const refund = app.tool("refund", { approve: true }, () => {});
const ship = app.tool("ship", () => { throw new Error("read timed out"); });

app.agent("pricing", { state: {} }).on("quote", () => "cheap");

app.workflow("order", async (ctx) => void (await ctx.gather(ctx.call(charge), ctx.receive("address"), { failFast: false })));
app.workflow("claim", async (ctx) => void (await ctx.gather(ctx.call(refund), ctx.call(ship))));
app.workflow("offer", async (ctx) => await ctx.ask("pricing", "p", "quote", null, { answer: integer, timeout: "1h" }));

app.main(import.meta);
`

func TestListsNameWaitsAndPendingFailures(t *testing.T) {
	inBothLanguages(t, func(t *testing.T, p *project) {
		p.write("lists"+p.extension, p.either(waitsInPython, waitsInJavaScript))
		n := p.dev("lists")
		page := func(path string) string {
			_, body, err := testkit.Fetch(t.Context(), "http://"+n.addr+path, "", "Authorization: Bearer "+adminToken)
			must(t, err)
			return string(body)
		}
		awaitPage := func(path, text string, count int) {
			t.Helper()
			testkit.Eventually(t, path+" has "+text, func() bool { return strings.Count(page(path), text) == count })
		}

		for _, name := range []string{"order", "claim", "offer"} {
			n.send(name, name, "start", nil)
		}
		n.settle()

		waits := []string{"input address", "approval of refund, uncertain call ship", "answer of pricing"}
		failures := []string{"call charge: declined", "ask pricing quote: the answer was refused"}
		wantText(t, "runs ls", p.cli(0, "runs", "ls", "--db", n.db()), append(waits, failures...)...)
		wantText(t, "runs show", p.cli(0, "runs", "show", "order", "--db", n.db()), "pending failure  call charge: declined <b>")
		wantText(t, "the list of runs", page("/runs"), append(waits, "declined &lt;b&gt;")...)
		wantText(t, "the run's page", page("/runs/default/order"), "A failure is pending", "declined &lt;b&gt;")
		wantText(t, "the log", n.stderr.String(), failures...)
		wantText(t, "the metrics", page("/metrics"), "postrider_runs_pending_failure 2\n")
		awaitPage("/", `id="failure:run:`, 2)
		awaitPage("/waiting?kind=pending_failure", `id="wait:`, 2)

		n.send("order", "order", "address", nil)
		n.settle()
		if got := list[run](n, "/runs?pending_failure=true"); len(got) != 1 || got[0].Run != "offer" {
			t.Errorf("the runs with a pending failure are %+v, want only offer", got)
		}
		awaitPage("/", `id="failure:run:`, 1)
		awaitPage("/waiting?kind=pending_failure", `id="wait:`, 1)
	})
}
