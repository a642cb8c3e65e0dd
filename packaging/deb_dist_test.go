//go:build dist

package main

import (
	"bufio"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"postrider/internal/test/released"
)

// isolatedTerminal returns a terminal in a mount namespace, where changes to the system's directories go to memory. systemctl is
// a script that appends its arguments to /run/systemctl.log, so that the machine's own service manager is not involved.
func isolatedTerminal(t *testing.T) *terminal {
	t.Helper()
	s := newTerminal(t)
	holder := exec.CommandContext(t.Context(), "sh", "-ec", `
		mount -t tmpfs -o mode=755 tmpfs /run
		for dir in etc usr var; do
			mkdir -p /run/upper/$dir /run/scratch/$dir
			mount -t overlay overlay -o lowerdir=/$dir,upperdir=/run/upper/$dir,workdir=/run/scratch/$dir /$dir
		done
		test -L /lib # otherwise the package would install its units on the machine
		rm -rf /etc/postrider /var/lib/postrider /var/lib/postrider-fold /etc/dpkg/dpkg.cfg.d/* # small images exclude documentation
		mkdir -p /run/bin /run/systemd/system
		printf '#!/bin/sh\necho "$*" >>/run/systemctl.log\n' >/run/bin/systemctl
		chmod +x /run/bin/systemctl
		ln -s "$(python3 -c 'import sys; print(sys.executable)')" /run/bin/python3 # Debian's own are too old for the SDKs
		ln -s "$(node -p process.execPath)" /run/bin/node
		echo ready
		exec sleep infinity`)
	holder.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL}
	out, err := holder.StdoutPipe()
	if holder.Stderr = holder.Stdout; err == nil {
		err = holder.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { holder.Wait() })
	if line, err := bufio.NewReader(out).ReadString('\n'); line != "ready\n" {
		t.Fatalf("create the namespace: %s %v", line, err)
	}
	s.prefix = []string{"nsenter", "--mount", "--target", strconv.Itoa(holder.Process.Pid)}
	s.path = "/run/bin:/usr/sbin:/usr/bin"
	return s
}

// checkSandboxOverrides lets systemd read the installed unit with all of the manual's overrides.
func checkSandboxOverrides(t *testing.T, s *terminal) {
	t.Helper()
	const security = "systemd-analyze security --offline=true postrider.service"
	s.expect(security, "cannot alter kernel tunables", "has no elevated networking privileges")

	const dropIn = "/etc/systemd/system/postrider.service.d"
	s.run("mkdir " + dropIn + "; sed -n '/^.Service.$/,/^```/{/^```/!p}' /usr/share/doc/postrider/docs/reference/machine.md >" +
		dropIn + "/override.conf")
	if out := s.run("systemd-analyze verify postrider.service 2>&1"); strings.Contains(out, "postrider") {
		t.Errorf("systemd-analyze verify with the overrides: %s", out)
	}
	s.expect(security, "has no device ACL", "potentially has access to hardware devices", "may alter kernel tunables",
		"has elevated networking privileges", "may allocate packet sockets", "may allocate Internet sockets",
		"cannot change the system clock")
	s.run("rm -r " + dropIn)
}

func TestDistOnlyANewInstallationGetsADiskBudget(t *testing.T) {
	t.Parallel()

	install := installCommand(t, distFile(t, native(t).debArch+".deb"), "")
	last := installCommand(t, released.Last.Deb(t), "")
	old := last + "rm /etc/postrider/disk.env\n" // as the releases before 0.4.0 have left a machine
	budgeted := last + "sed -i s/=20%/=50%/ /etc/postrider/disk.env\n"

	const (
		database = "mkdir -p /var/lib/postrider; touch /var/lib/postrider/postrider.db\n"

		// budget prints the value in the environment of a unit.
		budget = `budget() (
			eval "$(sed -En 's/^Environment=//p; s/^EnvironmentFile=-(.*)/[ ! -e \1 ] || . \1/p; s/^EnvironmentFile=/. /p' \
				/lib/systemd/system/$1.service)"
			echo "$1=$POSTRIDER_MAX_DISK"
		)
		`
	)
	set := func(line string) string {
		return "mkdir -p /etc/postrider; echo " + line + " >>/etc/postrider/node.env\n"
	}

	for _, c := range []struct{ name, before, want string }{
		{"new", "", "20%"},
		{"new with a mount point", "mkdir -p /var/lib/postrider/lost+found\n", "20%"},
		{"new after deleting everything", install + purge + "rm -r /var/lib/postrider\n", "20%"},
		{"reinstall with a budget", install + database + remove, "20%"},
		{"budget deleted", install + "rm /etc/postrider/disk.env\n", ""},
		{"budget turned off", install + set("POSTRIDER_MAX_DISK=0"), "0"},
		{"upgrade", old, ""},
		{"upgrade with a budget", budgeted, "50%"},
		{"upgrade of an upgrade", old + last, ""},
		{"upgrade with settings", old + set("POSTRIDER_NODE=a"), ""},
		{"upgrade after a removal", old + remove, ""},
		{"purge that left a database", old + database + purge, ""},
		{"purge with the database elsewhere", install + purge, ""},
		{"settings that name a database", set("POSTRIDER_DB=/srv/node.db"), ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := isolatedTerminal(t)
			s.run("sed -i '/^postrider/d' /etc/passwd /etc/shadow\n" + c.before + install)
			s.expect(budget+"budget postrider; budget postrider-fold", "postrider="+c.want+"\npostrider-fold=\n")
		})
	}
}

