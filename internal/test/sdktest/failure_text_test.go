//go:build sdk

package sdktest

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"postrider/internal/test/testkit"
)

const exceptionsInPython = `from postrider import App, Failure, on
app = App()

@app.tool
def charge(card: str): raise Failure("declined " + card)
@app.tool
def ship(card: str): raise ValueError(card)
def parse(card): raise ValueError(card)

@app.agent(name="desk")
class Desk:
    @on("crash")
    def crash(self, ctx, card: str): raise ValueError(card)  # handler
    @on("refuse")
    def refuse(self, ctx, card: str): raise Failure(card)  # refusal

@app.workflow
async def caught(ctx, card: str):
    try:
        await ctx.gather(ctx.call(charge, card), ctx.receive("address"), fail_fast=False)  # gather
    except Failure:
        pass
@app.workflow
async def tool(ctx, card: str): await ctx.call(ship, card)
@app.workflow
async def bug(ctx, card: str): raise ValueError(card)  # workflow
@app.workflow(unattended=True)
async def aborted(ctx, card: str): raise ValueError(card)  # abort
@app.workflow(concurrent=True)
async def function(ctx, card: str): await ctx.run(parse, card, retry=1, backoff="1ms")

app.main()
`

const exceptionsInJavaScript = `import { App, Failure } from "../../../sdk/javascript/index.js";
const app = new App();

const charge = app.tool("charge", (card) => { throw new Failure("declined " + card); });
const ship = app.tool("ship", (card) => { throw new Error(card); });
function parse(card) { throw new Error(card); }

const desk = app.agent("desk", { state: {} });
desk.on("crash", (state, ctx, card) => { throw new Error(card); }); // handler
desk.on("refuse", (state, ctx, card) => { throw new Failure(card); }); // refusal

app.workflow("caught", async (ctx, card) => {
  try {
    await ctx.gather(ctx.call(charge, card), ctx.receive("address"), { failFast: false }); // gather
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
  }
});
app.workflow("tool", async (ctx, card) => void (await ctx.call(ship, card)));
app.workflow("bug", async (ctx, card) => { throw new Error(card); }); // workflow
app.workflow("aborted", { unattended: true }, async (ctx, card) => { throw new Error(card); }); // abort
app.workflow("function", { concurrent: true }, async (ctx, card) => await ctx.with({ retry: 1, backoff: "1ms" }).run(parse, card));

app.main(import.meta);
`

func TestTextsOfExceptionsAreLoggedOnlyInDevelopment(t *testing.T) {
	const card = "card-4111-"
	runs := []string{"caught", "tool", "bug", "aborted", "function", "crash", "refuse"}
	provoke := func(n *node) {
		for _, name := range runs[:5] {
			n.send(name, name, "start", card+name)
		}
		for _, name := range runs[5:] {
			n.send("desk", name, name, card+name)
		}
		n.settle()
	}

	t.Run("serve", func(t *testing.T) {
		inBothLanguages(t, func(t *testing.T, p *project) {
			source := p.either(exceptionsInPython, exceptionsInJavaScript)
			p.write("texts"+p.extension, source)
			place := func(comment string) string {
				before, _, _ := strings.Cut(source, p.either("# ", "// ")+comment+"\n")
				return fmt.Sprintf(" at texts%s:%d", p.extension, strings.Count(before, "\n")+1)
			}
			n := p.serve(p.hosting("texts", "--max-attempts", "1")...)
			provoke(n)

			for _, name := range []string{"caught", "bug", "aborted", "function", "crash"} {
				quoted := regexp.MustCompile(`(declined|Error( at \S+)?:) ` + card + name) // the input is shown too
				if shown := p.cli(0, "runs", "show", name, "--db", n.db()); !quoted.MatchString(shown) {
					t.Errorf("runs show lacks the text:\n%s", shown)
				}
			}
			wantText(t, "inbox dead", p.cli(0, "inbox", "dead", "--db", n.db()), card+"refuse")

			pending := "call charge: Failure, while waiting" + place("gather")
			for _, part := range []string{pending, "Error" + place("handler"), "Failure" + place("refusal"),
				"Error" + place("workflow"), "Error" + place("abort"), "ctx.run parse has failed"} {
				testkit.Eventually(t, "the log has "+part, func() bool { return strings.Contains(n.stderr.String(), part) })
			}
			if log := n.stderr.String(); strings.Contains(log, card) {
				t.Errorf("a text is logged:\n%s", log)
			}
		})
	})

	t.Run("dev", func(t *testing.T) {
		inBothLanguages(t, func(t *testing.T, p *project) {
			p.write("texts"+p.extension, p.either(exceptionsInPython, exceptionsInJavaScript))
			n := p.dev("texts", "--max-attempts", "1")
			provoke(n)

			for _, name := range runs {
				testkit.Eventually(t, "the log has "+card+name, func() bool { return strings.Contains(n.stderr.String(), card+name) })
			}
		})
	})
}
