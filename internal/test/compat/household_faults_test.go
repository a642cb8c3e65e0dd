//go:build faults && linux

package compat

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/test/benchtest"
	"postrider/internal/test/released"
	"postrider/internal/test/testkit"
)

var reportPause = flag.Duration("report-pause", 5*time.Millisecond,
	"the pause after each measured report of BenchmarkReportHousehold; 1s is real time")

// valveReport has 188 bytes when it is formatted.
const valveReport = `{"battery":87,"child_lock":"UNLOCK","linkquality":%3d,"local_temperature":%.1f,` +
	`"occupied_heating_setpoint":21,"position":35,"running_state":"heat","system_mode":"auto","window_open":false}`

// BenchmarkReportHousehold measures the bytes that examples/thermostat keeps and writes per input.
//
// Bytes kept are the growth of the pages in use over 800 reports, before the database reaches its budget. Bytes written
// cover 5,400 reports, during which the first 10,000 are deleted. If the commits per input are well above 1, the
// machine was too busy for inputs to share commits with their steps. With -report-pause 1s it runs in real time; the
// cost of periodic writes in the manual is from 50 sensors, before deletion starts.
//
// A commit changes about 22 pages of 1 KiB, in 15 tables and indexes and in SQLite's own bookkeeping. Rounding to
// blocks of 4 KiB adds 4 kB, and deletion about 2 kB. WAL checkpoints write the rest, a block for each scattered page.
// They cause most of the difference at 500 sensors, because each run has its own pages in the indexes of created and
// cancelled inputs.
func BenchmarkReportHousehold(b *testing.B) {
	small, large := reportHousehold(b, "50", 50, "200MB"), reportHousehold(b, "500", 500, "200MB")
	if small > 0 && large > 0 { // -bench may select only one
		b.Run("sensors", func(b *testing.B) { reportRatio(b, "kB/input", large/1e3, small/1e3) })
	}
	reportHousehold(b, "tight", 50, "32MB")
}

// inputCost is a mean per input. kept and written are bytes.
type inputCost struct{ kept, written, commits float64 }

func (c inputCost) reportWrites(b *testing.B) {
	b.ReportMetric(c.written/1e3, "kB/input")
	b.ReportMetric(c.commits, "commits")
}

// reportHousehold returns the bytes written per input while --max-disk deletes.
func reportHousehold(b *testing.B, name string, sensors int, budget string) float64 {
	var deleting inputCost
	b.Run(name, func(b *testing.B) {
		h := startHousehold(b, sensors, budget)
		growing := h.measure(800)
		b.Run("kept", func(b *testing.B) { b.ReportMetric(growing.kept, "bytes/input") })

		h.fastForward(10_000) // the history that is deleted during the measurement
		h.fillBudget()
		h.fastForward(2000)
		if deleting = h.measure(5400); deleting.kept > growing.kept/4 {
			b.Fatalf("the database still grows by %.0f bytes per input", deleting.kept)
		}
		b.Run("written", deleting.reportWrites)
	})
	return deleting.written
}

// household is the thermostat example on a gateway, with two Mosquittos, a fold, and valves that report in turn.
type household struct {
	b          *testing.B
	node, fold *process
	db         released.Database
	device     *mqtt.Client

	random  *rand.Rand
	order   []int // of the valves in a round
	changes []int // of each valve's temperature so far
	sent    int
}

func startHousehold(b *testing.B, sensors int, budget string) *household {
	bin := current(b, b.TempDir())
	bin.write("thermostat.py", readFile(b, repoRoot+"/examples/thermostat/thermostat.py"))
	bin.run("sdk .")
	devices, fleet := benchtest.Mosquitto(b, "set_tcp_nodelay true"), benchtest.Mosquitto(b, "set_tcp_nodelay true")

	h := &household{b: b, random: rand.New(rand.NewPCG(1, 1)), changes: make([]int, sensors)}
	h.fold = bin.start("fold --broker " + fleet)
	h.node = bin.start("serve --node home --max-disk "+budget+" --device-broker "+devices+" --broker "+fleet,
		"--app", "python3 thermostat.py")
	h.node.awaitHealthy()
	h.db = bin.open(nodeDB)
	b.Cleanup(func() { h.db.Close() })
	h.device = dialDevice(b, devices)

	// The valves join in another order than they report in, so that consecutive runs do not share pages.
	for range 2 {
		h.order = h.random.Perm(sensors)
		h.fastForward(2 * sensors)
	}
	return h
}

// report sends the next valve's report, and tells whether its temperature has changed.
func (h *household) report() (changed bool) {
	valve := h.order[h.sent%len(h.order)]
	if changed = h.random.IntN(10) == 0; changed { // which causes an event
		h.changes[valve]++
	}
	h.sent++

	payload := fmt.Appendf(nil, valveReport, 100+h.random.IntN(100), 18+float64(h.changes[valve]%40)/10)
	publishMany(h.b, 1, func() mqtt.Delivery {
		return h.device.Publish(fmt.Sprint("zigbee2mqtt/Room", valve), false, payload)
	})
	return changed
}

// fastForward sends reports so quickly that they share commits.
func (h *household) fastForward(reports int) {
	for left := reports - 1; left >= 0; left-- {
		if h.report(); left%50 == 0 {
			h.awaitSteps()
		}
	}
}

// fillBudget sends large reports of another device until the node begins to delete.
func (h *household) fillBudget() {
	payload := fmt.Appendf(nil, `{"image":"%100000s"}`, "")
	for deleting := false; !deleting; {
		publishMany(h.b, 1, func() mqtt.Delivery { return h.device.Publish("zigbee2mqtt/Camera", false, payload) })
		h.sent++
		h.awaitSteps()
		must(h.b, h.db.QueryRow(`SELECT (page_count - freelist_count) * page_size >= CAST(report AS TEXT) ->> 'capacity'
				OR EXISTS (SELECT 1 FROM run WHERE oldest > 0)
			FROM setup, pragma_page_count, pragma_freelist_count, pragma_page_size
			WHERE process = 'budget'`).Scan(&deleting))
	}
}

// measure sends reports one at a time, so that they share no commit.
func (h *household) measure(reports int) inputCost {
	const ackDelay = 120 * time.Millisecond // until an event's acknowledgement is ready to join the next commit

	before := h.totals()
	for range reports {
		pause := *reportPause
		if h.report() {
			pause = max(pause, ackDelay)
		}
		h.awaitSteps()
		<-time.After(pause)
	}

	after, n := h.totals(), float64(reports)
	if after.written == before.written {
		h.b.Fatal("the kernel counted no writes; the temporary directory must be on a disk")
	}
	return inputCost{
		kept:    (after.kept - before.kept) / n,
		written: (after.written - before.written) / n,
		commits: (after.commits - before.commits) / n,
	}
}

func (h *household) totals() inputCost {
	c := inputCost{written: h.node.written(), commits: h.node.commits()}
	must(h.b, h.db.QueryRow(`SELECT (page_count - freelist_count) * page_size
		FROM pragma_page_count, pragma_freelist_count, pragma_page_size`).Scan(&c.kept))
	return c
}

func (h *household) awaitSteps() {
	testkit.EventuallyEvery(h.b, 3*time.Millisecond, "the node to process every report", func() (done bool) {
		must(h.b, h.db.QueryRow(`SELECT (SELECT sum(messages - dead) FROM rule_count) = ?
			AND NOT EXISTS (SELECT 1 FROM run WHERE status IN ('ready', 'running'))`, h.sent).Scan(&done))
		return done
	})
}
