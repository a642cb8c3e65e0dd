//go:build faults && linux

package compat

import (
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/test/benchtest"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/released"
	"postrider/internal/test/testkit"
)

const (
	// slowFsync is the delay that strace adds to each fsync of a node with a slow disk.
	slowFsync = 10 * time.Millisecond

	sensorRun = "weather"
)

// station serves the benchmarks of --pure and --batch. It is Mosquitto, a sensor with varying readings, a node whose Python
// agent emits each reading as an event of one run, and a fold.
type station struct {
	binary
	options    stationOptions
	broker     string
	node, fold *process
	folded     released.Database
	device     *mqtt.Client
	sensor     sensor
	sent       []string
	uplink     *meter // nil unless the node is metered
}

type stationOptions struct {
	flags    string // further flags of the node
	watchdog bool   // re-arm a timer in every step
	slowDisk bool   // delay the node's fsyncs
	metered  bool   // connect the node through a proxy that counts bytes
}

// startStation returns when the fold has stored the event of a first reading.
func startStation(b *testing.B, bin binary, o stationOptions) *station {
	b.Helper()
	s := &station{binary: bin, options: o, sensor: newSensor()}
	s.broker = benchtest.Mosquitto(b, "max_queued_messages 0", "max_inflight_messages 1024", "set_tcp_nodelay true")
	if o.metered {
		s.uplink = newMeter(b, s.broker)
	}

	s.fold = bin.start("fold --broker " + s.broker)
	s.fold.awaitHealthy()
	s.folded = bin.open(foldDB)
	b.Cleanup(func() { s.folded.Close() })

	s.node = s.start(s.serve())
	s.node.awaitHealthy()

	s.device = dialDevice(b, s.broker)
	s.send(1)
	s.awaitEvents()
	return s
}

// agentFlag returns the flag for an agent that is a script in testdata/agents.
func agentFlag(bin binary, name, script string) string {
	dir, err := filepath.Abs(repoRoot + "/testdata/agents")
	must(bin.t, err)

	// A command line is split at spaces, so the script and its arguments need a file.
	wrapper := fmt.Appendf(nil, "#!/bin/sh\nexec python3 '%s'/%s\n", dir, script)
	must(bin.t, os.WriteFile(filepath.Join(bin.dir, name+".sh"), wrapper, 0o700))
	return fmt.Sprintf(" --agent %s=exec:./%[1]s.sh", name)
}

func (s *station) sensorFlag() string {
	if s.options.watchdog {
		return agentFlag(s.binary, "sensor", "sensor.py watchdog")
	}
	return agentFlag(s.binary, "sensor", "sensor.py")
}

// serve returns the node's command line.
func (s *station) serve() string {
	broker := s.broker
	if s.uplink != nil {
		broker = s.uplink.URL()
	}
	return "serve --node edge-1 --subscribe sensors/+=sensor/{1} --broker " + broker + s.sensorFlag() + " " + s.options.flags
}

// start starts a node on the station's disk.
func (s *station) start(line string) *process {
	if !s.options.slowDisk {
		return s.binary.start(line)
	}

	// With -D, the started process is the node itself, so signals reach it, and strace ends with it.
	strace := binary{s.t, "strace", s.dir}
	return strace.start(fmt.Sprintf("-D -o fsyncs -f --seccomp-bpf -e trace=fsync,fdatasync -e inject=fsync,fdatasync:delay_exit=%d %s %s",
		slowFsync.Microseconds(), s.path, line))
}

// expectSlowDisk checks that strace has delayed fsyncs, and that the node's commits have waited for them.
func (s *station) expectSlowDisk() {
	s.t.Helper()
	_, metrics := s.node.request("GET /metrics", "")
	mean := s.node.numberAfter("\npostrider_commit_duration_seconds_sum ", metrics) /
		s.node.numberAfter("\npostrider_commit_duration_seconds_count ", metrics)

	delayed := strings.Count(readFile(s.t, filepath.Join(s.dir, "fsyncs")), "(DELAYED)")
	if delayed == 0 || mean < slowFsync.Seconds() {
		s.t.Fatalf("the disk is not slow: %d fsyncs were delayed, and the mean commit took %.4f s", delayed, mean)
	}
}

// send publishes readings at QoS 1, and returns when the broker has acknowledged them.
func (s *station) send(readings int) {
	s.t.Helper()
	publishMany(s.t, readings, func() mqtt.Delivery { return s.device.Publish("sensors/"+sensorRun, false, []byte(s.read())) })
}

