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
	"postrider/internal/record"
	"postrider/internal/retry"
	"postrider/internal/test/benchtest"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

const rooms = 6

// BenchmarkReportHome compares the peak memory of the home recipes with that under --agent-procs 1. They run as one app,
// with each table of the example's settings once for each room.
//
// The memory is the PSS of the node and its descendants, from the start until three seconds after all lamps have been
// switched ten times.
func BenchmarkReportHome(b *testing.B) {
	if out, err := exec.Command(filepath.Join(repository, ".ci/install"), "python").CombinedOutput(); err != nil {
		b.Fatalf("install the recipes' libraries: %v\n%s", err, out)
	}

	peakOfHome(b) // compiles the modules
	benchtest.Compare(b, 5, "MiB",
		func() float64 { return peakOfHome(b) },
		func() float64 { return peakOfHome(b, "--agent-procs", "1") })
}

func peakOfHome(b *testing.B, flags ...string) (mib float64) {
	broker, interpreter := benchtest.Mosquitto(b), filepath.Join(repository, ".ci/python/venv/bin/python")
	n := newHome(b).newNode(append([]string{
		"serve", "--broker", "off", "--device-broker", broker, "--app", interpreter + " home.py",
	}, flags...)...)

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

	device, err := mqtt.Dial(b.Context(), mqtt.Options{Broker: broker, ClientID: "device"})
	must(b, err)
	defer device.Close()

	for press := range 10 {
		want := []string{"ON", "OFF"}[press%2]
		for room := range rooms {
			device.Publish(fmt.Sprint("zigbee2mqtt/Hall/Button", room), false, []byte(`{"action":"`+want+`"}`))
		}
		for room := range rooms {
			lamp := fmt.Sprint("lamp-Hall/Lamp", room)
			testkit.Eventually(b, lamp+" is "+want, func() bool {
				return len(list[run](n, "/runs?search="+record.RunName(lamp))) > 0 && n.state(lamp)["wanted"] == want
			})
		}
	}

	<-time.After(3 * time.Second) // for a process that is still importing
	n.stop(syscall.SIGTERM)
	sampling.Wait()
	return mib
}

// newHome returns a project with the recipes, in whose settings each table and device has the number of its room.
func newHome(b *testing.B) *project {
	p := newProject(b, python)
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