func TestDistDeb(t *testing.T) {
	t.Parallel()
	s, deb := isolatedTerminal(t), distFile(t, native(t).debArch+".deb")
	s.run("dpkg --install " + deb)
	s.expect("postrider runs ls 2>&1 || true", "use sudo and --db /var/lib/postrider/postrider.db")
	s.expect("postrider fold ls 2>&1 || true", "use sudo and --db /var/lib/postrider-fold/postrider.fold.db")
	s.expect("postrider doctor", "use sudo and --db")
	s.getStarted("postrider")
	s.expect("man -w postrider postrider-fold-show", "/postrider.1.gz", "/postrider-fold-show.1.gz")
	s.run("ls /usr/share/bash-completion/completions/postrider /usr/share/doc/postrider/THIRD_PARTY_NOTICES.txt /usr/share/postrider/*/*")
	s.run("ls /usr/share/doc/postrider/docs/operating/running.md") // the units link to it
	s.expect("stat -c '%n %U %a' /var/lib/postrider* /etc/postrider/*",
		"/postrider postrider 750", "/postrider-fold postrider-fold 750", "node.env root 600", "fold.env root 600")

	for _, unit := range []string{"postrider.service", "postrider-fold.service"} {
		// verify only warns about an unknown setting or an invalid value.
		if out := s.run("systemd-analyze verify /lib/systemd/system/" + unit + " 2>&1"); strings.Contains(out, "postrider") {
			t.Errorf("systemd-analyze verify: %s", out)
		}
		s.run("systemd-analyze security --offline=true --threshold=20 " + unit) // an exposure of at most 2.0 of 10
	}

	if out := s.run("systemd-analyze verify /lib/systemd/system/postrider-backup.* 2>&1"); strings.Contains(out, "postrider") {
		t.Errorf("systemd-analyze verify: %s", out)
	}
	checkSandboxOverrides(t, s)

	const db = " --db /var/lib/postrider/postrider.db"
	_, stop := s.startNode("setpriv --reuid postrider --regid postrider --clear-groups postrider serve --no-relay --node a --agent c=go:counter" + db)
	s.run("postrider send c kept --wait" + db)
	stop()
	s.expect("mkdir new; cd new; postrider backup b"+db+"; postrider restore b 2>&1", "which the service does not use")
	const setting, checksums = "POSTRIDER_NODE=a", "sha256sum /var/lib/postrider/*"
	data := s.run("echo " + setting + " >>/etc/postrider/node.env; " + checksums)

	s.run(": >/run/systemctl.log; dpkg --install " + deb)
	s.expect("cat /run/systemctl.log /etc/postrider/node.env", "daemon-reload\ntry-restart --no-block postrider-fold.service postrider.service\n", setting)
	s.expect("dpkg --remove postrider; cat /run/systemctl.log /etc/postrider/node.env", "stop postrider.service postrider-fold.service\n", setting)
	s.expect("dpkg --purge postrider; test ! -e /usr/bin/postrider", "keeping the data in /var/lib/postrider\n")
	if after := s.run(checksums); after != data {
		t.Errorf("the data has changed from\n%sto\n%s", data, after)
	}
	s.expect("dpkg --install "+deb+"; runuser -u postrider -- postrider runs ls"+db, "default  kept")
}
