//go:build dist

package main

import (
	"bytes"
	"debug/buildinfo"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"postrider/internal/cli"
	"postrider/internal/test/testkit"
)

// These tests use the files that make dist has written. They need root, and run in directories outside the checkout.

// distFile returns the absolute path of the one release file whose name has the given suffix.
func distFile(t *testing.T, suffix string) string {
	t.Helper()
	dir, err := filepath.Abs("../" + distDir)
	found, _ := filepath.Glob(dir + "/postrider_*" + suffix)
	if err != nil || len(found) != 1 {
		t.Fatalf("found %q for %s (%v); run make dist", found, suffix, err)
	}
	return found[0]
}

// terminal runs shell commands in an empty directory.
type terminal struct {
	t      *testing.T
	dir    string
	path   string   // the value of PATH
	prefix []string // runs the shell, for example in a namespace
}

func newTerminal(t *testing.T) *terminal {
	return &terminal{t: t, dir: t.TempDir(), path: os.Getenv("PATH")}
}

func (s *terminal) command(script string) *exec.Cmd {
	args := append(append([]string{}, s.prefix...), "sh", "-ec", "cd "+s.dir+"\n"+script)
	cmd := exec.CommandContext(s.t.Context(), args[0], args[1:]...)
	cmd.Env = append(os.Environ(), "PATH="+s.path, "POSTRIDER_LISTEN=off", "POSTRIDER_MQTT=127.0.0.1:0") // the default ports may be in use
	cmd.WaitDelay = time.Minute
	return cmd
}

// run returns the output of a script that must succeed.
func (s *terminal) run(script string) string {
	s.t.Helper()
	var stderr bytes.Buffer
	cmd := s.command(script)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		s.t.Fatalf("%s: %v\n%s%s", script, err, out, &stderr)
	}
	return string(out)
}

// expect runs a script whose output must contain each text.
func (s *terminal) expect(script string, texts ...string) string {
	s.t.Helper()
	out := s.run(script)
	for _, text := range texts {
		if !strings.Contains(out, text) {
			s.t.Errorf("the output of %s lacks %q:\n%.500s", script, text, out)
		}
	}
	return out
}

// startNode runs a command until stop is called, and waits until its node runs.
func (s *terminal) startNode(command string) (log *testkit.Log, stop func()) {
	s.t.Helper()
	cmd, log := s.command("exec "+command), &testkit.Log{}
	cmd.Stderr = log
	if err := cmd.Start(); err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { cmd.Wait() })
	testkit.Eventually(s.t, "the node runs or fails", func() bool {
		return strings.Contains(log.String(), "node runs") || strings.Contains(log.String(), "postrider: ")
	})
	return log, func() {
		s.t.Helper()
		cmd.Process.Signal(syscall.SIGTERM)
		if err := cmd.Wait(); err != nil {
			s.t.Errorf("%s: %v\n%s", command, err, log.String())
		}
	}
}

// getStarted does what a new user does with an installed program: the demo, then the commands that init prints.
func (s *terminal) getStarted(program string) {
	s.t.Helper()
	commit := strings.TrimSpace(newTerminal(s.t).run("git -C " + checkout(s.t) + " rev-parse HEAD"))
	hints := s.expect(program+" version", " v"+cli.Version+"\n", commit)
	hints += s.expect(program+" demo", " "+program+" dev")
	var printed struct{ Dev, Send string }
	if err := json.Unmarshal([]byte(s.run(program+" init hello --lang python -o json")), &printed); err != nil {
		s.t.Fatal(err)
	}
	if !strings.HasPrefix(printed.Dev, program+" dev ") || !strings.HasPrefix(printed.Send, program+" send ") {
		s.t.Fatalf("init prints %+v", printed)
	}
	log, stop := s.startNode(printed.Dev)
	s.expect(printed.Send, "step ")
	testkit.Eventually(s.t, "the fold shows the agent's event", func() bool {
		out, _ := s.command(program + " fold show run-1").Output()
		return bytes.Contains(out, []byte("\n2 "))
	})
	stop()
	if hints += log.String(); !strings.Contains(hints, `"`+program+" send hello") || strings.Contains(hints, "go run") || strings.Contains(hints, "devel") {
		s.t.Errorf("the hints must use %s:\n%s", program, hints)
	}

	for _, lang := range []string{"python", "node"} {
		s.startApp(program, lang)
	}
}

// startApp tests and runs an app with the SDK that the program has embedded.
func (s *terminal) startApp(program, lang string) {
	s.t.Helper()
	var printed struct{ Test, Dev, Send, Deliver, Show string }
	if err := json.Unmarshal([]byte(s.run(program+" init "+lang+"-app --sdk --lang "+lang+" -o json")), &printed); err != nil {
		s.t.Fatal(err)
	}
	s.run(printed.Test)

	db := " --db " + lang + ".db"
	_, stop := s.startNode(printed.Dev + db)
	s.run(printed.Send + db + "\n" + printed.Deliver + db)
	testkit.Eventually(s.t, "the fold shows the workflow's result", func() bool {
		out, _ := s.command(printed.Show + " --db " + lang + ".fold.db").Output()
		return bytes.Contains(out, []byte(`"charged 1250"`))
	})
	stop()
}

