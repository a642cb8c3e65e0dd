package executor

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/executor/internal/calls"
	"postrider/executor/query"
	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
	"postrider/internal/test/testsize"
	"postrider/outbox"
)

// room is scripted, except that it only counts the results of its calls.
func room(ctx context.Context, s agent.Step) (agent.Effects, error) {
	if s.Input != nil && s.Input.Type == agent.TypeCallResult {
		s.Input = nil
	}
	e, err := scripted(ctx, s)
	e.Cancellable = true
	return e, err
}

// idleRunner has every tool, and performs no call.
type idleRunner struct{}

func (idleRunner) Lookup(string) (exists, needsApproval bool) { return true, false }
func (idleRunner) Wake()                                      {}

// openGateway opens the node with the agent room.
func (n *node) openGateway(t *testing.T) *node {
	t.Helper()
	o := noBackoff
	o.Calls = idleRunner{}
	n.open(t, singleAgent(room), o)
	return n
}

func (n *node) finishCalls() {
	n.Write(func(ctx context.Context, tx *sqlite.Tx) error {
		return calls.EachUnfinished(ctx, tx, func(c *calls.Call) error { return c.Finish(ctx, tx, agent.CallOK, []byte("1"), "") })
	})
}

const (
	gatewayRooms = 10
	logCall      = `"calls": [{"tool": "log"}]`
	offTimer     = `"cancel": ["off"], "commands": [{"type": "t", "id": "off", "in": "1h", "data": {}}]`
)

// readingsOf gives each room a reading with an ID, and takes the steps.
func (n *node) readingsOf(round int, effects string) {
	var batch []ingress.Inbound
	for r := range gatewayRooms {
		id := fmt.Sprintf("%016x", rand.New(rand.NewPCG(uint64(round), uint64(r))).Uint64())
		data := fmt.Sprintf(`{"events": [{"type": "e", "data": "%0200d"}], %s}`, round, effects)
		batch = append(batch, mqttInput("a", fmt.Sprint("r", r), id, data))
	}
	n.Deliver(batch...)
}

// gatewaySnapshot returns the database of a gateway with a device broker, whose uplink has failed halfway. Each room has
// a timer, an unfinished call, a pending device message, and a due input that causes another call.
func gatewaySnapshot(t *testing.T, rounds int) snapshot {
	n := emptyDatabase.clone(t).openGateway(t)
	box := outbox.New(n.store, "n1")
	n.Must(box.Route(t.Context(), outbox.Routing{DeviceBroker: true}))

	message := `"messages": [{"topic": "lamp", "text": "on"}]`
	for round := range rounds {
		n.readingsOf(round, []string{message, offTimer, message, logCall}[round%4])
		if round%20 == 19 {
			n.settle()
			n.finishCalls()
			n.shipQueue(box.DeviceQueue())
		}
		if round%20 == 19 && round < rounds/2 {
			n.shipQueue(box)
		}
	}
	n.readingsOf(rounds, message+", "+logCall)
	n.settle()
	n.readingsOf(rounds+1, logCall)

	s, err := closeAndSnapshot(n.store)
	testkit.Must(t, err)
	return s
}

// shipQueue acknowledges all records of a queue, and returns the number of messages that its broker got, by run.
func (n *node) shipQueue(box *outbox.Outbox) map[string]int {
	n.T.Helper()
	ctx, messages := context.Background(), map[string]int{}
	fence, err := box.Lease(ctx, "test")
	testkit.Must(n.T, err)

	for {
		items, err := box.Drain(ctx, "", new(outbox.Cursor), 1000)
		if testkit.Must(n.T, err); len(items) == 0 {
			return messages
		}

		last := map[int64]outbox.Shipped{}
		for _, it := range items {
			last[it.Branch] = outbox.Shipped{Branch: it.Branch, LSN: it.LSN, Bytes: it.Bytes, Recorded: it.Recorded}
			if it.Topic != "" && !it.Withheld {
				messages[it.Key.Run]++
			}
		}
		testkit.Must(n.T, box.Ack(ctx, fence, slices.Collect(maps.Values(last))))
	}
}

// standing describes the state and the pending work of a room.
func (n *node) standing(run string) string {
	d := n.Show(run)
	return fmt.Sprint(d.Status, d.Step, string(d.State),
		n.Column(`SELECT id || CAST(data AS TEXT) FROM inbox
			WHERE run_name = ? AND COALESCE(consumed_branch, cancelled_branch, ended_us) IS NULL`, run),
		n.Column("SELECT ulid || CAST(args AS TEXT) FROM call WHERE run = ? AND finished = 0", n.RunID(run)))
}

