//go:build dist && vm

package main

import (
	"strings"
	"testing"
)

func TestSystemdRecoversFromADeadCard(t *testing.T) {
	const page, backUp = "operating/backup.md", "systemctl start postrider-backup"
	const health, fleet = "curl -s 127.0.0.1:8420/readyz", "postrider fold nodes --db /var/lib/postrider-fold/postrider.fold.db"

	s := newShop(t)
	s.upload(distFile(t, "amd64.deb"), "/root/new.deb")
	s.run("apt install ./new.deb mosquitto")
	s.startServices()
	s.openDoor()
	s.sees("display visitor 1, first edition")
	s.order("unfinished", "confirmation")

	// Without the setting, the timer runs and nothing happens.
	s.run("systemctl list-timers; "+backUp+"; "+health, "postrider-backup.timer", `"status": "ok",`+"\n"+`  "checks"`)

	// The drive is not mounted.
	s.run("mkdir -p /mnt/usb")
	s.run(mustFail("{\n" + s.manual(page, "POSTRIDER_BACKUP_DIR=") + "}\n"))
	s.run(health, "own file system")
	s.awaitOutput(fleet, "the last backup has failed")

	s.run("truncate -s 64M /root/drive; mke2fs -q -t ext4 /root/drive; mount /root/drive /mnt/usb")
	s.run(s.manual(page, "POSTRIDER_BACKUP_DIR="))
	s.awaitOutput("systemctl show postrider -p StatusText", "=ok")

	// The command cannot report an invalid setting itself.
	s.run("echo POSTRIDER_BACKUP_KEEP=many >>/etc/postrider/node.env\n"+mustFail(backUp+"\n")+health, "journalctl -u postrider-backup")
	s.run("sed -i s/KEEP=many/KEEP=1/ /etc/postrider/node.env; " + backUp)
	if files := strings.Fields(s.run("ls /mnt/usb/postrider")); len(files) != 1 || !strings.Contains(files[0], "-000002-") {
		t.Errorf("the drive has %q", files)
	}
	s.run(s.manual(page, "tar -czf"))
	s.openDoor()
	s.sees("display visitor 2, first edition")

	// The fold and the broker stand for other machines, so they keep their data.
	s.run(`systemctl kill --signal KILL postrider; systemctl disable --now postrider
		! systemctl is-active postrider-backup.timer
		rm -r /var/lib/postrider/* /opt/agents /etc/postrider/node.env
		chown -R 4321 /mnt/usb/postrider`)
	s.run(s.manual(page, "tar -xzf"))
	s.run(strings.ReplaceAll(s.manual(page, "systemctl enable --now postrider"), "BACKUP", "$(ls /mnt/usb/postrider/*.backup)"))
	s.openDoor()
	s.sees("display visitor 2, first edition")
	s.awaitOutput("systemctl show postrider -p StatusText", "=ok")
	s.run("postrider runs ls"+serviceDB+"; "+backUp+"; ls /mnt/usb/postrider", "unfinished", "-000003-")
}
