//go:build sdk

package sdktest

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/test/benchtest"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// BenchmarkReportFsyncs counts the fsyncs of a node with a pure handler and a broker.
//
// "reading" is a mean, and includes the time between the readings. "button" is a median.
func BenchmarkReportFsyncs(b *testing.B) {
	var rooms []*room
	for _, l := range languages {
		rooms = append(rooms, startRoom(newProject(b, l)))
	}

	report := func(name string, results [][]float64) {
		for i, l := range languages {
			b.Run(name+"/"+l.name, func(b *testing.B) { b.ReportMetric(benchtest.Median(results[i]), "fsyncs") })
		}
	}

	fsyncsPerReading(rooms, 2) // lets the commits of the start pass
	report("reading", fsyncsPerReading(rooms, 15))

	var presses []func() float64
	for _, r := range rooms {
		presses = append(presses, r.press)
	}
	report("button", benchtest.Alternate(15, presses...))
}

// room is a node on a slow disk, with the app bench_room and a broker of its own.
type room struct {
	*node
	device *mqtt.Client
	events atomic.Int64 // the readings that the node has published
	lamp   chan float64 // the node's fsyncs so far, whenever a message for the lamp leaves
}

func startRoom(p *project) *room {
	broker := benchtest.Mosquitto(p.t, "set_tcp_nodelay true")
	proxy := mqtttest.NewProxy(p.t, strings.TrimPrefix(broker, "tcp://"))

	r := &room{lamp: make(chan float64, 1)}
	r.node = p.newNode("serve", "--broker", proxy.URL(), "--app", p.program("bench_room"))
	r.prepare = benchtest.OnSlowDisk
	r.start()

	// The proxy sees a message before the broker does, so the count cannot include the commit of its acknowledgement.
	proxy.OnPacket(func(packet mqtttest.Packet, up bool) mqtttest.Action {
		if up && packet.Topic() == "room/lamp" {
			r.lamp <- benchtest.Fsyncs(p.t, r.cmd)
		} else if up && strings.Contains(string(packet.Raw), "celsius") {
			r.events.Add(1)
		}
		return mqtttest.Pass
	})

	var err error
	r.device, err = mqtt.Dial(p.t.Context(), mqtt.Options{Broker: broker, ClientID: "device"})
	must(p.t, err)
	p.t.Cleanup(r.device.Close)
	return r
}

// fsyncsPerReading sends each room a reading every 2 s. The rooms take turns within that period.
func fsyncsPerReading(rooms []*room, readings int) (results [][]float64) {
	var before []float64
	for _, r := range rooms {
		before = append(before, benchtest.Fsyncs(r.t, r.cmd))
	}

	tick := time.NewTicker(2 * time.Second / time.Duration(len(rooms)))
	defer tick.Stop()
	for range readings {
		for _, r := range rooms {
			r.device.Publish("room/sensor", false, []byte("21.5"))
			<-tick.C
		}
	}

	for i, r := range rooms {
		testkit.Eventually(r.t, "an event for each reading", func() bool { return r.events.CompareAndSwap(int64(readings), 0) })
		results = append(results, []float64{(benchtest.Fsyncs(r.t, r.cmd) - before[i]) / float64(readings)})
	}
	return results
}

// press returns the fsyncs from a press of the button until the lamp's message leaves the node.
func (r *room) press() float64 {
	<-time.After(53 * time.Millisecond)
	before := benchtest.Fsyncs(r.t, r.cmd)
	r.device.Publish("room/button", false, []byte("1"))
	return testkit.Receive(r.t, "the lamp's message", r.lamp) - before
}
