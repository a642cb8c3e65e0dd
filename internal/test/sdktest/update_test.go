//go:build sdk

package sdktest

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"postrider/internal/test/released"
)

// copyOfSDK lists the files and directories of a project's copy.
func copyOfSDK(t *testing.T, dir string) (names []string) {
	must(t, fs.WalkDir(os.DirFS(filepath.Join(dir, "postrider")), ".", func(name string, _ fs.DirEntry, err error) error {
		names = append(names, name)
		return err
	}))
	return names
}

func TestAppSurvivesTheUpdateOfItsSDK(t *testing.T) {
	t.Parallel()
	for _, first := range []string{"reload", "step", "call"} {
		t.Run(first+" first", func(t *testing.T) {
			inBothLanguages(t, func(t *testing.T, p *project) { testUpdate(t, p, first) })
		})
	}
}

func testUpdate(t *testing.T, p *project, first string) {
	install := []string{"sdk", ".", "--lang", p.either("python", "node")}
	(&project{stack: releasedStack(t), t: t, dir: p.dir}).cli(0, install...)

	// Python loads the event loop and the client at their first use, which here comes after the update.
	p.edit("valves", p.either(`, retry=1, backoff="10ms"`, `.with({ retry: 1, backoff: "10ms" })`), "")
	if p.name == python.name {
		p.edit("valves", `await ctx.receive("stop")`, `await ctx.receive("stop"); import asyncio`)
		p.edit("valves", `log("drain")`, `from postrider import Client; log("drain")`)
	} else {
		p.edit("valves", "../../../sdk/javascript/", "./postrider/")
	}

	n := p.serveValves()
	n.send("tank", "t1", "fill", nil)
	n.settle()

	wantText(t, "the output", p.cli(0, "sdk", "."), "from "+released.Last.Version, "changed")

	fresh := &project{stack: p.stack, t: t, dir: t.TempDir()}
	fresh.cli(0, install...)
	if got, want := copyOfSDK(t, p.dir), copyOfSDK(t, fresh.dir); !slices.Equal(got, want) {
		t.Errorf("the updated copy has %q, and a new one has %q", got, want)
	}

	actions := map[string]func(){
		"reload": func() { n.reload(0) },
		"step":   func() { n.send("water", "w1", "stop", nil) },
		"call":   func() { p.cli(0, "calls", "approve", "--db", n.db(), n.onlyCall("drain", "awaiting_approval").ID) },
	}
	for i, name := range []string{first, "reload", "step", "call"} {
		if i == 0 || name != first {
			actions[name]()
			n.settle()
		}
	}

	n.wantStatus("w1", "done")
	p.wantLog(0, "fill old", "drain old", "drained old")
	if log := n.stderr.String(); strings.Contains(log, "step failed") {
		t.Error("a step has failed")
	}
}

// The old code goes on if a deployment writes the same SDK again, or if the reload for another one fails.
func TestOldCodeRunsUnlessAnotherSDKLoads(t *testing.T) {
	for name, c := range map[string]struct{ addition, old, replacement string }{
		"same files":     {"", "2h", "3h"},
		"refused reload": {"# another version\n", "OPEN 100", "OPEN 80"},
		"syntax error":   {"# another version\n", "class Tank:", "class Tank"},
	} {
		t.Run(name, func(t *testing.T) {
			p := newProject(t, python)
			p.cli(0, "sdk", ".", "--lang", "python")
			n := p.serveValves()

			p.editValves(c.old, c.replacement)
			p.write("postrider/__init__.py", p.read("postrider/__init__.py")+c.addition)
			n.send("tank", "t1", "fill", nil)
			n.settle()

			p.wantLog(0, "fill old")
		})
	}
}