func TestSalvageOfRandomBlocks(t *testing.T) {
	t.Parallel()
	const block = 4096
	intact, trials := gatewaySnapshot(t, testsize.Full(80, 200)), testsize.Full(8, 100)

	n, want := intact.clone(t).openGateway(t), map[string]string{}
	for r := range gatewayRooms {
		want[fmt.Sprint("r", r)] = n.standing(fmt.Sprint("r", r))
	}

	random, salvaged := rand.New(rand.NewPCG(1, 1)), 0
	for range trials {
		offset := int(random.Float64()*float64(len(intact.database))) / block * block
		t.Run(fmt.Sprint(offset), func(t *testing.T) {
			damaged := snapshot{slices.Clone(intact.database), intact.epoch}
			clear(damaged.database[offset : offset+block])
			if checkSalvage(t, damaged.clone(t), want) {
				salvaged++
			}
		})
	}

	// About nine in ten are expected. The margin allows for few trials, and for changes in the file's layout.
	t.Logf("%d of %d blocks of %d bytes were salvaged", salvaged, trials, len(intact.database))
	if salvaged*100 < trials*testsize.Full(60, 80) {
		t.Errorf("only %d of %d blocks were salvaged", salvaged, trials)
	}
}

// checkSalvage reports whether the database could be salvaged. It then checks that the node carries on as want describes.
func checkSalvage(t *testing.T, n *node, want map[string]string) bool {
	to := filepath.Join(t.TempDir(), "salvaged.db")
	s, err := admin.Salvage(t.Context(), n.path, to, nil)
	if err != nil {
		if files, _ := os.ReadDir(filepath.Dir(to)); len(files) > 0 || !sqlite.IsDamage(err) && !errors.Is(err, sqlite.ErrForeign) {
			t.Errorf("the salvage has left %v, with the error %v", files, err)
		}
		t.Log(err)
		return false
	}

	named := map[string]bool{}
	for _, l := range s.Lost {
		named[l.Run] = named[l.Run] || l.What == "steps" || l.Unshipped > 0
	}
	for _, w := range s.LostWork {
		named[w.Run] = true
	}

	var clock testkit.Clock
	n.Must(sqlite.Restore(t.Context(), to, n.path, RenewRestored, sqlite.RestoreOptions{}))
	n.clocks = clock.Clocks()
	n.openGateway(t)
	for run := range want {
		if named[run] {
			continue
		}
		if got := n.standing(run); got != want[run] {
			t.Errorf("run %s is not named, but has\n%s\nwant\n%s", run, got, want[run])
		}
	}

	box := outbox.New(n.store, "n1")
	devices, uplink := n.shipQueue(box.DeviceQueue()), n.shipQueue(box)
	for run := range want {
		if uplink[run] > 0 || devices[run] > 1 || devices[run] == 0 && !named[run] {
			t.Errorf("run %s has sent %d messages to the devices, and %d to the uplink", run, devices[run], uplink[run])
		}
	}

	n.checkCarriesOn(t, &clock)
	return true
}

// checkCarriesOn operates a salvaged gateway, until retention has removed all its runs.
func (n *node) checkCarriesOn(t *testing.T, clock *testkit.Clock) {
	damaged, err := query.DamagedRuns(t.Context(), n.store)
	testkit.Must(t, err)
	for _, r := range damaged {
		n.RewindWith(admin.Rewinding{Run: r.Run, To: r.Readable, AllInputs: true})
	}
	n.settle()
	n.WantValue("SELECT count(*) FROM call WHERE finished = 0 AND status <> 'uncertain'", "0")

	n.replay("r0", room)
	n.RewindWith(admin.Rewinding{Run: "r1", To: 0, AllInputs: true, DryRun: true})
	n.finishCalls()
	n.readingsOf(-1, `"cancel": ["off"], "next": "done"`)
	n.settle()
	n.WantValue("SELECT count(*) FROM run WHERE status = 'done'", fmt.Sprint(gatewayRooms))

	box := outbox.New(n.store, "n1")
	n.shipQueue(box.DeviceQueue())
	n.shipQueue(box)
	n.Must(sqlite.Backup(t.Context(), n.path, n.path+".backup", nil))

	n.o.KeepFinished, n.o.KeepShipped, n.o.DedupWindow = time.Hour, time.Hour, time.Hour
	for range 3 {
		n.runRetention()
		clock.Advance(2 * time.Hour)
	}
	n.WantValue("SELECT count(*) FROM run WHERE name <> '~node'", "0")
	n.WantValue("SELECT (SELECT count(*) FROM call) + (SELECT count(*) FROM device_message)", "0")
}

// loseRows zeroes a page of the database, and salvages and restores it.
func (n *node) loseRows(t *testing.T, p testkit.Page) admin.Salvaged {
	t.Helper()
	testkit.Must(t, errors.Join(n.store.Close(), testkit.DamagePage(n.path, p)))
	return n.salvage(t)
}

func wantLostWork(t *testing.T, s admin.Salvaged, want string) {
	t.Helper()
	var got []string
	for _, w := range s.LostWork {
		got = append(got, fmt.Sprint(w.Run, " ", w.What, " ", w.Count))
	}
	if strings.Join(got, ", ") != want {
		t.Errorf("the lost work is %q, want %q", got, want)
	}
}
