//go:build sdk

package device_test

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"postrider/agent"
	"postrider/internal/host/app"
)

// siteInPython is the part of site.app that has a stored state. Its options are in a file beside it.
const siteInPython = `import json, pathlib
from postrider import App, Failure, on

app = App(strict=True)

@app.tool(idempotent=True)
def write(device: str, value: str): ...

functions = {"tool": write, "timed": lambda v, s: 1 / 0 if v == "BUG" else f"{v}/{s}", "nested": lambda r: r["relay"]["state"]}
options = json.loads(pathlib.Path(__file__).with_suffix(".json").read_text())
group = app.devices("d", ["Bed 2"], **{k: functions.get(str(v), v) for k, v in options.items()})

@app.agent
class Alarms:
    @on("device.unconfirmed")
    def unconfirmed(self, ctx): ...

@app.workflow(unattended=True)
async def flow(ctx, end: str):
    for _ in range(2):
        group.hold(ctx, "Bed 2", "ON", "10m")
    if end == "wait":
        end = await ctx.receive("resume")
    if end != "return":
        raise Failure("dry") if end == "fail" else KeyError()

app.main()
`

// TestPythonContinuesEachStep plays the shared scenarios while the two languages take turns, once with each of them first.
// Both also take every step of the device, and must give it the same state and effects.
func TestPythonContinuesEachStep(t *testing.T) {
	sdk, _ := filepath.Abs("../../sdk/python")
	t.Setenv("PYTHONPATH", sdk)
	t.Setenv("PYTHONPYCACHEPREFIX", t.TempDir())
	t.Setenv("PYTHONDONTWRITEBYTECODE", "")

	byOptions := map[string][][]any{}
	for _, list := range readJSON[map[string][]any](t, "devices.json") {
		if steps := fmt.Sprint(list[1:]); !strings.Contains(steps, "refused") && !strings.Contains(steps, "deploy") {
			options := string(jsonOf(defaults.with(list[0].(map[string]any))))
			byOptions[options] = append(byOptions[options], list[1:])
		}
	}

	for declared, scenarios := range byOptions {
		t.Run(declared, func(t *testing.T) {
			python := startPython(t, declared)
			for _, steps := range scenarios {
				for turn := range int64(2) {
					s := newScenario(t, valueOf[options](declared))
					s.wrap = func(name string, inGo agent.Agent) agent.Agent {
						if name != "d" && name != "flow" {
							return inGo
						}
						return takeTurns(t, inGo, python[name], turn)
					}
					for _, step := range steps {
						s.play(step.(string))
					}
				}
			}
		})
	}
}

func startPython(t *testing.T, options string) map[string]agent.Agent {
	site := filepath.Join(t.TempDir(), "site_app")
	for extension, content := range map[string]string{".py": siteInPython, ".json": options} {
		if err := os.WriteFile(site+extension, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	set, err := app.Open(t.Context(), []string{"python3 " + strconv.Quote(site+".py")}, app.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { set.Close(context.Background()) })

	plan := set.Plan()
	plan.Adopt()
	return plan.Agents
}

func takeTurns(t *testing.T, inGo, inPython agent.Agent, turn int64) agent.Func {
	return func(ctx context.Context, r agent.Step) (agent.Effects, error) {
		first, second := inGo, inPython
		if r.Number%2 == turn {
			first, second = second, first
		}

		out, err := first.Step(ctx, r)
		if r.Agent == "d" {
			other, otherErr := second.Step(ctx, r)
			if (err == nil) != (otherErr == nil) || err == nil && !reflect.DeepEqual(meaning(out), meaning(other)) {
				t.Fatalf("%s %s:\n%v, %v\n%v, %v", r.Input.Type, r.Input.Data, meaning(out), err, meaning(other), otherErr)
			}
		}
		return out, err
	}
}

// meaning leaves out how the effects spell their JSON, and Python's notes on types.
func meaning(e agent.Effects) any {
	for i := range e.Commands {
		e.Commands[i].Types = nil
	}

	var members map[string]any
	_ = json.Unmarshal(jsonOf(e), &members)
	return members
}
