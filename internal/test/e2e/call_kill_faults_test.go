//go:build faults

package e2e

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor"
	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

// The stages of a call at which the node is killed.
const (
	beforeCommit    = "before the step commits"
	whilePending    = "pending"
	whileAwaiting   = "awaiting approval"
	justApproved    = "just approved"
	beforeAction    = "started, before the action"
	afterAction     = "after the action, before its result"
	beforeConsuming = "result not consumed"
	duringRecovery  = "during recovery"
	anyMoment       = "at a random moment"
)

var callStages = []string{beforeCommit, whilePending, whileAwaiting, justApproved, beforeAction, afterAction, beforeConsuming, duringRecovery, anyMoment}

// killLoop drives a node's calls, and acts as its operator.
type killLoop struct {
	*testing.T
	service *callService
	rng     *rand.Rand
	db      string
	store   *sqlite.Store
	node    *process

	calls    []wantedCall // by N
	retries  map[int]int  // by N
	rejected map[int]bool
	fates    map[string]string // by run: how killWhileStopping has stopped its calls
	kills    int
	resolved int
	hits     map[string]int // by stage, as the database and the tools' log show it after the kill
}

// The node is killed at every stage of a call of each kind of tool, while other runs make calls at their own pace. It is
// also killed while calls are cancelled, expire or overlap. The agent is pure in half of the node's processes.
// POSTRIDER_TEST_SEED selects another schedule.
func TestKilledNodeNeverRepeatsOrLosesACall(t *testing.T) {
	t.Parallel()
	seed, err := strconv.ParseUint(cmp.Or(os.Getenv("POSTRIDER_TEST_SEED"), "1"), 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	k := &killLoop{T: t, service: newCallService(t), rng: rand.New(rand.NewPCG(seed, 0)), db: filepath.Join(t.TempDir(), "n.db"),
		retries: map[int]int{}, rejected: map[int]bool{}, fates: map[string]string{}, hits: map[string]int{}}
	k.start()
	testkit.Eventually(t, "the agent is registered", func() bool { return succeeds(t, binary(t), "send", "a", "idle", "--in", "1000h", "--db", k.db) })
	k.kill()
	k.store = testkit.OpenStore(t, k.db, "n", sqlite.Options{})

	var plan [][2]string
	for _, stage := range callStages {
		for _, tool := range slices.Repeat(callTools, 4) {
			if stage == whileAwaiting || stage == justApproved {
				tool = "gated" + tool[strings.Index(tool, "-"):]
			}
			plan = append(plan, [2]string{stage, tool})
		}
	}
	k.rng.Shuffle(len(plan), func(i, j int) { plan[i], plan[j] = plan[j], plan[i] })
	for i, p := range plan {
		k.operate()
		for range 4 { // steps without effects, which may share a commit with the next
			k.submit(fmt.Sprint("other-", i/3), "cancel", []string{})
		}
		k.request(fmt.Sprint("other-", i/3), k.anyTool(), k.anyTool())
		k.killAt(p[0], fmt.Sprint("target-", i), p[1])
		if i%3 == 0 {
			k.operate()
			k.killWhileStopping(i / 3)
		}
	}

	k.start()
	testkit.Eventually(t, "all calls have ended and their results are consumed", func() bool {
		due, _, err := query.Inputs(t.Context(), k.store, query.InputFilter{States: []string{query.InputPending, query.InputRunning}, Limit: 1})
		k.must(err)
		return len(due) == 0 && k.operate() == 0 && k.allConsumed()
	})
	k.node.stop(syscall.SIGTERM)
	k.checkLog(k.checkResults())
	k.checkStopped()
	checkGroupsFormed(t, k.db, "a")
	t.Logf("seed %d: %d kills, %d calls, %d resolved, %d retried, %d rejected; stages: %v", seed, k.kills, len(k.calls), k.resolved, len(k.retries), len(k.rejected), k.hits)
	for _, stage := range callStages {
		if k.hits[stage] == 0 {
			t.Errorf("no kill hit the stage %q", stage)
		}
	}
	if k.kills < 200 || k.resolved == 0 || len(k.retries) == 0 || len(k.rejected) == 0 {
		t.Error("too few kills, or one kind of decision was never needed")
	}
}

func (k *killLoop) must(err error) {
	k.Helper()
	if err != nil {
		k.Fatal(err)
	}
}

func (k *killLoop) anyTool() string { return callTools[k.rng.IntN(len(callTools))] }

func (k *killLoop) start() { k.node = spawn(k.T, binary(k.T), k.service.serveArgs(k.db)...) }

func (k *killLoop) kill() {
	if k.node.exited() {
		k.Fatalf("the node exited by itself: %v", k.node.err)
	}
	k.node.stop(syscall.SIGKILL)
	k.service.nodeDied()
	k.kills++
}

// killSoonAfterStart kills the node at a random time within limit after it has locked the database.
func (k *killLoop) killSoonAfterStart(limit time.Duration) {
	before, _ := os.ReadFile(k.db + ".node")
	k.start()
	testkit.Eventually(k, "the node has locked the database", func() bool {
		holder, _ := os.ReadFile(k.db + ".node")
		return string(holder) != string(before)
	})
	k.pause(limit)
	k.kill()
}

// killAfterCleanStart kills the node soon after the first result of a new run. It first lets a process recover and stop
// cleanly, because no step is speculative just after a crash.
func (k *killLoop) killAfterCleanStart(run, tool string) {
	runUntil := func(step int64) {
		k.start()
		testkit.Eventually(k, fmt.Sprint("step ", step, " of ", run), func() bool {
			d, err := query.Show(k.Context(), k.store, "default", run)
			return err == nil && d.Step >= step
		})
	}

	k.submit(run, "cancel", []string{})
	runUntil(1)
	stopRunning(k.T, k.node, syscall.SIGTERM)

	k.request(run, "once-http", "once-exec", tool, k.anyTool())
	runUntil(3)
	k.pause(20 * time.Millisecond)
	k.kill()
}

// pause lets the node work for a random time of at most limit, usually much less.
func (k *killLoop) pause(limit time.Duration) {
	<-time.After(time.Duration(k.rng.Float64() * k.rng.Float64() * float64(limit)))
}

// request sends an input that makes a run call the tools, and returns N of the first call.
func (k *killLoop) request(run string, tools ...string) (first int) {
	first = len(k.calls)
	for _, tool := range tools {
		k.addCall(run, wantedCall{Tool: tool})
	}
	k.submit(run, "call", k.calls[first:])
	return first
}

func (k *killLoop) addCall(run string, c wantedCall) {
	c.ID, c.Args = strconv.Itoa(len(k.calls)), callArgs{run, len(k.calls)}
	k.calls = append(k.calls, c)
}

func (k *killLoop) submit(run, inputType string, value any) {
	data, _ := json.Marshal(value)
	_, err := executor.Submit(k.Context(), k.store,
		executor.Input{Tenant: "default", Agent: "a", Run: run, Type: inputType, Source: "test", Data: data})
	k.must(err)
}

// stored returns call n, or the zero value if its step has not committed.
func (k *killLoop) stored(n int) query.CallInfo {
	calls, err := query.Calls(k.Context(), k.store, query.CallFilter{Tenant: "default", Run: k.calls[n].Args.Run})
	k.must(err)
	if i := slices.IndexFunc(calls, func(c query.CallInfo) bool { return c.CallID == k.calls[n].ID }); i >= 0 {
		return calls[i]
	}
	return query.CallInfo{}
}

func (k *killLoop) approve(id string) error {
	k.service.noteApproval(id)
	_, err := admin.ApproveCall(k.Context(), k.store, id, "")
	return err
}

// killAt starts the node, lets a new run call the tool, and kills the node when that call is at the stage.
func (k *killLoop) killAt(stage, run, tool string) {
	if stage == anyMoment {
		if slices.Contains(k.service.serveArgs(k.db), "--pure") {
			k.killAfterCleanStart(run, tool)
		} else {
			k.request(run, tool, k.anyTool())
			k.killSoonAfterStart(200 * time.Millisecond)
		}
		k.hits[anyMoment]++
		return
	}
	var held <-chan struct{}
	if stage == whilePending { // an earlier call keeps it from starting
		held = k.service.holdAt(atArrive, k.request(run, "once-http", tool))
	} else {
		k.request(run, tool)
	}
	n := len(k.calls) - 1
	if point := map[string]string{beforeCommit: atStep, beforeAction: atArrive, afterAction: atActed, duringRecovery: atActed, beforeConsuming: atResult}[stage]; point != "" {
		held = k.service.holdAt(point, n)
	}
	k.start()
	if strings.HasPrefix(tool, "gated") && stage != beforeCommit {
		testkit.Eventually(k, "the call awaits approval", func() bool { return k.stored(n).Status == query.CallAwaitingApproval })
		if stage != whileAwaiting {
			k.must(k.approve(k.stored(n).ID))
		}
	}
	if held != nil {
		testkit.Receive(k, stage+" of "+tool, held)
	}
	k.kill()
	k.hits[k.stageOf(n)]++
	if stage == duringRecovery {
		before := k.stored(n)
		k.killSoonAfterStart(20 * time.Millisecond)
		if after := k.stored(n); after.Status == query.CallStarted && after.Attempts == before.Attempts {
			k.hits[duringRecovery]++
		} else {
			k.hits["just after recovery"]++
		}
	}
}

// stageOf returns the stage at which a kill has left call n, which must be the last of its run.
func (k *killLoop) stageOf(n int) string {
	_, acted := k.service.count(n)
	switch c := k.stored(n); {
	case c.ID == "":
		return beforeCommit
	case c.Status == query.CallAwaitingApproval:
		return whileAwaiting
	case c.Status == query.CallPending && c.Approved && c.WaitsFor == "":
		return justApproved
	case c.Status == query.CallPending:
		return whilePending
	case c.Status == query.CallStarted && acted == 0:
		return beforeAction
	case c.Status == query.CallStarted:
		return afterAction
	case len(k.resultsOf(c.Run)) == 0:
		return beforeConsuming
	}
	return "after the result"
}

// operate decides about every call that waits for an operator, and returns the number of unfinished calls.
func (k *killLoop) operate() int {
	calls, err := query.Calls(k.Context(), k.store, query.CallFilter{Statuses: query.CallStatuses[:4], Limit: len(k.calls) + 1})
	k.must(err)
	for _, c := range calls {
		n, _ := strconv.Atoi(c.CallID)
		switch _, acted := k.service.count(n); {
		case c.Status == query.CallAwaitingApproval && n%3 == 0:
			if _, err = admin.RejectCall(k.Context(), k.store, c.ID, "no"); err == nil {
				k.rejected[n] = true
			}
		case c.Status == query.CallAwaitingApproval:
			err = k.approve(c.ID)
		case c.Status != query.CallUncertain:
		case strings.HasPrefix(c.Tool, "idem") && c.Stopped == "":
			k.Fatalf("call %d of %s waits for an operator: %s", n, c.Tool, c.Error)
		case acted > 0:
			k.resolved++
			_, err = admin.ResolveCall(k.Context(), k.store, c.ID, c.Args, "")
		default:
			k.retries[n]++
			_, err = admin.RetryCall(k.Context(), k.store, c.ID, "")
		}
		if late, ok := errors.AsType[*admin.CallConflict](err); ok && late.Status == query.CallCancelled && k.fates[c.Run] != "" {
			err = nil
		}
		k.must(err)
	}
	return len(calls)
}

// allConsumed reports whether no run has an input left, apart from the one that is never due.
func (k *killLoop) allConsumed() bool {
	runs, err := query.Runs(k.Context(), k.store, "default", "", "", len(k.calls))
	k.must(err)
	return !slices.ContainsFunc(runs, func(r query.RunInfo) bool { return r.Pending > 0 && r.Run != "idle" })
}

// resultsOf returns the results that a run's committed steps have consumed.
func (k *killLoop) resultsOf(run string) (results []agent.CallResult) {
	d, err := query.Show(k.Context(), k.store, "default", run)
	k.must(err)
	k.must(json.Unmarshal(d.State, &results))
	return results
}

// checkResults checks that the agent got one result for each call, and returns the calls' keys by N.
func (k *killLoop) checkResults() (keys []string) {
	want := map[string][]string{}
	for n, c := range k.calls {
		result, _ := json.Marshal(c.Args)
		line := fmt.Sprintf("%d %s ok %s", n, c.Tool, result)
		stored := k.stored(n)
		if k.rejected[n] {
			line = fmt.Sprintf("%d %s rejected null", n, c.Tool)
		} else if stored.Status == query.CallCancelled && k.fates[c.Args.Run] != "" {
			line = fmt.Sprintf("%d %s %s null%s", n, c.Tool, stored.Outcome, stored.Error)
		}
		want[c.Args.Run], keys = append(want[c.Args.Run], line), append(keys, stored.ID)
	}
	for _, run := range slices.Sorted(maps.Keys(want)) {
		var got []string
		for _, r := range k.resultsOf(run) {
			got = append(got, fmt.Sprintf("%s %s %s %s%s", r.ID, r.Tool, r.Status, r.Result, strings.TrimPrefix(r.Error, "no")))
		}
		// A rejection does not wait for the calls before it, so the order of the results is not checked.
		slices.Sort(got)
		if !slices.Equal(got, slices.Sorted(slices.Values(want[run]))) {
			k.Errorf("run %s got the results %q, want %q", run, got, want[run])
		}
	}
	return keys
}

// checkLog checks what the tools have seen.
func (k *killLoop) checkLog(keys []string) {
	repeated := 0
	for n, c := range k.calls {
		switch arrived, acted := k.service.count(n); {
		case k.rejected[n] || k.stored(n).Status == query.CallCancelled:
			if arrived > 0 {
				k.Errorf("call %d was reported as %s, but reached %s", n, k.stored(n).Outcome, c.Tool)
			}
		case strings.HasPrefix(c.Tool, "idem") && acted > 0:
			repeated += acted - 1
		case acted != 1 || arrived > 1+k.retries[n]:
			k.Errorf("call %d reached %s %d times and acted %d times, with %d retries by the operator", n, c.Tool, arrived, acted, k.retries[n])
		}
	}
	if repeated == 0 {
		k.Error("no idempotent call was repeated")
	}
	k.service.mu.Lock()
	defer k.service.mu.Unlock()
	last := map[string]int{}
	for _, a := range k.service.log {
		switch {
		case a.key != keys[a.N] || a.tool != k.calls[a.N].Tool:
			k.Errorf("call %d reached %s under the key %q, want %s under %q", a.N, a.tool, a.key, k.calls[a.N].Tool, keys[a.N])
		case strings.HasPrefix(a.tool, "gated") && !a.approved:
			k.Errorf("call %d reached %s without approval", a.N, a.tool)
		case k.calls[a.N].Parallel:
		case a.acted && a.N < last[a.Run]:
			k.Errorf("call %d of run %s acted after call %d", a.N, a.Run, last[a.Run])
		case a.acted:
			last[a.Run] = a.N
		}
	}
}
