//go:build dist

package main

import (
	"encoding/json"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"postrider/internal/cli"
	"postrider/internal/test/testkit"
)

// These tests install the wheels and the npm packages. They download only the frameworks and setuptools.

func wheelFile(t *testing.T, p platform) string {
	return fmt.Sprintf("%s/%s/postrider-%s-py3-none-%s.whl", checkout(t), distDir, cli.Version, p.wheelTags)
}

func npmFile(t *testing.T, p platform) string { return distFile(t, "npm_"+p.name+".tgz") }

func uv(t *testing.T) string { return checkout(t) + "/.ci/uv/venv/bin/uv -q --no-python-downloads" }

// installer is a package manager.
type installer struct {
	lang, install string
	bin           string // where it puts the command
	launcher      string // starts the command with bin in the PATH
}

func installers(t *testing.T) map[string]installer {
	wheel, tarball := wheelFile(t, native(t)), npmFile(t, native(t))
	return map[string]installer{
		"pip": {"python", "python3 -m venv venv; venv/bin/pip install -q --no-index " + wheel, "venv/bin", ". venv/bin/activate;"},
		"uv":  {"python", uv(t) + " init --bare --name shop; " + uv(t) + " add " + wheel, ".venv/bin", uv(t) + " run"},
		"npm": {"node", "npm init -y; npm install --offline --no-audit --ignore-scripts " + tarball, "node_modules/.bin", "npx --no"},
	}
}

// await repeats a command until its output contains a text.
func (s *terminal) await(script, text string) {
	s.t.Helper()
	testkit.Eventually(s.t, "the output of "+script+" has "+text, func() bool {
		out, _ := s.command(script).Output()
		return strings.Contains(string(out), text)
	})
}

// The commands that init prints must work in a second terminal, which has activated nothing.
func TestDistPackageRunsAnApp(t *testing.T) {
	t.Parallel()
	for name, i := range installers(t) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, program := newTerminal(t), i.bin+"/postrider"
			s.run(i.install)
			s.run("tar -xzOf " + distFile(t, native(t).name+".tar.gz") + " --wildcards '*/postrider' | cmp - " + program)
			s.expect(i.launcher+" postrider runs ls || echo exit $?", "exit 3")

			var printed struct{ Test, Dev, Send, Deliver, Show string }
			out := s.run(i.launcher + " postrider init . --package -o json --lang " + i.lang)
			if err := json.Unmarshal([]byte(out), &printed); err != nil {
				t.Fatal(err)
			}
			s.run("test ! -e postrider\n" + printed.Test)

			_, stop := s.startNode(printed.Dev)
			s.run(printed.Send + "\n" + printed.Deliver)
			s.await(printed.Show, `"charged 1250"`)
			stop()
		})
	}
}

// The binary is not on the PATH of an environment that nobody has activated.
func TestDistSimFindsTheBinaryOfItsPackage(t *testing.T) {
	const (
		python = `/python -c 'from postrider import App, Sim
app = App()
app.devices("valve", ["1"], command="set", report="state", rest="CLOSE")
print(Sim(app).messages)'`
		node = `node --input-type=module -e 'import { App, Sim } from "postrider";
const app = new App();
app.devices("valve", ["1"], { command: "set", report: "state", rest: "CLOSE" });
const sim = new Sim(app);
await sim.advance("1s");
console.log(sim.messages);'`
	)

	t.Parallel()
	for name, i := range installers(t) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newTerminal(t)
			s.run(i.install)
			s.expect(map[string]string{"python": i.bin + python, "node": node}[i.lang], "CLOSE")
		})
	}
}

func TestDistPackageIntoTheProjectOfInit(t *testing.T) {
	t.Parallel()
	s, p := newTerminal(t), native(t)
	s.unpack(p.name)
	s.run("./postrider init a --package; cd a\n" + uv(t) + " add '" + wheelFile(t, p) + "[pydantic-ai]'\n" +
		uv(t) + " run python -m unittest")
	s.run("./postrider init b --package --lang node; cd b; npm install --offline --no-audit " + npmFile(t, p) + "; node --test")
}

func TestDistSignalToALauncherStopsTheNode(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"uv", "npm"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, i := newTerminal(t), installers(t)[name]
			s.run(i.install)
			launcher := s.command("exec " + i.launcher + " postrider dev")
			if err := launcher.Start(); err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { launcher.Wait() })

			s.await(i.bin+"/postrider status", " is running.")
			launcher.Process.Signal(syscall.SIGTERM)
			s.await(i.bin+"/postrider status", " is stopped.")
		})
	}
}

