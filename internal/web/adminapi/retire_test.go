package adminapi_test

import (
	"errors"
	"testing"

	"postrider/fold"
	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/node"
)

// addNodes gives the sample's fold the node "gone" with a gap, and the node "up", which was last announced as online.
func (s sample) addNodes(t *testing.T) {
	f, err := fold.Open(t.Context(), node.DevFoldPath(nodePath(s.dir)), fold.Options{})
	must(t, err)

	state := control.Birth{Node: "up", Instance: "i", Epoch: 1, Online: true}
	event := record.Record{Kind: record.Event, Node: "gone", Epoch: 1, Gen: 1, LSN: 3, PrevLSN: 2, Type: "t",
		Key: record.BranchKey{Tenant: "default", Run: "pump", Branch: "01KG9Z3V0D5Z9Q0W8C6T4N2R1B"}}
	_, err = f.Apply(t.Context(), []fold.Arrived{
		{Record: event},
		fold.Arrive(record.Topics{}, record.Topics{}.NodeState("up"), state.Append(nil)),
	})
	must(t, errors.Join(err, f.Close()))
}

func TestRetireNode(t *testing.T) {
	t.Parallel()
	s := newSample(t)
	s.addNodes(t)
	api := serveIdle(t, s.dir)

	contains(t, api.do(409, "POST", "/v1/fold/nodes/up/retire", ""), "last announced as online", "start the fold")
	contains(t, api.do(404, "POST", "/v1/fold/nodes/Gone/retire", ""), "did you mean gone?")

	const retire = "/v1/fold/nodes/gone/retire"
	for range 2 { // the second response is the stored one
		contains(t, api.do(200, "POST", retire, "", withKey), `"previous_status":"unknown"`, `"what":"gap"`)
	}
	again := api.post(retire, "")
	contains(t, again, `"previous_status":"retired"`)

	if got, want := asPrinted(t, again), command(t, s.dir, "fold retire gone -o json"); got != want {
		t.Errorf("the response differs from the command's output:\n%s%s", got, want)
	}
	if listed := items(t, api.get("/v1/fold/nodes?search=GONE")); len(listed) != 0 {
		t.Errorf("the retired node is listed: %s", listed)
	}
	contains(t, api.get("/v1/fold/nodes?retired=true&problems=true"), `"node":"gone","status":"retired"`)
	contains(t, api.get("/v1/fold/verify"), `"retired_nodes":1,"retired":[{"node":"gone","gaps":1,`)
}
