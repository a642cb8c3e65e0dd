//go:build sdk

package sdktest

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/test/benchtest"
	"postrider/internal/test/bintest"
	"postrider/internal/test/testkit"
)

// BenchmarkReportGoJournal compares the CPU time per call of a Go workflow of 1,600 calls with that of 80 workflows of 20.
func BenchmarkReportGoJournal(b *testing.B) {
	const long, short = 1600, 20
	p := newProject(b, golang)
	n := p.serve(p.hosting("bench")...)
	n.cpuOfWorkflows(10, "calls", short, short)

	cost := func(length int) func() float64 {
		return func() float64 { return 1000 * n.cpuOfWorkflows(long/length, "calls", length, length) / long }
	}
	benchtest.Compare(b, 5, "CPU-ms/call", cost(long), cost(short))
}

// BenchmarkReportGoWaiting measures the peak resident memory that 10,000 waiting workflows add to a Go program.
//
// Each keeps 400 words from 2 kB. Half of them wait for an input with a timeout, and half for an approval. The baseline is a
// node whose 10,000 workflows have returned at once, because any such load fills SQLite's page caches, and the heap up to
// the next garbage collection. "total" includes that memory: its baseline is the node before the load.
// The peak after a restart includes the check for stranded runs.
func BenchmarkReportGoWaiting(b *testing.B) {
	type peaks struct{ empty, started, restarted float64 }
	measure := func(kinds ...string) (mib peaks) {
		p := newProject(b, golang)
		n := p.serve(p.hosting("bench")...)
		defer n.stop(syscall.SIGTERM)
		mib.empty = peakMiB(b, n.cmd.Process.Pid)

		for _, kind := range kinds {
			startWaiting(b, 5000, kind, n)
		}
		mib.started = peakMiB(b, n.cmd.Process.Pid)

		n.restart()
		<-time.After(5 * time.Second) // the check takes about one
		mib.restarted = peakMiB(b, n.cmd.Process.Pid)
		return mib
	}

	var started, restarted, total []float64
	for range 3 {
		waiting, finished := measure("input", "approval"), measure("nothing", "nothing")
		started = append(started, waiting.started-finished.started)
		restarted = append(restarted, waiting.restarted-finished.restarted)
		total = append(total, waiting.started-waiting.empty)
	}

	reportMiB(b, "started", benchtest.Median(started))
	reportMiB(b, "restarted", benchtest.Median(restarted))
	reportMiB(b, "total", benchtest.Median(total))
}

func reportMiB(b *testing.B, name string, mib float64) {
	b.Run(name, func(b *testing.B) {
		b.ReportMetric(0, "ns/op")
		b.ReportMetric(mib, "MiB")
	})
}

// BenchmarkReportGoLight measures the peak resident memory of examples/go/light, which is one process. After a motion, the
// lamp goes on and off, and confirms each command. Under dev, the process also has the broker and a fold.
func BenchmarkReportGoLight(b *testing.B) {
	for _, command := range []string{"serve", "dev"} {
		b.Run(command, func(b *testing.B) {
			p := newProject(b, golang)
			p.binary = func(t testing.TB) string { return bintest.Program(t, "./examples/go/light") }

			var n *node
			if command == "dev" {
				n = p.dev("light")
			} else {
				broker := benchtest.Mosquitto(b)
				n = p.newNode("serve", "--broker", broker)
				n.broker = broker
				n.start()
			}
			defer n.stop(syscall.SIGTERM)

			switchLamp(b, n.broker)
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(peakMiB(b, n.cmd.Process.Pid), "MiB")
		})
	}
}

func switchLamp(b *testing.B, broker string) {
	options := mqtt.Options{Broker: broker, ClientID: "sensor", ConnectTimeout: testkit.Timeout}
	sensor, err := mqtt.Dial(b.Context(), options)
	must(b, err)
	defer sensor.Close()

	options.ClientID = "lamp"
	lamp, err := mqtt.Subscribe(b.Context(), options, mqtt.Subscription{Filters: []string{"lamps/+/set"}})
	must(b, err)
	defer lamp.Close()

	sensor.Publish("home/hall/motion", false, []byte("{}"))
	for wasOn, isOn := false, false; isOn || !wasOn; {
		command := testkit.Receive(b, "the lamp's command", lamp.C())
		command.Ack()
		sensor.Publish("lamps/hall/state", false, command.Payload)

		isOn = string(command.Payload) == "ON"
		wasOn = wasOn || isOn
	}
}

// peakMiB returns the peak resident memory of a process.
func peakMiB(t testing.TB, pid int) float64 {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	must(t, err)

	var kib float64
	_, rest, _ := strings.Cut(string(status), "\nVmHWM:")
	_, err = fmt.Sscan(rest, &kib)
	must(t, err)
	return kib / 1024
}
