//go:build dist && vm

package main

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"postrider/internal/test/testkit"
)

// guestTimeout limits every wait. It allows for emulation on a busy host.
const guestTimeout = 15 * time.Minute

// kernelArguments put the journal on the console, and make emulation faster and tolerant of a busy host. The kernel needs
// no initrd for an NVMe disk.
const kernelArguments = "root=/dev/nvme0n1 rootwait ro panic=-1 quiet console=ttyS0 systemd.journald.forward_to_console " +
	"mitigations=off norandmaps init_on_alloc=0 cryptomgr.notests no_timer_check tsc=reliable no-kvmclock " +
	"systemd.mask=getty.target fsck.mode=skip"

// baseImage returns the directory in the user's cache that holds the result of debian-image.sh.
func baseImage(t *testing.T) string {
	t.Helper()
	script := checkout(t) + "/packaging/testdata/debian-image.sh"
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}

	dir := fmt.Sprintf("%s/postrider-debian/%.8x", cache, sha256.Sum256([]byte(readFile(t, script))))
	if _, err := os.Stat(dir); err != nil {
		t.Log("building", dir)
		newTerminal(t).run(fmt.Sprintf(`%q; dir=%q; mkdir -p "$dir.$$"; mv ./* "$dir.$$"; mv -T "$dir.$$" "$dir"`, script, dir))
	}
	return dir
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}

// machine is Debian in QEMU. Its network leads only to one server of the test, at 10.0.2.100:80.
type machine struct {
	t      *testing.T
	host   *terminal // in the directory with the disk
	server string

	// Of the current boot:
	qemu    *os.Process
	off     chan struct{}
	console *testkit.Log // includes the journal
	agent   net.Conn     // to qemu-guest-agent
	replies *json.Decoder
}

func newMachine(t *testing.T, server string) *machine {
	t.Helper()
	if runtime.GOARCH != "amd64" {
		t.Fatal("this test needs an amd64 host, because the released packages are built for the host")
	}

	m := &machine{t: t, host: newTerminal(t), server: server}
	m.host.run("qemu-system-x86_64 --version; socat -V")
	m.host.run(fmt.Sprintf("cp --sparse=always %q/* .", baseImage(t)))
	t.Cleanup(func() {
		if t.Failed() && m.console != nil {
			t.Logf("the console since the last boot:\n%s", m.console)
		}
	})
	return m
}

// accelerator returns QEMU's flags for KVM, or else for emulation in which a busy guest's time advances by a nanosecond
// for each instruction. A slow host then causes no timeouts in the guest.
func accelerator(t *testing.T) string {
	const emulation = "-accel tcg -icount shift=0 -cpu qemu64,-svm"

	// Some virtual machines offer /dev/kvm without the processor's support, and an ordinary kernel does not boot on that.
	flags := strings.Fields(readFile(t, "/proc/cpuinfo"))
	if !slices.Contains(flags, "vmx") && !slices.Contains(flags, "svm") {
		return emulation
	}

	kvm, err := os.OpenFile("/dev/kvm", os.O_RDWR, 0)
	if err != nil {
		return emulation
	}
	kvm.Close()
	return "-accel kvm"
}

// boot starts the machine with its hardware clock at the given time, and waits until it accepts commands.
func (m *machine) boot(clock time.Time) {
	m.t.Helper()
	cmd := m.host.command(`exec qemu-system-x86_64 ` + accelerator(m.t) + ` -m 1024 -nodefaults -no-reboot \
		-display none -chardev stdio,id=console,logfile=console.log -serial chardev:console \
		-rtc clock=vm,base=` + clock.UTC().Format("2006-01-02T15:04:05") + ` \
		-kernel vmlinuz -append '` + kernelArguments + `' -device virtio-rng \
		-drive id=disk,file=disk,format=raw,if=none,cache=unsafe -device nvme,drive=disk,serial=1 \
		-nic 'user,model=virtio,restrict=on,guestfwd=tcp:10.0.2.100:80-cmd:socat - TCP:` + m.server + `' \
		-chardev socket,id=agent,path=agent,server=on,wait=off \
		-device virtio-serial -device virtserialport,chardev=agent,name=org.qemu.guest_agent.0`)
	m.console = &testkit.Log{}
	cmd.Stdout, cmd.Stderr = m.console, m.console
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		m.t.Fatal(err)
	}

	off := make(chan struct{})
	m.qemu, m.off = cmd.Process, off
	go func() { cmd.Wait(); close(off) }()
	m.t.Cleanup(func() { <-off })

	m.awaitConsole(0, "QEMU Guest Agent")
	agent, err := net.Dial("unix", filepath.Join(m.host.dir, "agent"))
	if err != nil {
		m.t.Fatal(err)
	}
	m.t.Cleanup(func() { agent.Close() })
	m.agent, m.replies = agent, json.NewDecoder(agent)
}

