package adminapi_test

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"postrider/executor/query"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
	"postrider/internal/web/adminapi"
	"postrider/internal/web/httpapi"
	"postrider/node"
)

const withKey = "Idempotency-Key: k-1"

// pay approves the run's payment, and waits until step 2 has consumed its result.
func (d *dev) pay(run string) {
	d.t.Helper()
	d.post("/v1/calls/"+d.call(run, query.CallAwaitingApproval)+"/approve", "")
	testkit.Eventually(d.t, "step 2", func() bool { return field[int](d.t, d.get(runs+run), "step") == 2 })
}

func TestRepeatedRewindDoesNotRepeatAPayment(t *testing.T) {
	t.Parallel()
	d := startDev(t, t.TempDir())
	d.send(node.Input{Run: "r", Type: "pay"})
	d.pay("r")

	const rewind = `{"to":0,"expect_step":2,"all_inputs":true}`
	first := d.do(200, "POST", runs+"r/rewind", rewind, withKey)
	d.pay("r")
	second := d.do(200, "POST", runs+"r/rewind", rewind, withKey)
	d.send(node.Input{Run: "r"}) // a redelivered input would come before this one

	if !bytes.Equal(first, second) {
		t.Errorf("the responses differ:\n%s\n%s", first, second)
	}
	if calls := d.all("/v1/calls?run=r"); len(calls) != 2 {
		t.Errorf("%d payments, want the original and one after the rewind", len(calls))
	}
}

func TestRewindChecksTheExpectedBranch(t *testing.T) {
	t.Parallel()
	d := startDev(t, t.TempDir())
	d.send(node.Input{Run: "r"})
	d.post(runs+"r/rewind", `{"to":1}`) // the live branch is now not the parent of the next one

	branch := field[string](t, d.get(runs+"r"), "branch")
	contains(t, d.post(runs+"r/rewind", `{"to":1,"dry_run":true}`), `"previous_branch":"`+branch+`"`)

	rewind := `{"to":1,"expect_step":1,"expect_branch":"` + branch + `"}`
	opened := field[string](t, d.post(runs+"r/rewind", rewind), "branch")
	contains(t, d.do(409, "POST", runs+"r/rewind", rewind), "is on branch "+opened)
	contains(t, d.do(400, "POST", runs+"r/rewind", `{"to":1,"expect_branch":""}`), `"field":"expect_branch"`)
}

// count adds up the results of a query on the node and on the fold.
func (api idle) count(statement string) (sum int) {
	api.t.Helper()
	for _, db := range []*sql.DB{api.store.Reader(), api.fold.Reader()} {
		var n int
		must(api.t, db.QueryRow(statement).Scan(&n))
		sum += n
	}
	return sum
}

func (api idle) commits() int   { return api.count("SELECT commit_seq FROM meta") }
func (api idle) responses() int { return api.count("SELECT count(*) FROM response") }

// atOnce sends several copies of a request with one key, and returns the response that all of them must get.
func (c *client) atOnce(a action) string {
	c.t.Helper()
	responses := make([]string, 6)
	var group sync.WaitGroup
	for i := range responses {
		group.Go(func() {
			resp, body := c.exchange(c.request(a.method, a.path, a.body, withKey))
			responses[i] = fmt.Sprint(resp.StatusCode, " ", string(body))
		})
	}
	group.Wait()

	if responses = slices.Compact(responses); len(responses) != 1 {
		c.t.Fatalf("%s %s: the responses differ: %.300q", a.method, a.path, responses)
	}
	return responses[0]
}

// All requests share one key, so they also show that a key is scoped to the path and the body.
func TestEveryActionIsAppliedOncePerKey(t *testing.T) {
	t.Parallel()
	s := newSample(t)
	s.addNodes(t)
	api := serveIdle(t, s.dir)
	actions := slices.DeleteFunc(s.actions(), func(a action) bool { return strings.Contains(a.body, "dry_run") })
	actions = slices.Insert(actions, 0,
		action{method: "POST", path: runs + "long/rewind", body: `{"to":2}`},
		action{method: "POST", path: runs + "long/rewind", body: `{"to":1}`},
		action{method: "POST", path: "/v1/fold/nodes/gone/retire"},
		action{method: "POST", path: "/v1/tenants/empty/runs/resume"},
		action{method: "POST", path: "/v1/tenants/other/runs/resume", body: `{"agents":["b","a"]}`})

	var first []string
	for i, a := range actions {
		first = append(first, api.atOnce(a))
		if n := api.responses(); n != i+1 {
			t.Fatalf("%s %s: %d responses are stored, want %d: %s", a.method, a.path, n, i+1, first[i])
		}
	}

	reopened := serveIdle(t, s.dir)
	before := reopened.commits()
	for i, a := range actions {
		if got := "200 " + string(reopened.do(200, a.method, a.path, a.body, withKey)) + "\n"; got != first[i] {
			t.Errorf("%s %s: the responses differ:\n%s%s", a.method, a.path, first[i], got)
		}
	}
	if reopened.commits() != before {
		t.Error("a repeat has written to a database")
	}

	for _, rt := range adminapi.Routes() {
		op := spec.doc.Paths.Value(rt.Path).GetOperation(rt.Method)
		documented := op.Parameters.GetByInAndName("header", "Idempotency-Key") != nil
		tested := reopened.succeeded[op.OperationID] ||
			rt.Path == "/v1/reload" // needs a running node; see TestReloadIsAppliedOncePerKeyAndReportsAFailure
		if rt.Method != "GET" && (!tested || !documented) {
			t.Errorf("%s %s: its key is tested: %t, documented: %t", rt.Method, rt.Path, tested, documented)
		}
	}
}

