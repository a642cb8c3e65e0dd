//go:build sdk && linux

package sdktest

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/test/benchtest"
	"postrider/internal/test/released"
	"postrider/internal/test/testkit"
)

// deviceCosts has CPU milliseconds of a node and its descendants.
type deviceCosts struct {
	start   float64 // per device, until all have confirmed their rest value
	idle    float64 // per device and minute
	message float64 // per report
}

// BenchmarkReportDevices compares the costs of 1,000 devices with those of 100, on Mosquitto.
func BenchmarkReportDevices(b *testing.B) {
	for _, l := range languages {
		b.Run(l.name, func(b *testing.B) {
			costsOfDevices(b, l, 2) // compiles the modules
			rounds := benchtest.Alternate(3,
				func() deviceCosts { return costsOfDevices(b, l, 1000) },
				func() deviceCosts { return costsOfDevices(b, l, 100) })

			report := func(name, unit string, cost func(deviceCosts) float64) {
				var many, few []float64
				for i := range rounds[0] {
					many, few = append(many, cost(rounds[0][i])), append(few, cost(rounds[1][i]))
				}
				b.Run(name, func(b *testing.B) { benchtest.Report(b, unit, many, few) })
			}
			report("start", "CPU-ms/device", func(c deviceCosts) float64 { return c.start })
			report("idle", "CPU-ms/device-minute", func(c deviceCosts) float64 { return c.idle })
			report("message", "CPU-ms/message", func(c deviceCosts) float64 { return c.message })
		})
	}
}

func costsOfDevices(b *testing.B, l language, devices int) (c deviceCosts) {
	const reports, idleTime = 300, 10 * time.Second

	broker, p := benchtest.Mosquitto(b), newProject(b, l)
	lamps, err := mqtt.Dial(b.Context(), mqtt.Options{Broker: broker, ClientID: "lamps"})
	must(b, err)
	defer lamps.Close()
	commands, err := mqtt.Subscribe(b.Context(), mqtt.Options{Broker: broker, ClientID: "commands"},
		mqtt.Subscription{Filters: []string{"lamps/+/set"}})
	must(b, err)
	defer commands.Close()

	n := p.newNode("serve", "--broker", broker, "--app", p.program("bench_devices", fmt.Sprint(devices)))
	n.start()
	defer n.stop(syscall.SIGTERM)
	db := released.Open(b, n.db())
	defer db.Close()

	var sent int
	var used float64
	sinceLast := func() float64 {
		testkit.Eventually(b, "the reports are consumed", func() bool {
			return len(db.Column("SELECT id FROM inbox WHERE type = 'mqtt.message' AND consumed_step IS NOT NULL")) >= sent
		})
		before := used
		used = cpuSeconds(b, n.processes())
		return (used - before) * 1e3
	}

	for confirmed := map[string]bool{}; len(confirmed) < devices; sent++ {
		m := testkit.Receive(b, "a command", commands.C())
		m.Ack()
		confirmed[m.Topic] = true
		lamps.Publish(strings.TrimSuffix(m.Topic, "set")+"state", false, m.Payload)
	}
	c.start = sinceLast() / float64(devices)

	<-time.After(3 * time.Second) // for the last records and processes
	sinceLast()
	<-time.After(idleTime)
	c.idle = sinceLast() / float64(devices) / idleTime.Minutes()

	for i := range reports {
		<-time.After(5 * time.Millisecond)
		lamps.Publish(fmt.Sprintf("lamps/%d/state", i*devices/reports), false, []byte("OFF"))
	}
	sent += reports
	c.message = sinceLast() / reports
	return c
}
