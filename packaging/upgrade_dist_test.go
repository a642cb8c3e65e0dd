//go:build dist

package main

import (
	"testing"

	"postrider/internal/test/released"
)

const remove, purge = "dpkg --remove postrider\n", "dpkg --purge postrider; test ! -e /etc/postrider\n"

// installCommand returns a line that installs a package with nobody to answer questions. The package loses its binary
// and its manual, which are slow to unpack, and the script change runs in its directory.
func installCommand(t *testing.T, deb, change string) string {
	t.Helper()
	s := newTerminal(t)
	s.run("dpkg-deb --raw-extract " + deb + " files; cd files; rm -r usr/bin usr/share/doc usr/share/man\n" +
		change + "\ndpkg-deb -Znone --build . ../postrider.deb")
	return "dpkg --install " + s.dir + "/postrider.deb </dev/null\n"
}

// settingsTerminal is an isolatedTerminal whose dpkg is quick, because it knows only the package's dependency.
func settingsTerminal(t *testing.T) *terminal {
	t.Helper()
	s := isolatedTerminal(t)
	s.run(`dpkg --status passwd >status; mv status /var/lib/dpkg/; : >/var/lib/dpkg/triggers/File`)
	return s
}

func TestDistUpgradesKeepTheSettings(t *testing.T) {
	t.Parallel()
	deb := distFile(t, native(t).debArch+".deb")
	current := installCommand(t, deb, "")
	next := installCommand(t, deb, `sed -i 's/^Version: .*/&+next/' DEBIAN/control
		find . -name '*.env' -exec sed -i '1i # changed' {} +`)
	aborted := mustFail(installCommand(t, deb, `printf '#!/bin/sh\nexit 1\n' >DEBIAN/preinst; chmod 755 DEBIAN/preinst`))

	// The files are edited after the first command of a history.
	old := installCommand(t, released.Last.Deb(t), "")
	histories := map[string][]string{
		"current":  {current, next, current, remove, next},
		"released": {old, aborted, current, next, remove, next},
		"removed":  {old, remove, current},
		"rollback": {old, current, old, current},
	}

	const edited = "echo POSTRIDER_NODE=a | tee -a node.env fold.env"
	for name, history := range histories {
		for kind, edit := range map[string]string{
			"unedited": "",
			"edited":   edited + "; chown daemon:postrider node.env; chmod 640 node.env",
			"linked":   edited + "; mv node.env /run; ln -s /run/node.env; ln -sf /run/unmounted fold.env",
		} {
			t.Run(name+"/"+kind, func(t *testing.T) {
				s := settingsTerminal(t)
				s.run(history[0] + "cd /etc/postrider\n" + edit)
				s.checkSettingsSurvive(history[1:]...)
			})
		}
	}

	for name, before := range map[string]string{
		"deleted":             old + "rm /etc/postrider/node.env",
		"deleted in current":  current + "rm /etc/postrider/fold.env",
		"provided in advance": "mkdir /etc/postrider; cd /etc/postrider; touch disk.env node.env; ln -s /run/unmounted fold.env",
	} {
		t.Run(name, func(t *testing.T) {
			s := settingsTerminal(t)
			s.run(before)
			s.checkSettingsSurvive(current, next)
		})
	}
}

func mustFail(line string) string { return "if " + line + "then exit 1; fi\n" }

// checkSettingsSurvive runs commands that must not touch the environment files, and then purges the package.
func (s *terminal) checkSettingsSurvive(commands ...string) {
	s.t.Helper()
	const describe = "cd /etc/postrider; stat -c '%N %U:%G %a %y' *.env; sha256sum *.env || true"
	want := s.run(describe)
	for i, command := range commands {
		s.run(command)
		if got := s.run(describe); got != want {
			s.t.Fatalf("command %d, %shas changed\n%sto\n%s", i+1, command, want, got)
		}
	}

	s.expect("dpkg --status postrider", "Status: install ok installed")
	s.run(purge)
}
