//go:build faults

package e2e

import (
	"database/sql"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"postrider/internal/test/testkit"
)

func TestThermostatExampleCommands(t *testing.T) {
	t.Parallel()
	followPage(t, "examples/thermostat/README.md")
}

func TestOrderExampleCommands(t *testing.T) {
	t.Parallel()
	followPage(t, "examples/order/README.md")
}

// The example's watchdog fires after each silence, and its real schedule sets the valve after downtime.
func TestThermostatExampleControlsAValve(t *testing.T) {
	t.Parallel()
	_, url := mosquitto(t)
	const valve = "zigbee2mqtt/Küche"
	node := newFleet(t, &contractBroker{url: url}).member([]string{"serve", "--node", "home",
		"--app", "SILENCE=100ms exec python3 ../../../examples/thermostat/thermostat.py"})
	host, port, _ := net.SplitHostPort(strings.TrimPrefix(url, "tcp://"))
	device := spawn(t, "stdbuf", "-oL", "mosquitto_sub", "-d", "-h", host, "-p", port, "-q", "1", "-t", valve+"/set")
	testkit.Eventually(t, "the valve subscribes", func() bool { return device.stdout.Count("Subscribed") > 0 })
	node.start()
	db := openDatabase(t, node.db)
	awaitCount := func(query string, want int) {
		t.Helper()
		node.await(query, func() error {
			var got int
			if err := db.QueryRow(query).Scan(&got); err != nil || got == want {
				return err
			}
			return fmt.Errorf("got %d, want %d", got, want)
		})
	}
	awaitCount("SELECT count(*) FROM subscription WHERE granted AND filter = 'zigbee2mqtt/+'", 1)
	node.publish("zigbee2mqtt/Door", `{"contact": true}`)
	for silences := 1; silences <= 3; silences++ {
		node.publish(valve, `{"local_temperature": 19.5}`)
		awaitCount("SELECT count(*) FROM outbox WHERE type = 'valve.silent'", silences)
	}
	awaitCount("SELECT count(*) FROM outbox WHERE type = 'valve.recovered'", 2)

	awaitCount("SELECT count(*) FROM schedule", 2)
	node.stop()
	if _, err := db.Exec("UPDATE schedule SET last_us = last_us - ?", (72 * time.Hour).Microseconds()); err != nil { // three days of downtime
		t.Fatal(err)
	}
	node.start()
	for _, setpoint := range []string{"17", "21"} {
		testkit.Eventually(t, "the valve is set to "+setpoint, func() bool {
			return device.stdout.Count(`{"occupied_heating_setpoint":`+setpoint+`}`) > 0
		})
	}
	awaitCount("SELECT count(*) FROM inbox WHERE consumed_step IS NOT NULL AND json_extract(CAST(data AS TEXT), '$.missed') > 0", 2)
	awaitCount("SELECT count(*) FROM run WHERE status = 'paused' OR attempts > 0", 0)
}

// Across kills, each tick of a schedule is either one input or counted as missed by the next input.
func TestScheduleCountsEachTickOnceAcrossKills(t *testing.T) {
	t.Parallel()
	const interval = 100 * time.Millisecond
	node := newFleet(t, nil).node("n1", "--no-relay", "--schedule", "@every 100ms=counter/r", "--max-attempts", "1000")
	node.launch()
	awaitReady(t, node.http)
	db := openDatabase(t, node.db)
	stored := func() (n int) {
		if err := db.QueryRow("SELECT count(*) FROM inbox").Scan(&n); err != nil {
			t.Fatal(err)
		}
		return n
	}
	random := rand.New(rand.NewPCG(1, 2))
	for range 20 {
		want := stored() + 1 + random.IntN(2)
		testkit.Eventually(t, "the schedule ticks", func() bool { return stored() >= want })
		<-time.After(time.Duration(random.Int64N(int64(interval)))) // varies the moment of the kill; nothing depends on its length
		node.proc.stop(syscall.SIGKILL)
		node.launch()
	}
	node.proc.stop(syscall.SIGKILL)
	var list string
	if err := db.QueryRow("SELECT json_group_array(json_set(CAST(data AS TEXT), '$.ms', CAST(substr(input_id, 15) AS INTEGER)) ORDER BY id) FROM inbox").Scan(&list); err != nil {
		t.Fatal(err)
	}
	var ticks []struct{ MS, Missed int64 } // MS is the tick's steady time, from its ID
	if err := json.Unmarshal([]byte(list), &ticks); err != nil || len(ticks) < 20 {
		t.Fatalf("%v: %s", err, list)
	}
	for i, tick := range ticks[1:] {
		if gap := tick.MS - ticks[i].MS; gap != (tick.Missed+1)*interval.Milliseconds() {
			t.Errorf("tick %d reports %d missed, but follows the previous one by %d ms", i+2, tick.Missed, gap)
		}
	}
}

// openDatabase opens a node's database for the rest of the test.
func openDatabase(t testing.TB, path string) *sql.DB {
	t.Helper()
	db, err := sql.Open("sqlite", "file:"+path+"?_pragma=busy_timeout(60000)")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	return db
}