// cutPower loses whatever the guest has not written to its disk.
func (m *machine) cutPower() {
	m.qemu.Kill()
	m.awaitOff()
}

// beginShutdown does not wait for its command, because the shutdown also stops the guest agent.
func (m *machine) beginShutdown() { m.start("systemctl poweroff") }

func (m *machine) isOff() bool {
	select {
	case <-m.off:
		return true
	default:
		return false
	}
}

func (m *machine) awaitOff() { m.await("the machine is off", m.isOff) }

// awaitConsole waits for a text after the given offset.
func (m *machine) awaitConsole(offset int, text string) {
	m.t.Helper()
	m.await("the console shows "+text, func() bool { return strings.Contains(m.console.String()[offset:], text) })
}

func (m *machine) await(what string, ok func() bool) {
	m.t.Helper()
	for start := time.Now(); ; <-time.After(min(500*time.Millisecond+time.Since(start)/4, 5*time.Second)) {
		switch off := m.isOff(); {
		case ok():
			return
		case off:
			m.t.Fatalf("the machine went off while waiting for: %s", what)
		case time.Since(start) > guestTimeout:
			m.t.Fatalf("timed out waiting for: %s", what)
		}
	}
}

// guestProcess is the guest agent's description of a command.
type guestProcess struct {
	PID      int
	Exited   bool
	ExitCode int
	Signal   int
	Output   []byte `json:"out-data"`
}

func (m *machine) request(command string, arguments map[string]any) guestProcess {
	m.t.Helper()
	var reply struct {
		Return guestProcess
		Error  any
	}
	m.agent.SetDeadline(time.Now().Add(guestTimeout))
	err := json.NewEncoder(m.agent).Encode(map[string]any{"execute": command, "arguments": arguments})
	if err == nil {
		err = m.replies.Decode(&reply)
	}
	if err != nil || reply.Error != nil {
		m.t.Fatalf("%s: %v %v", command, err, reply.Error)
	}
	return reply.Return
}

func (m *machine) start(script string) (pid int) {
	m.t.Helper()
	return m.request("guest-exec", map[string]any{
		"path": "sh", "arg": []string{"-ec", "exec </dev/null 2>&1; cd /root\n" + script}, "capture-output": true,
	}).PID
}

// run returns the output of a script that runs as root, without stdin. It must succeed, and print each text.
func (m *machine) run(script string, texts ...string) string {
	m.t.Helper()
	pid := m.start(script)
	var p guestProcess
	m.await(script, func() bool {
		p = m.request("guest-exec-status", map[string]any{"pid": pid})
		return p.Exited
	})

	out := string(p.Output)
	if p.ExitCode != 0 || p.Signal != 0 {
		m.t.Fatalf("%s: exit code %d, signal %d\n%s", script, p.ExitCode, p.Signal, out)
	}
	for _, text := range texts {
		if !strings.Contains(out, text) {
			m.t.Errorf("the output of %s lacks %q:\n%s", script, text, out)
		}
	}
	return out
}

// awaitOutput repeats a command until it prints the text.
func (m *machine) awaitOutput(command, text string) {
	m.t.Helper()
	m.await(command+" prints "+text, func() bool { return strings.Contains(m.run(command), text) })
}
