package console

import (
	"context"
	"io/fs"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"postrider/fold"
	"postrider/internal/record"
	"postrider/internal/retry"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
	"postrider/internal/web/httpapi"
)

func openOptions() Options {
	return Options{Access: httpapi.NewAccess(httpapi.AccessOptions{Open: true}), Logger: slog.New(slog.DiscardHandler),
		Readiness: func(context.Context) httpapi.Readiness { return httpapi.Readiness{} }}
}

func fetch(c *Console, path string) string {
	w := httptest.NewRecorder()
	c.ServeHTTP(w, httptest.NewRequest("GET", "http://localhost"+path, nil))
	return w.Body.String()
}

func TestAssetsAreSmallAndLicensed(t *testing.T) {
	var size int64
	err := fs.WalkDir(assets, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		if assetTypes[path.Ext(name)] == "" {
			t.Errorf("%s has no content type", name)
		}
		info, err := d.Info()
		size += info.Size()
		return err
	})
	if err != nil || size >= 300_000 {
		t.Errorf("the assets have %d bytes, want less than 300,000: %v", size, err)
	}
	licenses := strings.ToLower(fetch(New(openOptions()), assetURL("vendor/LICENSES.txt")))
	libraries, _ := assets.ReadDir("assets/vendor")
	for _, file := range libraries {
		name := strings.FieldsFunc(strings.ToLower(file.Name()), func(r rune) bool { return r == '.' || r == '-' })[0]
		if name != "licenses" && !strings.Contains(licenses, "== "+name) {
			t.Errorf("no license for %s", file.Name())
		}
	}
}

func TestClosedConsoleDoesNotReadTheDatabase(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, start := openOptions(), time.Now()
		store := testkit.NewStore(t, sqlite.Options{})
		o.Node = &Node{Name: "n1", Store: store, Steps: func() int64 { return int64(3 * time.Since(start).Seconds()) }}
		c := New(o)
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go c.Run(ctx)
		retry.Sleep(ctx, time.Second)
		fetch(c, "/")
		if first := c.history.recent()[0]; first.outbox == nil {
			t.Error("an open page did not record the backlog")
		}

		c.Node.Store, c.Readiness = nil, nil // any use panics
		retry.Sleep(ctx, time.Hour)
		fetch(c, "/ping")
		samples := c.history.recent()
		if len(samples) != keptSamples {
			t.Errorf("%d samples are kept", len(samples))
		}
		for _, s := range samples {
			if *s.steps != 3 || s.outbox != nil {
				t.Fatalf("at %s: %v steps/s and the backlog %v, want 3 and unknown", s.at, *s.steps, s.outbox)
			}
		}
	})
}

// observedWriter calls beforeWrite where a slow client would block.
type observedWriter struct {
	http.ResponseWriter
	beforeWrite func()
}

func (w observedWriter) Write(b []byte) (int, error) {
	w.beforeWrite()
	return w.ResponseWriter.Write(b)
}

func TestSlowClientsHoldNoPartOfTheDatabase(t *testing.T) {
	o := openOptions()
	store := testkit.NewStore(t, sqlite.Options{})
	o.Node = &Node{Name: "n1", Store: store}
	c := New(o)
	// Each request starts while all earlier ones are still writing, so a slot that was kept would run out.
	paths, served := []string{"/", "/runs", "/dead", "/approvals", "/audit", "/send", "/", "/runs"}, 0
	var serve func()
	serve = func() {
		if n := store.Reader().Stats().InUse; n != 0 {
			t.Errorf("%d connections are in use while a response is written", n)
		}
		if served++; served <= len(paths) {
			w, r := httptest.NewRecorder(), httptest.NewRequest("GET", "http://localhost"+paths[served-1], nil)
			if c.ServeHTTP(observedWriter{w, serve}, r); w.Code != 200 {
				t.Errorf("%s: status %d", r.URL, w.Code)
			}
		}
	}
	serve()
}

func TestOverviewReportsADatabaseThatCannotBeRead(t *testing.T) {
	o := openOptions()
	o.Node = &Node{Name: "n1", Store: testkit.NewStore(t, sqlite.Options{})}
	o.Node.Store.Reader().Close()
	if got := fetch(New(o), "/"); !strings.Contains(got, "The database cannot be read") || strings.Contains(got, "healthy") {
		t.Errorf("the overview shows:\n%s", got)
	}
}

