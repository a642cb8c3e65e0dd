package runner_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/executor/runner"
	"postrider/internal/test/testsize"
)

// Calls meet random outcomes, decisions, cancellations, pauses, rewinds, restarts and restores. Then an operator settles
// whatever is left.
func TestCallsUnderRandomEvents(t *testing.T) {
	t.Parallel()
	for seed := range uint64(testsize.Full(3, 16)) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			test(t, runner.Options{Approve: []string{"refund"}, Timeout: 2 * time.Second}, func(w *world) {
				m := model{world: w, random: rand.New(rand.NewPCG(seed, 1)), outcomes: rand.New(rand.NewPCG(seed, 2)),
					allowed: map[string]int{}, received: map[string]int{}, approved: map[string]bool{}}
				w.behave(m.tool)
				w.send("r", cancellable)
				for i := range 60 {
					m.act(i)
					m.checkEvents()
				}

				m.release()
				for i := 0; slices.ContainsFunc(w.calls(), func(c query.CallInfo) bool { return !c.Finished() }); i++ {
					if i == 1000 {
						w.Fatalf("the calls do not finish: %+v", w.calls())
					}
					m.decideOne()
					w.pass(time.Second)
				}
				m.checkResults()
			})
		})
	}
}

type model struct {
	*world
	random *rand.Rand

	lock     sync.Mutex
	outcomes *rand.Rand
	allowed  map[string]int // retries by the operator, by key
	received map[string]int
	approved map[string]bool
	last     int // number of the last ordered call that the tool received
}

func (m *model) tool(ctx context.Context, r agent.ToolRequest) (json.RawMessage, error) {
	c, err := query.ReadCall(ctx, m.store, r.Key)
	if err == nil && (c.Held || c.ExpiresUS != 0 && c.ExpiresUS <= m.store.NowUS()) {
		m.Errorf("call %s started; held: %t, expiry: %d, now: %d", c.CallID, c.Held, c.ExpiresUS, m.store.NowUS())
	}

	m.lock.Lock()
	outcome, delay := m.outcomes.IntN(6), time.Duration(m.outcomes.IntN(2500))*time.Millisecond
	if outcome != 0 {
		n, _ := strconv.Atoi(string(r.Args[1 : len(r.Args)-1]))
		ordered := n%3 > 0
		m.received[r.Key]++
		if m.received[r.Key] > 1+m.allowed[r.Key] || r.Tool == "refund" && !m.approved[r.Key] || ordered && n < m.last {
			m.Errorf("call %d of %s: received %d times after %d retries, approved: %t, previous call: %d",
				n, r.Tool, m.received[r.Key], m.allowed[r.Key], m.approved[r.Key], m.last)
		}
		if ordered {
			m.last = n
		}
	}
	m.lock.Unlock()
	select {
	case <-ctx.Done():
		return nil, errLost
	case <-time.After(delay):
		return r.Args, []error{errDown, errLost, errors.New("declined"), nil, nil, nil}[outcome]
	}
}

func (m *model) act(i int) {
	if m.run("r").Status == "failed" {
		m.release()
	}

	switch n := m.random.IntN(28); {
	case n < 5, n == 27:
		m.send("r", callsOf(m.newCall(2*i), m.newCall(2*i+1)))
	case n < 8:
		m.rewind(max(0, m.run("r").Step-m.random.Int64N(4)))
	case n == 8:
		m.restart()
	case n == 9:
		m.restore(time.Second, m.random.IntN(2) == 0)
	case n < 13:
		m.send("r", m.cancelSome())
	case n == 13 && !m.run("r").Held:
		m.stopRun(admin.Pause, "")
	case n == 14:
		m.stopRun(admin.Cancel, m.cancelSome())
	case n == 15:
		m.stopRun(admin.ForceCancel, "")
	case n < 18:
		m.release()
	default:
		m.decideOne()
		m.pass(time.Second)
	}
}

// newCall returns an argument of callsOf. Every third number is parallel.
func (m *model) newCall(n int) string {
	tool := []string{"pay", "pay", "refund", "unknown"}[m.random.IntN(4)]
	expiry := []string{"", "", "1700ms", "9s"}[m.random.IntN(4)]
	return fmt.Sprint(n, " ", tool, " ", expiry, " ", []string{"parallel", "", ""}[n%3])
}

func (m *model) cancelSome() string {
	ids := []string{"none"}
	for _, c := range m.calls() {
		if !c.Finished() && m.random.IntN(2) == 0 {
			ids = append(ids, c.CallID)
		}
	}
	return cancelOf(ids...)
}

// release undoes an operator's pause or forced cancellation.
func (m *model) release() {
	if r := m.run("r"); r.Held {
		m.resume()
	} else if r.Status == "failed" {
		_, err := admin.Reopen(m.Context(), m.store, "default", "r", "")
		m.must(err)
		m.settle()
	}
}

func (m *model) decideOne() {
	waiting := slices.DeleteFunc(m.calls(), func(c query.CallInfo) bool {
		return c.Status != query.CallUncertain && c.Status != query.CallAwaitingApproval
	})
	if len(waiting) == 0 {
		return
	}
	c, yes := waiting[m.random.IntN(len(waiting))], m.random.IntN(3) > 0
	m.lock.Lock()
	do := admin.RejectCall
	switch {
	case c.Status == query.CallAwaitingApproval && yes:
		m.approved[c.ID], do = true, admin.ApproveCall
	case yes:
		m.allowed[c.ID]++
		do = admin.RetryCall
	}
	m.lock.Unlock()
	if c.Status == query.CallUncertain && !yes {
		m.resolve(c.CallID, "0")
	} else {
		m.decide(do, c.CallID)
	}
}

// checkEvents checks that the last event about each call tells a consumer whether it waits for a person.
func (m *model) checkEvents() {
	waits := func(status string) bool { return status == query.CallUncertain || status == query.CallAwaitingApproval }
	m.pass(time.Nanosecond) // no timer fires between the reads below
	for _, c := range m.calls() {
		events := append([]string{"none"}, m.events(c)...)
		if last := events[len(events)-1]; last != c.Status && (waits(last) || waits(c.Status)) {
			m.Fatalf("call %s is %s, but its events are %v", c.CallID, c.Status, events)
		}
	}
}

// checkResults checks that the live lineage has consumed one result for each of its calls, and no others.
func (m *model) checkResults() {
	var want []string
	for _, c := range m.calls() {
		if !c.Undone {
			want = append(want, c.CallID+":"+c.Outcome)
		}
		if c.Status == query.CallCancelled && (!c.Undone && c.Stopped == "" || m.received[c.ID] > 0) {
			m.Errorf("call %s is cancelled; undone: %t, received %d times", c.CallID, c.Undone, m.received[c.ID])
		}
	}
	got := each(m.results("r"), func(r agent.CallResult) string { return r.ID + ":" + string(r.Status) })
	if slices.Sort(want); !slices.Equal(slices.Sorted(slices.Values(got)), want) {
		m.Errorf("results %v, want %v", got, want)
	}
}