// Python imports some modules of the SDK at their first use, so its processes must not outlive an update.
func TestDistNodeNoticesAnUpdatedWheel(t *testing.T) {
	t.Parallel()
	s := newTerminal(t)
	s.run(installers(t)["pip"].install + "\nvenv/bin/postrider init . --package")
	log, stop := s.startNode("venv/bin/postrider serve --broker off --node a --app 'venv/bin/python3 app.py'")
	s.run("venv/bin/postrider send order o --type start --data 1")
	s.await("venv/bin/postrider runs show o", "receive delivered")

	s.run(`echo 'import sys; print("the next version", file=sys.stderr)' | tee -a venv/lib/*/site-packages/postrider/__init__.py`)
	s.run("venv/bin/postrider send order o --type delivered --wait")
	stop()
	if !strings.Contains(log.String(), "the next version") {
		t.Errorf("the step has used the old SDK:\n%s", log.String())
	}
}

func TestDistPackagesNameTheirPlatforms(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ pip, npm string }{
		"linux_amd64": {"musllinux_1_1_x86_64", "linux x64"},
		"linux_arm64": {"manylinux2014_aarch64", "linux arm64"},
		"linux_armv7": {"manylinux2014_armv7l", "linux arm"},
		"macos_amd64": {"macosx_14_0_x86_64", "darwin x64"},
		"macos_arm64": {"macosx_14_0_arm64", "darwin arm64"},
	} {
		s := newTerminal(t)
		s.unpack(name)
		s.run(checkout(t) + "/.ci/uv/venv/bin/pip install -q --no-index --only-binary :all: --target wheel" +
			" --platform " + c.pip + " --find-links " + checkout(t) + "/dist postrider; cmp postrider wheel/bin/postrider")

		s.run("tar -xzf " + npmFile(t, platform{name: name}) + "; cmp postrider package/bin/postrider")
		s.expect(`node -p 'const p = require("./package/package.json"); p.os + " " + p.cpu'`, c.npm+"\n")
	}
}

func TestDistPackagesInstallTheFrameworks(t *testing.T) {
	t.Parallel()
	for extra, module := range map[string]string{"pydantic-ai": "pydantic_ai", "openai-agents": "openai_agents"} {
		t.Run(extra, func(t *testing.T) {
			t.Parallel()
			newTerminal(t).run(uv(t) + " venv; " + uv(t) + " pip install '" + wheelFile(t, native(t)) + "[" + extra + "]'\n" +
				".venv/bin/python -c 'from postrider." + module + " import durable'")
		})
	}

	t.Run("ai", func(t *testing.T) {
		t.Parallel()
		s := newTerminal(t)
		s.run(installers(t)["npm"].install + "; test ! -e node_modules/ai\n" +
			"npm install --no-audit --ignore-scripts ai@7")
		s.expect(`node -p 'typeof require("postrider/ai").durable'`, "function")
	})

	t.Run("beside an unsupported ai", func(t *testing.T) {
		t.Parallel()
		s := newTerminal(t)
		s.run("npm init -y; npm install --no-audit --ignore-scripts ai@6; npm install --no-audit " + npmFile(t, native(t)))
		s.expect(`node -p 'typeof require("postrider").App'`, "function")
		s.expect(`node -e 'require("postrider/ai")' 2>&1 || true`, `needs version 7 of the package "ai", but 6.`)
	})
}

func TestDistSDKAloneFromAGitURL(t *testing.T) {
	t.Parallel()
	url := "git+file://" + checkout(t)
	for lang, install := range map[string]string{
		"python": "python3 -m venv venv; venv/bin/pip install -q '" + url + "#subdirectory=sdk/python'\n" +
			"test ! -e venv/bin/postrider; venv/bin/python -m unittest",
		"node": "npm install --offline --no-audit " + url + "; test ! -e node_modules/.bin; node --test",
	} {
		t.Run(lang, func(t *testing.T) {
			t.Parallel()
			s := newTerminal(t)
			s.unpack(native(t).name)
			s.run("./postrider init app --package --lang " + lang + "; cd app\n" + install)
		})
	}
}
