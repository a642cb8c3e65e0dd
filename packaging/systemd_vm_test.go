//go:build dist && vm

package main

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"postrider/internal/cli"
	"postrider/internal/test/released"
)

const (
	warnings = "journalctl -b -u postrider -u postrider-fold -o cat -p warning"
	day      = 24 * time.Hour
)

func TestSystemdRunsAGateway(t *testing.T) {
	s := newShop(t)
	s.upload(distFile(t, "amd64.deb"), "/root/postrider_new_amd64.deb")
	s.run(regexp.MustCompile(`.*apt install.*`).FindString(s.manual("install.md", "apt install"))) // not pip or npm
	s.run(s.manual("operating/brokers.md", "gateway.conf"))
	s.startServices()
	s.openDoor()
	s.sees("display visitor 1, first edition")
	s.run(s.manual("operating/running.md", "systemd-run"), "shop.py")

	s.reload()
	s.reinstallDuringACall()
	s.shutDownDuringACall()
	s.bootWithTheClockBehind()
	s.cutPowerDuringACall()
	s.crash()

	s.openDoor()
	s.sees("display visitor 6, second edition")
	s.checkPriorities()
}

func (s *shop) reload() {
	const mainPID = "systemctl show postrider -p MainPID"
	pid := s.run(mainPID)
	s.run("sed -i s/first/second/ /opt/agents/shop.py; sudo systemctl reload postrider")
	s.openDoor()
	s.sees("display visitor 2, second edition")
	if out := s.run("journalctl --sync; journalctl -q -u postrider -p err"); out != "" {
		s.t.Errorf("a start and a reload have logged errors:\n%s", out)
	}

	s.run("sed -i '1i (' /opt/agents/shop.py\n" + mustFail("sudo systemctl reload postrider\n") + "sed -i 1d /opt/agents/shop.py")
	s.openDoor()
	s.sees("display visitor 3, second edition")
	s.run(mainPID, pid)
	s.run(warnings, "SyntaxError")
}

// stopDuringACall lets the bank answer only after the node has been told to stop.
func (s *shop) stopDuringACall(order string, stop func()) {
	s.order(order, "")
	s.sees("charge " + order)

	offset := len(s.console.String())
	stop()
	s.awaitConsole(offset, "waiting for a call to finish")
	s.answer <- struct{}{}
}

func (s *shop) reinstallDuringACall() {
	s.stopDuringACall("slow-upgrade", func() { s.start("dpkg --install postrider_*.deb") })
	s.sees("display paid slow-upgrade")
}

func (s *shop) shutDownDuringACall() {
	s.stopDuringACall("slow-shutdown", s.beginShutdown)
	s.awaitOff()
	s.boot(s.now())
	s.sees("display paid slow-shutdown")
}

func (s *shop) bootWithTheClockBehind() {
	s.order("tomorrow", "1d")
	s.order("next-month", "30d") // never due in this test
	s.run("systemctl stop postrider")
	s.openDoor() // Mosquitto keeps it
	s.beginShutdown()
	s.awaitOff()

	s.bootAfterTwoDays()
	s.sees("display visitor 4, second edition")
	s.order("soon", "2s")
	s.seesPayment("soon")

	s.correctTheClock()
	s.seesPayment("tomorrow")
}

// bootAfterTwoDays boots with a clock that is behind the node's last commit.
func (s *shop) bootAfterTwoDays() {
	s.skipped += 2 * day
	s.boot(s.now().Add(-7 * day))
	s.run(fmt.Sprintf("test $(date +%%s) -lt %d", s.now().Add(-2*day-time.Hour).Unix()))
}

func (s *shop) correctTheClock() { s.run(fmt.Sprintf("date --set @%d", s.now().Unix())) }

func (s *shop) cutPowerDuringACall() {
	s.run("systemctl stop mosquitto; sync") // the offers stay in the outbox
	s.order("slow-power", "")
	s.sees("charge slow-power")
	s.send(`door door --type offer --data '"1d"'`)
	s.send(`door door --type offer --data '"30d"'`)
	s.cutPower()

	// The node holds back the expired offer only if its sandbox lets it ask whether the clock is synchronized.
	s.bootAfterTwoDays()
	s.awaitConsole(0, "component=relay fence=")
	s.correctTheClock()
	s.sees("display offer for 30d")

	s.awaitOutput("postrider calls ls --run slow-power"+serviceDB, "uncertain")
	s.openDoor()
	s.sees("display visitor 5, second edition")
}