func checkout(t *testing.T) string {
	dir, err := filepath.Abs("..")
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

func (s *terminal) unpack(platform string) {
	s.t.Helper()
	s.run("tar -xzf " + distFile(s.t, platform+".tar.gz") + " --strip-components 1")
}

// native returns the platform of the test's own machine.
func native(t *testing.T) platform {
	for _, p := range platforms {
		if p.goos == runtime.GOOS && p.goarch == runtime.GOARCH {
			return p
		}
	}
	t.Fatal("there is no release for this machine")
	return platform{}
}

func TestDistFilesMatchTheirNames(t *testing.T) {
	t.Parallel()
	sums := newTerminal(t).run("cd " + checkout(t) + "/dist; sha256sum --check --strict SHA256SUMS")
	for _, p := range platforms {
		s := newTerminal(t)
		s.unpack(p.name)
		info, err := buildinfo.ReadFile(filepath.Join(s.dir, "postrider"))
		if err != nil {
			t.Fatal(err)
		}
		if text := info.String(); !strings.Contains(text, "GOOS="+p.goos+"\n") || !strings.Contains(text, "GOARCH="+p.goarch+"\n") {
			t.Errorf("the binary for %s is for another platform:\n%s", p.name, text)
		}
		if name := "postrider_" + cli.Version + "_" + p.name + ".tar.gz"; !strings.Contains(sums, name+": OK") {
			t.Errorf("%s has no checksum:\n%s", name, sums)
		}
		notices := s.expect("cat THIRD_PARTY_NOTICES.txt", "Go "+info.GoVersion+": LICENSE", "Eclipse Distribution License", "htmx")
		for _, module := range info.Deps {
			if !strings.Contains(notices, "\n"+module.Path+" "+module.Version+": ") {
				t.Errorf("%s: no license notice for %s", p.name, module.Path)
			}
		}
		if p.debArch != "" {
			deb := distFile(t, p.debArch+".deb")
			s.expect("dpkg-deb --field "+deb, "Architecture: "+p.debArch+"\n", "Version: "+debVersion(cli.Version)+"\n")
			s.run("dpkg-deb --extract " + deb + " deb; cmp postrider deb/usr/bin/postrider")
			if !strings.Contains(sums, filepath.Base(deb)+": OK") {
				t.Errorf("%s has no checksum", deb)
			}
		}
	}
}

func TestDistVersionsIncrease(t *testing.T) {
	t.Parallel()
	versions := []string{"0.0.0-20260101000000-ffffffffffff", "0.0.0-20260102000000-000000000000", "0.3.0", "1.0.0-rc.1", "1.0.0", "1.0.1-0.20260103000000-0123456789ab", "1.0.1"}
	for i, v := range versions[1:] {
		newTerminal(t).run("dpkg --compare-versions " + debVersion(versions[i]) + " lt " + debVersion(v))
	}
}

func TestDistArchive(t *testing.T) {
	t.Parallel()
	s := newTerminal(t)
	s.unpack(native(t).name)
	s.run(`for shell in bash zsh fish; do ./postrider completion $shell | cmp - completions/postrider.$shell; done`)
	if warnings := s.run("for page in man/*.1; do groff -man -ww -z $page; done 2>&1"); warnings != "" {
		t.Errorf("man pages:\n%s", warnings)
	}
	s.getStarted("./postrider")
}

func TestDistGoInstall(t *testing.T) {
	t.Parallel()
	build, s := newTerminal(t), newTerminal(t)
	// GOFLAGS is replaced because it may turn off the recording of the commit. With -trimpath, the build cache applies in any directory.
	build.run("git clone -q file://" + checkout(t) + " source; cd source\n" +
		"GOFLAGS=-trimpath CGO_ENABLED=0 GOBIN=" + build.dir + "/bin go install .; cd ..; rm -rf source")
	s.path = build.dir + "/bin:" + s.path
	s.getStarted("postrider")
}

// The app is written and built as in docs/go.md. Its binary must then work without the clone.
func TestDistGoAppFromAGitURL(t *testing.T) {
	t.Parallel()
	s := newTerminal(t)
	s.run("git clone -q file://" + checkout(t) + ` source; cd source
		export CGO_ENABLED=0 GOFLAGS="$(go env GOFLAGS) -trimpath"
		go run . init ../app --sdk --lang go; cd ../app
		go mod tidy; go test; go build -o ../shop .
		cd ..; rm -rf source app`)

	_, stop := s.startNode("./shop dev")
	s.run("./shop send order order-1 --type start --data 1250; ./shop send order order-1 --type delivered")
	s.await("./shop fold show order-1", `"charged 1250"`)
	stop()
}

func TestDistDemoOnARM(t *testing.T) {
	t.Parallel()
	for platform, emulator := range map[string]string{"linux_arm64": "qemu-aarch64-static", "linux_armv7": "qemu-arm-static -cpu cortex-a7"} {
		t.Run(platform, func(t *testing.T) {
			t.Parallel()
			s := newTerminal(t)
			s.unpack(platform)
			s.expect(emulator+" ./postrider demo", "./postrider dev") // printed only after the audit has passed
		})
	}
}
