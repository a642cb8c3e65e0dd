//go:build faults

package e2e

import (
	"fmt"
	"math/rand/v2"
	"path"
	"strconv"
	"strings"
	"testing"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/test/testkit"
)

// gatewaySensor sends numbered reports. Its name is its source in the log, and the type of the event that the app emits for
// a report. With a slash for the dot, it is the topic.
type gatewaySensor struct {
	name   string
	period int    // the mean number of ticks between reports
	plain  string // the format of a plain message, which may count twice; if empty, reports are CloudEvents
	latest bool   // the node may skip reports
}

var gatewaySensors = []gatewaySensor{
	{name: "lawn.dry", period: 8},
	{name: "lawn.flow", period: 4, plain: `{"number":%d,"flow":1.5}`},
	{name: "orchard.dry", period: 5},
	{name: "pond.low", period: 5},
	{name: "door.opened", period: 10},
	{name: "door.code", period: 15},
	{name: "cellar.leak", period: 8},
	{name: "tank.level", period: 2, plain: "%d", latest: true},
}

func (s gatewaySensor) topic() string { return strings.ReplaceAll(s.name, ".", "/") }

func (s gatewaySensor) payload(number int) string {
	if s.plain != "" {
		return fmt.Sprintf(s.plain, number)
	}
	return fmt.Sprintf(`{"specversion":"1.0","source":"sensor","type":%q,"id":"%d","data":%[2]d}`, s.name, number)
}

// No handler can process these. The first two fail after the flow handler has emitted an event, which must be discarded.
var oddPayloads = []string{
	`{"number":-1,"flow":null}`, `{"number":-2}`, `[]`, `null`, `unavailable`, `{"number":`, "\xff\x00\xfe", ``,
	`{"specversion":"1.0","source":"sensor","type":"unknown","id":"odd"}`,
}

// heaterSettings are sent only before the faults, so a broker that loses them depends on the app's connect handler.
var heaterSettings = map[string]int{"heater-1": 7, "heater-2": 12}

// mqttDevices simulates everything at the device broker: the sensors, and the devices that take "ACTION NUMBER" on
// devices/NAME. They use QoS 1 and a persistent session.
type mqttDevices struct {
	t      *testing.T
	log    *observationLog
	broker string
	random *rand.Rand

	silent     bool // the sensors send nothing
	odd        bool // the sensors also send odd payloads
	dripAway   bool // the drip valve, which confirms its commands, is offline
	reports    int
	oddReports int

	out   *mqtt.Client // nil while disconnected
	in    *mqtt.Subscriber
	shown map[string]string // each device's last message since the broker lost its state
}

func (d *mqttDevices) connect() {
	var err error
	subscription := mqtt.Subscription{Filters: []string{"devices/+"}, Resume: true}
	if d.in, err = mqtt.Subscribe(d.t.Context(), clientOptions(d.broker, "devices"), subscription); err != nil {
		d.t.Fatal(err)
	}
	if d.out, err = mqtt.Dial(d.t.Context(), clientOptions(d.broker, "sensors")); err != nil {
		d.in.Close()
		d.t.Fatal(err)
	}

	if !d.in.SessionPresent() {
		d.log.add(brokerSource, "has no state", 0)
		d.shown = map[string]string{}
	}
}

func (d *mqttDevices) disconnect() {
	if d.out != nil {
		d.out.Close()
		d.in.Close()
		d.out, d.in = nil, nil
	}
}

func (d *mqttDevices) publish(topic, payload string) {
	delivery := d.out.Publish(topic, false, []byte(payload))
	if testkit.Receive(d.t, "the PUBACK", delivery.Done()); delivery.Error() != nil {
		d.t.Fatalf("publish to %s: %v", topic, delivery.Error())
	}
}

// report sends the reports of one tick.
func (d *mqttDevices) report() {
	if d.out == nil || d.silent {
		return
	}

	for _, sensor := range gatewaySensors {
		if d.random.IntN(sensor.period) == 0 {
			d.reports++
			d.log.add(sensor.name, "report", d.reports)
			d.publish(sensor.topic(), sensor.payload(d.reports))
		}
	}

	if d.odd {
		payload := oddPayloads[d.oddReports%len(oddPayloads)]
		d.oddReports++
		d.log.add("odd", strconv.Quote(payload), 0)
		for _, sensor := range gatewaySensors {
			d.publish(sensor.topic(), payload)
		}
	}
}

// receive logs the messages that arrive within the duration.
func (d *mqttDevices) receive(duration time.Duration) {
	var messages <-chan mqtt.Message
	var lost <-chan struct{}
	if d.in != nil {
		messages, lost = d.in.C(), d.in.Lost()
	}

	for over := time.After(duration); ; {
		select {
		case m := <-messages:
			action, argument, _ := strings.Cut(string(m.Payload), " ")
			number, _ := strconv.Atoi(argument) // a status has none
			if m.Topic == "devices/drip" && d.dripAway {
				action = "missed " + action
			} else if m.Topic == "devices/drip" {
				d.publish("drip/state", action)
			}

			d.log.add(path.Base(m.Topic), action, number)
			d.shown[path.Base(m.Topic)] = string(m.Payload)
			m.Ack()
		case <-lost:
			d.t.Fatalf("the devices lost their connection: %v", d.in.Err())
		case <-over:
			return
		}
	}
}

// turnDials sends the settings that the heaters do not have yet, and returns an error if there are any.
func (d *mqttDevices) turnDials() (err error) {
	for heater, celsius := range heaterSettings {
		if d.shown[heater] == "" {
			d.publish("dial/"+heater, strconv.Itoa(celsius))
			err = fmt.Errorf("%s has no setting", heater)
		}
	}
	return err
}

// retained returns the messages that a new device would get, by device.
func (d *mqttDevices) retained() map[string]string {
	options := clientOptions(d.broker, fmt.Sprint("newcomer-", d.log.now().Nanoseconds()))
	newcomer, err := mqtt.Subscribe(d.t.Context(), options, mqtt.Subscription{Filters: []string{"devices/+", "end"}})
	if err != nil {
		d.t.Fatal(err)
	}
	defer newcomer.Close()

	d.publish("end", "") // Mosquitto delivers it after the retained messages
	found := map[string]string{}
	for {
		m := testkit.Receive(d.t, "the retained messages", newcomer.C())
		m.Ack()
		if m.Topic == "end" {
			return found
		}
		if m.Retained {
			found[path.Base(m.Topic)] = string(m.Payload)
		}
	}
}