// crash aborts the node as the watchdog does, and lets its next start fail.
func (s *shop) crash() {
	s.order("after-crash", "confirmation")
	s.awaitOutput("postrider fold ls --db /var/lib/postrider-fold/postrider.fold.db", "after-crash")
	s.run("echo POSTRIDER_KEEP_FOR=ages >>/etc/postrider/node.env; systemctl kill --kill-whom=main --signal ABRT postrider")
	s.awaitOutput(warnings, "/etc/postrider/node.env")

	s.run("sed -i 's/^POSTRIDER_KEEP_FOR=.*/POSTRIDER_LOG_FORMAT=json/' /etc/postrider/node.env")
	s.awaitConsole(0, `"msg":"node runs"`)
	s.send("order after-crash --type confirmed")
	s.seesPayment("after-crash")
}

func (s *shop) checkPriorities() {
	s.run("systemctl stop mosquitto")
	s.awaitOutput(warnings, `"level":"WARN"`)

	high := s.run(warnings, "level=WARN", "SIGABRT", "\npostrider: ", "\nhint: ")
	low := s.run("journalctl -b -u postrider -u postrider-fold -o cat -p notice..debug",
		"node runs", "fold runs", "<0>printed by a tool", "<0>printed by a handler")
	if strings.Contains(high, "INFO") || strings.Contains(high, "printed by") {
		s.t.Errorf("the warnings include other lines:\n%s", high)
	}
	if strings.Contains(low, "WARN") || strings.Contains(low, "ERROR") {
		s.t.Errorf("the other lines include warnings:\n%s", low)
	}
}

func TestSystemdUpgradesARelease(t *testing.T) {
	old := released.Last
	s := newShop(t)
	s.upload(old.Deb(t), "/root/old.deb")
	s.upload(distFile(t, "amd64.deb"), "/root/postrider_new_amd64.deb")
	s.run("apt install ./old.deb mosquitto sqlite3; mkdir /mnt/usb")
	s.startServices()
	s.openDoor()
	s.sees("display visitor 1, first edition")
	s.order("unfinished", "confirmation")

	const describeSettings = "stat -c '%n %U %a' /etc/postrider/*; sha256sum /etc/postrider/*"
	settings := s.run(describeSettings)
	change := func(script, version string) {
		t.Helper()
		offset := len(s.console.String())
		s.run(script)
		s.run("postrider version", " v"+version+"\n")
		s.awaitConsole(offset, "node runs")
		s.awaitConsole(offset, "fold runs")
		s.awaitOutput("systemctl show postrider -p StatusText", "=ok")
		if got := s.run(describeSettings); got != settings {
			t.Errorf("%s has changed the settings from\n%sto\n%s", script, settings, got)
		}
	}

	const page = "operating/upgrading.md"
	s.run(s.manual(page, "postrider backup"))
	change(s.manual(page, "apt install"), cli.Version)
	s.run(s.manual(page, "postrider doctor"))
	s.run(s.manual("operating/brokers.md", "gateway.conf"))
	s.openDoor()
	s.sees("display visitor 2, first edition")
	s.send("order unfinished --type confirmed")
	s.seesPayment("unfinished")

	// The rollback forgets the second visitor and the payment. The bank must not be charged again.
	s.run(s.manual(page, "systemctl stop postrider-fold"))
	change(`systemctl stop postrider
		apt install --allow-downgrades ./old.deb
		postrider restore /mnt/usb/node.backup`+serviceDB+`
		systemctl start postrider postrider-fold`, old.Version)
	s.openDoor()
	s.sees("display visitor 2, first edition")

	s.run(`cp postrider_*.deb /srv/debs
		echo 'Unattended-Upgrade::Origins-Pattern { "origin=*"; };' >/etc/apt/apt.conf.d/local`)
	s.indexRepository()
	change("unattended-upgrade --verbose", cli.Version)
	s.run("postrider sdk /opt/agents; python3 -m compileall -q /opt/agents; systemctl reload postrider")
	s.send("order unfinished --type confirmed")
	s.awaitOutput("postrider calls ls --run unfinished"+serviceDB, "uncertain")
	s.openDoor()
	s.sees("display visitor 3, first edition")
}
