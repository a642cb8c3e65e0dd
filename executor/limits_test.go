package executor

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

const mib = 1 << 20

// limitedNode returns a node on a simulated 1 GiB disk. left sets the number of free bytes.
func limitedNode(t *testing.T, l Limits) (n *node, left *atomic.Int64) {
	t.Helper()
	one := agent.Func(func(context.Context, agent.Step) (agent.Effects, error) {
		return agent.Effects{Events: []agent.Event{{Type: "done"}}}, nil
	})
	return nodeOnDisk(t, one, Options{Limits: l})
}

// nodeOnDisk is limitedNode for any agent and options.
func nodeOnDisk(t *testing.T, a agent.Func, o Options) (n *node, left *atomic.Int64) {
	t.Helper()
	left = &atomic.Int64{}
	left.Store(512 * mib)
	store := testkit.NewStore(t, sqlite.Options{Disk: func(string) (float64, float64, error) { return float64(left.Load()), 1024 * mib, nil }})
	n = withFixture(t, &node{path: store.Path(), Executor: New(store, "n1", singleAgent(a), o)})
	testkit.Must(t, n.recoverClaims(t.Context()))
	return n, left
}

// As the disk fills, the node first warns, and then refuses inputs on every path while steps continue. Finally the accepted
// inputs wait too. Everything resumes when space is freed.
func TestNearlyFullDiskRefusesInputsFirst(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n, left := limitedNode(t, Limits{MinFree: 64 * mib})
		send := func() error { _, err := n.TrySend("a", "r", "", "1"); return err }
		receive := func() error {
			_, err := Receive(t.Context(), n.store, []ingress.Inbound{{Tenant: "default", Agent: "a", Run: "r", Type: "message", Data: []byte("1"), Source: "mqtt:t"}})
			return err
		}
		for _, c := range []struct {
			left          int64
			near, refused bool
		}{{129, false, false}, {127, true, false}, {64, true, false}, {63, false, true}, {0, false, true}, {129, false, false}} {
			left.Store(c.left * mib)
			near, err := Intake(t.Context(), n.store, "")
			if (near != "") != c.near || errors.Is(err, ErrRefused) != c.refused || err != nil && !c.refused {
				t.Errorf("%d MiB: near %q, %v", c.left, near, err)
			}
			for _, err := range []error{send(), receive()} {
				if errors.Is(err, ErrRefused) != c.refused || err != nil && !c.refused {
					t.Errorf("input with %d MiB free: got %v, want refused = %v", c.left, err, c.refused)
				}
			}
		}
		if got := n.Value("SELECT count(*) FROM inbox"); got != "8" {
			t.Errorf("got %s stored inputs, want the 8 that were accepted", got)
		}
		begin := func() {
			t.Helper()
			var wg sync.WaitGroup
			n.Must(n.schedule(t.Context(), t.Context(), &wg))
			wg.Wait()
		}
		steps := "SELECT count(*) FROM inbox WHERE consumed_branch IS NOT NULL"
		left.Store(15 * mib)
		if begin(); n.Value(steps) != "0" {
			t.Error("a step started although the disk is nearly full")
		}
		left.Store(17 * mib)
		if begin(); n.Value(steps) != "8" {
			t.Errorf("got %s steps after space was freed, want 8", n.Value(steps))
		}
	})
}

func TestDiskReserveIsCappedOnASmallDisk(t *testing.T) {
	t.Parallel()
	l := Limits{MinFree: 64 * mib}
	for size, want := range map[float64]float64{0: 0, 32 * mib: 8 * mib, 256 * mib: 64 * mib, 1 << 40: 64 * mib} {
		if got := l.Reserve(size); got != want {
			t.Errorf("disk of %.0f MiB: got a reserve of %.0f MiB, want %.0f", size/mib, got/mib, want/mib)
		}
	}
}

// A tenant with too many pending records has its inputs refused. When the total is too high, the inputs of all tenants are
// refused.
func TestBacklogRefusesInputs(t *testing.T) {
	t.Parallel()
	n, _ := limitedNode(t, Limits{MaxBacklog: 12, MaxTenantBacklog: 6})
	send := func(tenant string, id int) error {
		_, err := Submit(t.Context(), n.store, Input{Tenant: tenant, Agent: "a", Run: "r", ID: fmt.Sprint(id), Type: "message", Data: []byte("1"), Source: "cli"})
		n.settle()
		return err
	}
	for i := range 5 { // run.started, plus one event per input
		testkit.Must(t, send("t1", i))
	}
	if err := send("t1", 5); !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), "6 records of tenant t1 are pending") {
		t.Errorf("a tenant over its limit: %v", err)
	}
	if near, err := Intake(t.Context(), n.store, ""); near == "" || err != nil {
		t.Errorf("got warning %q and error %v, want only a warning", near, err)
	}
	for i := range 5 {
		testkit.Must(t, send("t2", i))
	}
	if err := send("t3", 0); !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), "12 records are pending") {
		t.Errorf("a node over its limit: %v", err)
	}
	n.Exec("UPDATE branch SET shipped = exportable")
	if err := send("t1", 5); err != nil {
		t.Errorf("input after the backlog was shipped: %v", err)
	}
}

// A tenant's limit does not apply to MQTT, where all tenants share one queue. The warning must say so, even if another limit
// is near too. It must report the tenant's limit as reached, without claiming that the whole node refuses inputs.
func TestTenantLimitIsReported(t *testing.T) {
	t.Parallel()
	n, _ := limitedNode(t, Limits{MaxBacklog: 4, MaxTenantBacklog: 2})
	var log testkit.Log
	n.log = log.Logger()
	n.Send("a", "r", "", "1")
	n.settle()
	n.watchLimits(t.Context())
	for _, want := range []string{
		"a tenant has reached its limit",
		"its inputs are refused at 2, except over MQTT",
		"2 records are pending, and inputs are refused at 4",
	} {
		if log.Count(want) != 1 {
			t.Errorf("want %q once in the log:\n%s", want, &log)
		}
	}
	if log.Count("refusing inputs") != 0 {
		t.Errorf("the log reports that the whole node refuses inputs:\n%s", &log)
	}
	if _, err := Receive(t.Context(), n.store, []ingress.Inbound{{Tenant: "d", Agent: "a", Run: "r", Type: "t", Data: []byte("1"), Source: "mqtt:t"}}); err != nil {
		t.Error(err)
	}
}

// A reader holds a transaction open, so the WAL grows. The node first warns and then refuses inputs. It accepts them again
// when the reader finishes, even without a new commit.
func TestStalledReaderBoundsTheWAL(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, singleAgent(adder), Options{Limits: Limits{MaxWAL: mib}})
		reader, err := n.openSecondStore(t).Reader().Begin()
		testkit.Must(t, err)
		defer reader.Rollback()
		testkit.Must(t, reader.QueryRow("SELECT count(*) FROM run").Scan(new(int)))
		shown := false
		send := func() error {
			<-time.After(time.Second) // simulated time
			near, _ := Intake(t.Context(), n.store, "")
			shown = shown || strings.Contains(near, "WAL")
			_, err := n.TrySend("a", "r", "", `"`+strings.Repeat("x", mib/8)+`"`)
			return err
		}
		for range 9 {
			err = send()
		}
		if !errors.Is(err, ErrRefused) || !shown {
			t.Fatalf("WAL over its limit: got %v, warned before: %v; want ErrRefused after a warning", err, shown)
		}
		if err := errors.Join(reader.Rollback(), send()); err != nil {
			t.Errorf("input after the reader finished: %v", err)
		}
	})
}
