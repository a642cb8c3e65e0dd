//go:build sdk

package sdktest

import (
	"bytes"
	"fmt"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"postrider/internal/test/testkit"
)

// devStarter runs the app of init --sdk.
func (p *project) devStarter() *node {
	p.cli(0, "init", "first", "--sdk", "--lang", p.either("python", "node"))
	return p.dev("first/app")
}

// suggestion waits for the banner of dev, and returns its command.
func (n *node) suggestion() string {
	var quoted []string
	testkit.Eventually(n.t, "dev logs its banner", func() bool {
		quoted = regexp.MustCompile(` console=\S+ command=(".*")\n`).FindStringSubmatch(n.stderr.String())
		return quoted != nil
	})

	command, err := strconv.Unquote(quoted[1])
	must(n.t, err)
	return command
}

// table runs a command on the node's database, and returns its output with one space between columns.
func (n *node) table(code int, args ...string) string {
	n.t.Helper()
	return regexp.MustCompile(` +`).ReplaceAllString(n.cli(code, append(args, "--db", n.db())...), " ")
}

func TestSuggestedCommandStartsTheStarterApp(t *testing.T) {
	inBothLanguages(t, func(t *testing.T, p *project) {
		n := p.devStarter()
		if out, err := exec.Command("sh", "-c", n.suggestion()).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", n.suggestion(), err, out)
		}

		n.send("order", "run-1", "delivered", nil)
		n.settle()
		n.wantResult("run-1", `"charged 1250"`)
	})
}

func TestSuggestedCommandFitsTheDeclarations(t *testing.T) {
	const handlers = "@app.agent\nclass Lamp:\n    %s\n    def first(self, ctx, data): pass\n"
	for name, c := range map[string]struct{ python, javascript, want string }{
		"no data": {
			"@app.workflow\nasync def job(ctx): pass",
			`app.workflow("job", async (ctx) => {});`,
			" send job run-1 --type start --db ",
		},
		"no example": {
			"@app.workflow\nasync def job(ctx, n: int): pass",
			`app.workflow("job", async (ctx, n) => {});`,
			" send job run-1 --type start --data JSON --db ",
		},
		"second workflow": {
			"@app.workflow\nasync def a(ctx, n): pass\n@app.workflow(example={'to': \"Bo's\"})\nasync def b(ctx, n): pass",
			`app.workflow("a", async (ctx, n) => {}); app.workflow("b", { example: { to: "Bo's" } }, async (ctx, n) => {});`,
			` send b run-1 --type start --data '{"to":"Bo'\''s"}' --db `,
		},
		"handlers": {
			fmt.Sprintf(handlers, `@on("dim")`) + "    @on(\"toggle\")\n    def second(self, ctx): pass",
			`app.agent("lamp").on("dim", (state, ctx, data) => {}).on("toggle", () => {});`,
			" send lamp run-1 --type toggle --db ",
		},
		"topics and devices": {
			fmt.Sprintf(handlers, `@on("hall/+")`) + `app.devices("bulb", ["a"], command="set/{}", report="is/{}", rest="OFF")`,
			`app.agent("lamp").on("hall/+", () => {}); app.devices("bulb", ["a"], { command: "set/{}", report: "is/{}", rest: "OFF" });`,
			" status --db ",
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBothLanguages(t, func(t *testing.T, p *project) {
				p.write("short"+p.extension, p.either(
					"from postrider import App, on\napp = App()\n"+c.python+"\napp.main()\n",
					`import { App } from "../../../sdk/javascript/index.js"; const app = new App();`+
						c.javascript+"app.main();"))

				if got := p.dev("short").suggestion(); !strings.Contains(got, c.want) {
					t.Errorf("dev suggests %q, want %q", got, c.want)
				}
			})
		})
	}
}

