package node

import (
	"path/filepath"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor"
	"postrider/internal/device"
	"postrider/internal/sqlite"
)

// The backup is made during an outage, so it has an unsent command to open that has not expired.
func TestRestoreSendsNoCommandOfAHold(t *testing.T) {
	for name, c := range map[string]struct{ deviceBroker, inPlace, undeclared bool }{
		"uplink":                     {},
		"device broker":              {deviceBroker: true},
		"in place":                   {inPlace: true},
		"in place, device broker":    {inPlace: true, deviceBroker: true},
		"backup without the devices": {undeclared: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			path, backup, valves := newPath(t), filepath.Join(t.TempDir(), "backup"), newSite(t)
			o := echoOptions(t)
			o.Agents = map[string]agent.Agent{"valve": device.NewAgent(&device.Group{
				Name: "valve", Devices: []string{"1"}, Rest: "CLOSE", Retry: time.Hour,
				Command: "valves/{}/set", Report: "valves/{}",
			})}
			o.Broker = valves.broker()
			if c.deviceBroker {
				o.DeviceBroker = valves.broker()
				o.Broker = startBroker(t)
			}

			valves.down()
			n := open(t, path, o)
			start(t, n.Run)
			hold := Input{Agent: "valve", Run: "valve-1", Type: "hold", Data: []byte(`{"value":"OPEN","duration":"1h"}`)}
			must(t, wait(t, n, send(t, n, hold)))
			must(t, n.Close())
			if c.undeclared {
				must(t, open(t, path, echoOptions(t)).Close())
			}

			if c.inPlace {
				backup = path
			} else {
				_, err := sqlite.Backup(t.Context(), path, backup, nil)
				must(t, err)
			}
			_, err := sqlite.Restore(t.Context(), backup, path, executor.RenewRestored, sqlite.RestoreOptions{})
			must(t, err)

			valves.Refuse(false)
			start(t, open(t, path, o).Run)
			valves.expect("valves/1/set", "CLOSE")
		})
	}
}
