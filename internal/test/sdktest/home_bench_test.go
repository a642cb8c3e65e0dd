//go:build sdk && linux

package sdktest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/retry"
	"postrider/internal/test/benchtest"
	"postrider/internal/test/bintest"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

const rooms = 6

// BenchmarkReportHome measures the peak memory of the home recipes. They run as one app, with each table of the example's
// settings once for each room.
//
// The memory is the PSS of the node and its descendants, from the start until three seconds after all lamps have been
// switched ten times.
func BenchmarkReportHome(b *testing.B) {
	if out, err := exec.Command(filepath.Join(repository, ".ci/install"), "python").CombinedOutput(); err != nil {
		b.Fatalf("install the recipes' libraries: %v\n%s", err, out)
	}

	peakOfHome(b) // compiles the modules

	var peaks []float64
	for range 5 {
		peaks = append(peaks, peakOfHome(b))
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(benchtest.Median(peaks), "MiB")
}

func peakOfHome(b *testing.B) (mib float64) {
	broker, interpreter := benchtest.Mosquitto(b), filepath.Join(repository, ".ci/python/venv/bin/python")
	n := newHome(b).newNode("serve", "--broker", "off", "--device-broker", broker, "--app", interpreter+" home.py")

	var sampling sync.WaitGroup
	defer sampling.Wait()
	defer n.stop(syscall.SIGTERM)
	n.launch()
	sampling.Go(func() {
		for retry.Sleep(b.Context(), 20*time.Millisecond) {
			select {
			case <-n.exited:
				return
			default:
				mib = max(mib, memoryMiB(b, "Pss", n.processes()))
			}
		}
	})
	testkit.Eventually(b, "the node subscribes", func() bool { return len(n.logLines("subscribed to inputs")) > 0 })

	switchLamps(b, broker)
	<-time.After(3 * time.Second) // for a process that is still importing
	n.stop(syscall.SIGTERM)
	sampling.Wait()
	return mib
}

// switchLamps plays the buttons and the lamps. Polling the node's API instead would be most of its load.
func switchLamps(b *testing.B, broker string) {
	devices, err := mqtt.Dial(b.Context(), mqtt.Options{Broker: broker, ClientID: "devices"})
	must(b, err)
	defer devices.Close()

	options := mqtt.Options{Broker: broker, ClientID: "lamps", ConnectTimeout: testkit.Timeout}
	commands, err := mqtt.Subscribe(b.Context(), options, mqtt.Subscription{Filters: []string{"zigbee2mqtt/Hall/+/set"}})
	must(b, err)
	defer commands.Close()

	for press := range 10 {
		want := []string{"ON", "OFF"}[press%2]
		for room := range rooms {
			devices.Publish(fmt.Sprint("zigbee2mqtt/Hall/Button", room), false, []byte(`{"action":"`+want+`"}`))
		}

		for switched := map[string]bool{}; len(switched) < rooms; {
			command := testkit.Receive(b, "a lamp's command", commands.C())
			command.Ack()
			devices.Publish(strings.TrimSuffix(command.Topic, "/set"), false, command.Payload)
			if strings.Contains(string(command.Payload), want) {
				switched[command.Topic] = true
			}
		}
	}
}

// newHome returns a project with the recipes, in whose settings each table and device has the number of its room.
func newHome(b *testing.B) *project {
	p := newProject(b, python)
	binary := bintest.Uncached(b, p.binary(b))
	p.binary = func(testing.TB) string { return binary }

	files, err := filepath.Glob(filepath.Join(repository, "examples/home/*.*"))
	must(b, err)
	for _, file := range files {
		if extension := filepath.Ext(file); extension != ".py" && extension != ".toml" {
			continue
		}
		text, err := os.ReadFile(file)
		must(b, err)
		p.write(filepath.Base(file), string(text))
	}

	_, port, _ := strings.Cut(mqtttest.Port(b), ":") // of a meter that is off
	example := strings.Replace(p.read("settings.toml"), "5020", port, 1)
	names := regexp.MustCompile(`(?m)^\[\w+\."?[\w ]+|^(sensor|button|lamp|valve|plug|device|switch|requests|id) = "[^"]+| Window`)

	var settings strings.Builder
	for room := range rooms {
		settings.WriteString(names.ReplaceAllString(example, fmt.Sprint("${0}", room)))
	}
	p.write("settings.toml", settings.String())
	return p
}