func TestSendWarnsOfAnInputThatStaysUnread(t *testing.T) {
	inBothLanguages(t, func(t *testing.T, p *project) {
		n := p.devStarter()
		send := func(args, warning string) {
			t.Helper()
			var stderr bytes.Buffer
			cmd := p.postrider(strings.Fields("send " + args + " --db " + n.db())...)
			cmd.Stderr = &stderr

			out, err := cmd.Output()
			if err != nil || !bytes.HasPrefix(out, []byte("TENANT ")) || bytes.Count(out, []byte("\n")) != 2 {
				t.Errorf("send %s: %v\n%s", args, err, out)
			}
			if got := stderr.String(); !strings.Contains(got, warning) || warning == "" && got != "" {
				t.Errorf("send %s warns %q, want %q", args, got, warning)
			}
		}

		send("order order-2 --data 1250 --id a", "use --type start")
		send("order order-2 --data 1250 --id a", "")
		send("order --data 1250", "use --type start")
		send("sales total --type sold --data 1", "")
		n.settle()
		send("order order-2 --type delivered", "use --type start")

		send("order Küche --type start --data 1250", "")
		n.settle()
		send("order Küche --type deliverd", "use --type delivered")
		send("order Küche --type start --data 1", "has already started")
		send("order Küche --type delivered", "")

		n.stop(syscall.SIGKILL)
		send("order order-3 --data 1250", "use --type start")
		send("order order-4 --type start --data 1250", "")
		send("order order-4 --type delivered", "") // its start is queued
	})
}

func TestRunsShowWhatAWorkflowHasDone(t *testing.T) {
	inBothLanguages(t, func(t *testing.T, p *project) {
		n := p.devStarter()
		n.send("order", "declined", "start", 99999)
		n.send("order", "waits", "start", 1250)
		n.settle()

		wantText(t, "runs ls", n.table(0, "runs", "ls"), " card declined\n")
		wantText(t, "runs ls", n.table(0, "runs", "ls", "-o", "json"), `"last_error":""`, `"failure":"card declined"`)
		wantText(t, "runs show", n.table(0, "runs", "show", "declined"), "\n1 call charge ", " error card declined\n")

		shown := n.table(0, "runs", "show", "waits")
		wantText(t, "runs show", shown, "\n1 start - 1250 ok -\n", ` ok "charged 1250"`, "\n2 receive delivered - waiting -\n")
		if strings.Contains(shown, "postrider_journal") {
			t.Errorf("runs show prints the journal:\n%s", shown)
		}
		wantText(t, "runs show", n.table(0, "runs", "show", "waits", "-o", "json"), `"postrider_journal"`)

		n.table(0, "runs", "cancel", "waits")
		n.settle()
		wantText(t, "runs show", n.table(0, "runs", "show", "waits"), " abandoned -\n", " undo refund ", `"refunded 1250"`)

		// The call of step 1 belongs to the parent branch.
		n.table(0, "rewind", "waits", "--to", "2")
		n.settle()
		shown = n.table(0, "runs", "show", "waits")
		if !regexp.MustCompile(`\n1 call charge \S*1250\S* ok `).MatchString(shown) || strings.Contains(shown, " undo refund ") {
			t.Errorf("after a rewind, runs show prints:\n%s", shown)
		}
	})
}

func TestRunsShowKeepsAnOldOperationThatWaits(t *testing.T) {
	t.Parallel()
	p := newProject(t, python)
	p.write("long.py", `from postrider import App
app = App()

@app.workflow
async def long(ctx):
    answer = ctx.receive("answer")
    for n in range(40):
        await ctx.run(abs, n)
    await answer

app.main()`)
	n := p.dev("long")
	n.send("long", "l", "start", nil)
	n.settle()

	shown := n.table(0, "runs", "show", "l")
	wantText(t, "runs show", shown, "\n- 11 omitted - - - -\n1 receive answer - waiting -\n", " ok 10\n", " ok 39\n")
	if strings.Contains(shown, " ok 9\n") {
		t.Errorf("runs show prints more than 30 finished operations:\n%s", shown)
	}
}

func TestTablesShowAnErrorInTheAgentsWords(t *testing.T) {
	t.Parallel()
	n := newProject(t, python).devStarter()
	for _, text := range []string{
		n.table(1, "send", "order", "empty", "--type", "start", "--wait"),
		n.table(0, "runs", "ls"),
		n.table(0, "runs", "show", "empty"),
		n.table(0, "inbox", "dead"),
	} {
		if !strings.Contains(text, "invalid input: data: expected integer") || strings.Contains(text, "agent says") {
			t.Errorf("the output is:\n%s", text)
		}
	}
	wantText(t, "the JSON", n.table(0, "inbox", "dead", "-o", "json"), "agent says terminal: invalid input")
}
