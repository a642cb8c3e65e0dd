package adminapi_test

import (
	"context"
	"testing"

	"postrider/agent"
	"postrider/internal/sqlite"
	"postrider/node"
)

func TestWaitReturnsTheOutputOfSend(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	d := startDev(t, dir)
	for _, c := range []struct{ agent, run, typ, outcome string }{{"a", "r", "everything", "consumed"}, {"a@far", "away", "t", "handed-over"}} {
		path := "/v1/tenants/default/agents/" + c.agent + "/runs/" + c.run + "/inputs?wait=2m&type=" + c.typ
		contains(t, d.do(200, "POST", path, "1.50", "Idempotency-Key: k"), `"duplicate":false,"outcome":"`+c.outcome+`"`)
		got := string(d.do(200, "POST", path, "1.50", "Idempotency-Key: k")) + "\n"
		if want := command(t, dir, "send "+c.agent+" "+c.run+" --id k --data 1.50 --wait -o json --type "+c.typ); got != want {
			t.Errorf("got %swant %s", got, want)
		}
	}
	contains(t, d.post(runs+"r/inputs?wait=2m", odd), `"state":`+odd+`,`, `"data":`+odd+`}`)
	contains(t, d.do(202, "POST", runs+"r/inputs?wait=10ms&in=1h", "1"), `"duplicate":false}`)
}

func TestWaitForAnInputThatIsDeletedMeanwhileIsNoError(t *testing.T) {
	t.Parallel()
	d := startDev(t, t.TempDir())
	must(t, d.node.Store().Write(t.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
		_, _, err := tx.Exec(ctx, `CREATE TEMP TRIGGER prune AFTER INSERT ON checkpoint
			BEGIN DELETE FROM inbox WHERE id = new.input; END`)
		return err
	}))
	contains(t, d.do(202, "POST", "/v1/tenants/default/agents/a/inputs?wait=5m", "1"), `"duplicate":false}`)
}

// A wait of five minutes is longer than the client's timeout.
func TestWaitEndsWhenAnOperatorIsNeeded(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	earlier, err := node.Open(t.Context(), nodePath(dir), node.Options{Name: "n1", Agents: map[string]agent.Agent{"gone": agent.Func(step)}})
	must(t, err)
	must(t, earlier.Close())
	d := startDev(t, dir)
	contains(t, d.post("/v1/tenants/default/agents/gone/inputs?wait=5m", "1"), `"outcome":"unhosted","n":1`)
	contains(t, d.post(runs+"r/inputs?wait=5m&type=terminal", "1"), `"outcome":"dead","n":2`, "out of paper")
	contains(t, d.post(runs+"r/inputs?wait=5m&type=retryable", "1"), `"outcome":"paused","n":3`, "out of paper")
	contains(t, d.post(runs+"r/inputs?wait=5m&type=done", "1"), `"outcome":"paused","n":4`, "its run is paused at input 3")
	d.do(202, "POST", runs+"r/inputs", "1", "Idempotency-Key: late")
	d.post("/v1/inbox/drop", `{"numbers":[3]}`)
	contains(t, d.do(200, "POST", runs+"r/inputs?wait=5m", "1", "Idempotency-Key: late"), `"outcome":"run-ended","n":5`)
}

func TestPausedRunIsShownWithItsQueue(t *testing.T) {
	t.Parallel()
	d := startDev(t, t.TempDir())
	d.post(runs+"r/inputs?wait=5m&type=retryable", "1")

	queue := []string{`"pending":2`, `"oldest_due_at":"2`}
	contains(t, d.post(runs+"r/inputs?wait=5m", "1"), queue...)
	contains(t, d.get(runs+"r"), queue...)
	contains(t, d.get("/v1/runs?status=paused"), queue...)
	contains(t, []byte(d.open(runs+"r/activity").next().data), queue...)
	contains(t, d.post(runs+"r/pause", ""), queue...)

	contains(t, d.post(runs+"r/drop-and-resume", `{"drop_older":"0s"}`), `"dropped":2`)
	contains(t, d.post(runs+"r/pause", ""), `"pending":0`, `"oldest_due_at":null`)
}
