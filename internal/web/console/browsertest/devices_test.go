//go:build browser

package browsertest

import (
	"context"
	"encoding/json"
	"fmt"
	"testing"

	"postrider/agent"
	"postrider/internal/setup"
	"postrider/internal/trait"
	"postrider/node"
)

// valves stands for the agent of app.devices. An input of the type "state" sets its state, and it knows an operator's lock.
type valves struct{}

func (valves) Traits() trait.Set {
	runs := []string{"valve-1", "valve-2", markup("device")}
	return trait.Set{Devices: &setup.Devices{Runs: runs, Rest: json.RawMessage(quoted("rest")), Hosted: true}}
}

func (valves) Step(_ context.Context, s agent.Step) (agent.Effects, error) {
	effects := agent.Effects{State: []byte("{}"), Cancellable: true}
	switch s.Input.Type {
	case "state":
		effects.State = s.Input.Data
	case "hold":
		effects.State = fmt.Appendf(nil, `{"holds":[%s]}`, hold(`"an operator"`, quoted("rest"), true))
	}
	return effects, nil
}

func withDevices(o *node.Options) { o.Agents["valve"] = valves{} }

func hold(holder, value string, lock bool) string {
	return fmt.Sprintf(`{"holder":%s,"value":%s,"lock":%t,"until":"2100-01-01T00:00:00Z"}`, holder, value, lock)
}

func (n *testNode) setDevice(run, state string) string {
	n.t.Helper()
	return n.submit(node.Input{Agent: "valve", Run: run, Type: "state", Data: []byte(state)}).Run
}

var deviceFields = []string{"wanted", "reported", "holder", "held", "by-hand", "rest"}

// setMarkupInDevices gives a device markup in all of deviceFields, and returns its run.
func (n *testNode) setMarkupInDevices() string {
	n.t.Helper()
	n.setDevice("valve-1", `{"wanted":0,"reported":false}`)
	return n.setDevice(markup("device"), fmt.Sprintf(
		`{"wanted":%s,"reported":%s,"holds":[%s,%s],"by_hand":%s,"cut_off":true,"unconfirmed":true}`,
		quoted("wanted"), quoted("reported"), hold(quoted("holder"), quoted("held"), false),
		hold(`"an operator"`, quoted("rest"), true), hold(`"by hand"`, quoted("by-hand"), false)))
}

func TestDeviceIsLockedAndUnlocked(t *testing.T) {
	t.Parallel()
	n := startNode(t, withDevices)
	n.setDevice("valve-2", "{}")
	b := newTab(t, n.origin)
	b.open("/devices?q=valve-2")

	n.setDevice("valve-2", `{"holds":[`+hold(`"soak-1"`, `"OPEN"`, false)+`]}`)
	b.see(wholePage, "OPEN held by soak-1")
	b.click("End the holds…")
	b.follow("End the holds")
	b.wantConfirmation("The holds end in the device's next step.")
	b.seeNo(wholePage, "held by")

	b.click("Lock at rest…")
	b.fill("Duration", "30")
	b.click("Lock at rest")
	b.see(alerts, "a number without a unit")
	b.wantAccessible("lock with an error")
	b.fill("Duration", "30m")
	b.follow("Lock at rest")
	b.see(wholePage, "locked by an operator")

	b.click("Unlock…")
	b.see(wholePage, "This ends the lock of an operator")
	b.wantAccessible("unlock")
	b.follow("Unlock")
	b.wantConfirmation("The lock ends in the device's next step.")
	b.seeNo(wholePage, "locked by")
}