// read returns the sensor's next reading, and expects it in the fold.
func (s *station) read() string {
	s.sent = append(s.sent, s.sensor.read())
	return s.sent[len(s.sent)-1]
}

// awaitStored waits until the node has stored every reading as an input.
func (s *station) awaitStored() {
	s.t.Helper()
	s.awaitSQL(fmt.Sprintf(`SELECT count(*) = %d FROM inbox WHERE agent = 'sensor' AND type = 'mqtt.message'`, len(s.sent)))
}

// steps returns the number of readings that the sensor's run has consumed.
func (s *station) steps() (n int) {
	s.t.Helper()
	db := s.open(nodeDB)
	defer db.Close()
	must(s.t, db.QueryRow(`SELECT head_step FROM run JOIN branch ON branch.id = live WHERE name = ?`, sensorRun).Scan(&n))
	return n
}

// foldedSteps returns the last step whose reading the fold has stored, and the time at which it did.
func (s *station) foldedSteps() (step int, at time.Time) {
	s.t.Helper()
	var us int64
	must(s.t, s.folded.QueryRow(`SELECT coalesce(max(step), 0), coalesce(max(arrived_us), 0)
		FROM (SELECT step, arrived_us FROM record WHERE type = 'reading' ORDER BY id DESC LIMIT 1)`).Scan(&step, &us))
	return step, time.UnixMicro(us)
}

// awaitEvents returns the time at which the fold stored the last reading. It checks that the fold has each reading exactly
// once, unchanged and in order.
func (s *station) awaitEvents() (stored time.Time) {
	s.t.Helper()
	// The deadline is renewed after any progress, so a slow link does not miss it.
	for step := 0; step < len(s.sent); {
		before := step
		testkit.EventuallyEvery(s.t, 50*time.Millisecond, fmt.Sprintf("more than %d of %d readings", before, len(s.sent)), func() bool {
			step, stored = s.foldedSteps()
			return step > before
		})
	}

	got := s.folded.Column(`SELECT CAST(data AS TEXT) FROM record WHERE type = 'reading' ORDER BY lsn`)
	if !slices.Equal(got, s.sent) {
		s.t.Fatalf("the fold's %d readings differ from the %d that were sent", len(got), len(s.sent))
	}
	return stored
}

// sensor produces the same sequence of readings in every run. Each value is a random walk plus measurement noise.
type sensor struct {
	random                 *rand.Rand
	celsius, humidity, hpa float64
}

func newSensor() sensor { return sensor{rand.New(rand.NewPCG(1, 2)), 21.5, 48, 1013} }

// read returns a reading of 41 bytes, such as {"celsius":21.53,"rh":48.2,"hpa":1013.25}.
func (s *sensor) read() string {
	next := func(value *float64, mean, drift, scale float64) float64 {
		*value += drift*s.random.NormFloat64() + (mean-*value)/1000
		digits := math.Round((*value + 2*drift*s.random.NormFloat64()) * scale)
		if math.Mod(digits, 10) == 0 {
			digits++ // Python would drop a trailing zero
		}
		return digits / scale
	}
	return fmt.Sprintf(`{"celsius":%g,"rh":%g,"hpa":%g}`,
		next(&s.celsius, 21.5, 0.05, 100), next(&s.humidity, 48, 0.2, 10), next(&s.hpa, 1013, 0.05, 100))
}

// meter is a proxy that counts the MQTT bytes between a node and its broker, in both directions.
type meter struct {
	*mqtttest.Proxy
	mu    sync.Mutex
	kinds map[string]int // bytes by direction, and topic or packet type
}

func newMeter(b *testing.B, broker string) *meter {
	m := &meter{Proxy: mqtttest.NewProxy(b, strings.TrimPrefix(broker, "tcp://")), kinds: map[string]int{}}
	m.OnPacket(func(p mqtttest.Packet, up bool) mqtttest.Action {
		kind := p.Topic()
		if kind == "" {
			kind = fmt.Sprint("packets of type ", p.Type)
		}
		if up {
			kind = "sent " + kind
		} else {
			kind = "received " + kind
		}

		m.mu.Lock()
		defer m.mu.Unlock()
		m.kinds[kind] += len(p.Raw)
		return mqtttest.Pass
	})
	return m
}

// take returns the bytes since its last call, in total and by kind.
func (m *meter) take() (total float64, kinds map[string]int) {
	m.mu.Lock()
	defer m.mu.Unlock()

	kinds, m.kinds = m.kinds, map[string]int{}
	for _, n := range kinds {
		total += float64(n)
	}
	return total, kinds
}
