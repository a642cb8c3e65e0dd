//go:build faults

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// persistentBroker is a Mosquitto that can restart with or without its sessions and retained messages.
type persistentBroker struct {
	t         *testing.T
	addr, dir string
	proc      *process
}

func startPersistentBroker(t *testing.T) *persistentBroker {
	b := &persistentBroker{t: t, addr: mqtttest.Port(t)}
	b.dir, _ = unprivilegedDir(t)
	b.start()
	return b
}

func (b *persistentBroker) start() {
	b.proc = mosquittoAt(b.t, b.addr,
		"user nobody", "persistence true", "persistence_location "+b.dir+"/", "set_tcp_nodelay true")
}

func (b *persistentBroker) stateFile() string { return filepath.Join(b.dir, "mosquitto.db") }

func (b *persistentBroker) stopWithState() {
	stopRunning(b.t, b.proc, syscall.SIGTERM)
	if _, err := os.Stat(b.stateFile()); err != nil {
		b.t.Fatalf("the broker has not saved its state: %v", err)
	}
}

func (b *persistentBroker) stopWithoutState() {
	stopRunning(b.t, b.proc, syscall.SIGKILL)
	if err := os.RemoveAll(b.stateFile()); err != nil {
		b.t.Fatal(err)
	}
}

// stopRunning fails the test if the process has already exited, because a restart would hide that.
func stopRunning(t *testing.T, p *process, signal syscall.Signal) {
	if p.exited() {
		t.Fatalf("%s exited by itself: %v", p.Cmd, p.err)
	}

	p.Process.Signal(signal)
	testkit.Receive(t, "the exit of "+p.String(), p.done)
	if signal == syscall.SIGTERM && p.err != nil {
		t.Fatalf("stop %s: %v", p.Cmd, p.err)
	}
}

func (s *scenario) killNode() { s.signalNode(syscall.SIGKILL) }

func (s *scenario) stopNode() { s.signalNode(syscall.SIGTERM) }

func (s *scenario) signalNode(signal syscall.Signal) {
	s.log.add(nodeSource, signal.String(), 0)
	stopRunning(s.t, s.node.proc, signal)
}

func (s *scenario) startNode() { s.node.launch(s.node.broker.flags()...) }

// appProcesses returns the node's children, each of which leads a process group.
func (s *scenario) appProcesses() (pids []int) {
	parent := fmt.Sprintf("\nPPid:\t%d\n", s.node.proc.Process.Pid)
	files, _ := filepath.Glob("/proc/[0-9]*/status")

	for _, file := range files {
		status, _ := os.ReadFile(file) // the process may have exited
		if strings.Contains(string(status), parent) {
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(file)))
			pids = append(pids, pid)
		}
	}
	return pids
}

func (s *scenario) killApp() {
	s.log.add(nodeSource, "lost its app", 0)

	killed := false
	for _, pid := range s.appProcesses() {
		if syscall.Kill(-pid, syscall.SIGKILL) == nil {
			killed = true
		}
	}
	if !killed {
		s.t.Fatal("the node has no app process to kill")
	}
}

func (s *scenario) stopDeviceBroker() {
	s.devices.disconnect()
	s.deviceBroker.stopWithState()
}

func (s *scenario) wipeDeviceBroker() {
	s.deviceBroker.stopWithoutState()
	s.devices.disconnect()
}

func (s *scenario) startDeviceBroker() {
	s.deviceBroker.start()
	s.devices.connect()
}