func TestDryRunsAndRefusalsStoreNothing(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	d := startDev(t, dir)
	d.send(node.Input{Run: "r", Type: "terminal"})
	d.send(node.Input{Run: "r", Type: "done"})
	d.stop()
	api := serveIdle(t, dir)

	api.do(200, "POST", runs+"r/rewind", `{"to":0,"dry_run":true}`, withKey)
	api.do(409, "POST", runs+"r/resume", "", withKey)
	api.do(409, "POST", "/v1/inbox/requeue", `{"all":true}`, withKey)
	api.do(404, "POST", "/v1/tenants/default/inbox/drop", `{"run":"none"}`, withKey)
	api.do(404, "POST", "/v1/runs/resume", `{"agents":["a","none"]}`, withKey)
	for _, key := range []string{"", `""`, `"open`, "a\tb", "\xff", strings.Repeat("k", 513)} {
		contains(t, api.do(400, "POST", runs+"r/reopen", "", "Idempotency-Key: "+key), `"field":"Idempotency-Key"`)
	}
	api.post(runs+"r/reopen", "")
	if n := api.responses(); n != 0 {
		t.Errorf("%d responses are stored", n)
	}

	contains(t, api.do(200, "POST", "/v1/inbox/requeue", `{"all":true}`, withKey), `"requeued"`)
}

func TestRepeatNeedsAccessAndLeavesNewerRows(t *testing.T) {
	t.Parallel()
	d := startDev(t, t.TempDir())
	const drop, all = "/v1/inbox/drop", `{"all":true}`
	d.do(200, "POST", drop, all, withKey)
	d.send(node.Input{Run: "r", Type: "terminal"})

	d.do(401, "POST", drop, all, withKey, "Authorization: Bearer wrong")
	d.do(403, "POST", drop, all, withKey, "Authorization: Bearer "+inputToken)
	contains(t, d.do(200, "POST", drop, all, `Idempotency-Key: "k-1"`), `"items":[]`)
	contains(t, d.do(200, "POST", drop, all, "Idempotency-Key: k-2"), `"dropped"`)

	d.send(node.Input{Run: "r", Type: "done"})
	d.settle()
	d.do(200, "DELETE", runs+"r?reason=a", "", withKey)
	d.do(404, "DELETE", runs+"r?reason=b", "", withKey)
}

func TestBatchesFinishAfterTheClientHasGone(t *testing.T) {
	t.Parallel()
	for _, rows := range []int{200, 201} { // with and without an empty last batch
		connected, disconnect := context.WithCancel(t.Context())
		defer disconnect()
		store := testkit.NewStore(t, sqlite.Options{BeforeStatement: func(statement string) error {
			if strings.Contains(statement, "INTO audit") {
				disconnect()
			}
			return nil
		}})
		must(t, store.Write(t.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
			_, _, err := tx.Exec(ctx, `
				WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ?)
				INSERT INTO inbox (tenant, run_name, agent, input_id, type, source, arrived_us, due_us, ended_us, outcome, data)
				SELECT 't', 'r', 'a', i, 't', 'cli', 1, 1, 1, 'dead', x'31' FROM n`, rows)
			return err
		}))
		api := adminapi.New(httpapi.NewAccess(httpapi.AccessOptions{Open: true}), adminapi.Options{Store: store})

		r := &client{t: t, addr: "127.0.0.1"}
		for _, ctx := range []context.Context{connected, t.Context()} {
			w := httptest.NewRecorder()
			api.ServeHTTP(w, r.request("POST", "/v1/inbox/drop", `{"all":true}`, withKey).WithContext(ctx))
			if n := len(items(t, w.Body.Bytes())); n != rows {
				t.Errorf("the response lists %d of %d rows", n, rows)
			}
		}
	}
}

// The hash of a request is part of the stored format.
func TestFixturesKeepTheirResponses(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	load := func(path, kind string, appID, version int) {
		text := fmt.Sprintf("PRAGMA journal_mode = WAL; BEGIN; PRAGMA application_id = %d; PRAGMA user_version = %d;",
			appID, version)
		for _, suffix := range []string{"", "-rows"} {
			part, err := os.ReadFile(fmt.Sprintf("../../../testdata/stored/schema/%s-%d%s.sql", kind, version, suffix))
			must(t, err)
			text += string(part)
		}

		db, err := sql.Open("sqlite", path)
		must(t, err)
		_, err = db.Exec(text + "COMMIT")
		must(t, errors.Join(err, db.Close()))
	}
	load(nodePath(dir), "node", 0x50535452, 9)
	load(node.DevFoldPath(nodePath(dir)), "fold", 0x50534644, 7)
	api := serveIdle(t, dir)

	contains(t, api.do(200, "POST", "/v1/fold/nodes/n1/accept", "", "Idempotency-Key: fixture"), `"gaps":2`)
	contains(t, api.do(200, "POST", "/v1/runs/resume", "", "Idempotency-Key: fixture"), `"items":[]`)
	contains(t, api.post("/v1/runs/resume", ""), `"was":"paused"`)
}