func TestNodeIsHealthyOnlyIfNothingIsWrong(t *testing.T) {
	checks := func(name, status string) []httpapi.CheckResult {
		return []httpapi.CheckResult{{Name: "relay", Status: "ok"}, {Name: name, Status: status}}
	}
	ok, backlog := checks("store", "ok"), counts{Pending: 1200}
	for _, c := range []struct {
		n             counts
		checks        []httpapi.CheckResult
		noRelay       bool
		tone, summary string
	}{
		{counts{}, ok, false, "good", "The node is healthy, and no record is waiting to be shipped."},
		{backlog, ok, false, "good", "shipping 1,200 records"},
		{backlog, nil, true, "", "1,200 records waiting for a separate relay"},
		{backlog, []httpapi.CheckResult{{Name: "relay", Status: "degraded"}}, false, "warn", "the broker is unavailable (1,200 records waiting"},
		{counts{}, checks("store", "failing"), false, "bad", "not working: there is a problem with the database"},
		{counts{}, checks("agents", "degraded"), false, "warn", "an agent's service"},
		{counts{}, checks("new check", "degraded"), false, "warn", "new check"},
		{counts{Retrying: 2}, ok, false, "warn", "2 failed steps"},
		{counts{Unhosted: 1, Paused: 1, DeadInputs: 1, Held: 1, UncertainCalls: 1, AwaitingApproval: 1,
			Dead: 1, Unreceipted: 1}, ok, false, "warn", "8 items need your attention"},
	} {
		node := &Node{Broker: when(!c.noRelay, "tcp://broker")}
		if tone, summary := nodeHealth(&c.n, c.checks, node); tone != c.tone || !strings.Contains(summary, c.summary) {
			t.Errorf("got %q, %q; want %q, %q", tone, summary, c.tone, c.summary)
		}
	}
}

func TestBatchExplainsABacklogButNoOutage(t *testing.T) {
	backlog, node := counts{Pending: 2}, &Node{Broker: "tcp://broker", Batch: 5 * time.Minute}
	for status, want := range map[string]string{"ok": "2 records pending. Events wait up to 5m ", "degraded": "broker is unavailable"} {
		if _, got := nodeHealth(&backlog, []httpapi.CheckResult{{Name: "relay", Status: status}}, node); !strings.Contains(got, want) {
			t.Errorf("relay %s: got %q, want %q", status, got, want)
		}
	}
}

func TestFleetIsHealthyOnlyIfNothingIsMissing(t *testing.T) {
	online := fold.NodeInfo{Status: "online"}
	for _, c := range []struct {
		nodes                []fold.NodeInfo
		subscribed           bool
		check, tone, summary string
	}{
		{[]fold.NodeInfo{online, online}, true, "ok", "good", "2 of 2 nodes online, with no known gaps."},
		{nil, true, "ok", "", "waiting for its first node"},
		{[]fold.NodeInfo{online, {Status: "offline"}}, true, "ok", "warn", "1 of 2 nodes online"},
		{[]fold.NodeInfo{{Status: "online", IncompleteRuns: 2}}, true, "ok", "warn", "events missing in 2 runs"},
		{[]fold.NodeInfo{{Status: "online", IncompleteRuns: 2, Unchecked: 1}}, true, "ok", "warn", "missing in up to 2 runs"},
		{[]fold.NodeInfo{{Status: "unknown"}}, false, "degraded", "warn", "not connected to its broker"},
		{[]fold.NodeInfo{online}, true, "degraded", "warn", "writing to PostgreSQL"},
		{[]fold.NodeInfo{online}, true, "failing", "bad", "not working"},
	} {
		tone, summary := fleetHealth(c.nodes, c.subscribed, []httpapi.CheckResult{{Name: "postgres", Status: c.check}})
		if tone != c.tone || !strings.Contains(summary, c.summary) {
			t.Errorf("got %q, %q; want %q, %q", tone, summary, c.tone, c.summary)
		}
	}
}

func TestFleetShowsGaps(t *testing.T) {
	f, err := fold.Open(t.Context(), filepath.Join(t.TempDir(), "fold.db"), fold.Options{Name: "east", Store: sqlite.Options{Create: true}})
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	o := openOptions()
	o.Fold = f
	c := New(o)
	if got := fetch(c, "/"); !strings.Contains(got, "No nodes yet") || strings.Contains(got, "Overview") {
		t.Errorf("an empty fold shows:\n%s", got)
	}
	for _, lsn := range []int64{1, 3} {
		event := record.Record{Kind: record.Event, Node: "edge-1", Epoch: 1, Gen: 1, LSN: lsn, PrevLSN: lsn - 1, Step: lsn, Type: "t", Data: []byte("1"),
			Key: record.BranchKey{Tenant: "default", Run: "pump", Branch: "01KG9Z3V0D5Z9Q0W8C6T4N2R1B"}}
		if _, err := f.Apply(t.Context(), []fold.Arrived{{Record: event}}); err != nil {
			t.Fatal(err)
		}
	}
	for path, want := range map[string]string{"/fleet": "with events missing in 1 run", "/fleet/edge-1": `data-label="Missing LSN" class="number"><div>2<`} {
		if got := fetch(c, path); !strings.Contains(got, want) || f.Stored() != 2 {
			t.Errorf("%s does not show %q, or %d events are stored:\n%s", path, want, f.Stored(), got)
		}
	}
}
